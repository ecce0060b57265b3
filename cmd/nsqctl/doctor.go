package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/cli/command"
	"nsqraft/internal/cli/mask"
)

// A finding is the result of one doctor check.
type finding struct {
	Result  string `json:"result"` // ok, warn or fail
	Check   string `json:"check"`
	Subject string `json:"subject"`
	Text    string `json:"text"`
	Hint    string `json:"hint"` // suggested fix; empty if ok

	manual string // section of the manual; empty unless the finding is an unsilenced problem of package health
}

func newDoctorCommand(p *program) *cobra.Command {
	var folder string
	var nsqds, nsqadmins []string
	cmd := &cobra.Command{
		Use: "doctor", Short: "Check the daemons for problems and suggest fixes",
		Example: examples("nsqctl doctor", "nsqctl doctor --data-path=/var/lib/nsqlookupd"),
		Long: "Checks the daemons from this host: the reachability of their advertised\n" +
			"addresses, their clocks, versions and disks, their unauthenticated ports, their\n" +
			"topic permissions, their failed reloads, and the cluster's failure tolerance.\n" +
			"Each result is ok, warn or fail; problems come with a suggested fix.\n\n" +
			"Exits with code 1 if a check fails, and with code 3 if no nsqlookupd answers.",
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := validAddresses("--nsqadmin-http-address", nsqadmins); err != nil {
				return err
			}
			return p.console.show(cmd.Context(), func(ctx context.Context) (*render.Page, error) {
				return p.runDoctor(ctx, folder, nsqds, nsqadmins...)
			})
		},
	}

	cmd.Flags().StringVar(&folder, "data-path", "", "also measure the fsync latency in this local `directory`")
	cmd.Flags().Var((*command.List)(&nsqadmins), "nsqadmin-http-address",
		"`address` (<addr>:<port> or URL) of an nsqadmin whose access control and reloads are checked too; may be repeated")
	addNSQDs(cmd, &nsqds)
	return cmd
}

// A doctor collects findings.
type doctor struct {
	daemons  *daemonClient
	health   *healthChecker
	findings []finding
}

func (d *doctor) ok(check, subject, format string, args ...any) {
	d.findings = append(d.findings, finding{"ok", check, subject, fmt.Sprintf(format, args...), "", ""})
}

func (d *doctor) warn(check, subject, hint, format string, args ...any) {
	d.findings = append(d.findings, finding{"warn", check, subject, fmt.Sprintf(format, args...), hint, ""})
}

func (d *doctor) fail(check, subject, hint, format string, args ...any) {
	d.findings = append(d.findings, finding{"fail", check, subject, fmt.Sprintf(format, args...), hint, ""})
}

// runDoctor runs all checks and returns the output of doctor.
func (p *program) runDoctor(ctx context.Context, folder string, nsqds []string, nsqadmins ...string) (*render.Page, error) {
	d := &doctor{daemons: p.daemons, health: p.health, findings: []finding{}}
	if folder != "" {
		d.checkFsync(folder)
	}

	v, err := p.healthView(ctx, nsqds)
	var f *failure
	switch {
	case errors.As(err, &f) && f.code == exitUnreachable:
		d.fail("reach", "nsqlookupd", f.hint, "%v", f.err)
		pg := d.page()
		problem := errNoLookupd
		if errors.Is(err, errDenied) {
			problem = errDenied
		}
		pg.Err = &failure{exitUnreachable, problem, ""}
		return pg, nil
	case err != nil:
		return nil, err
	default:
		p.health.loadSilences(ctx)
		p.health.loadHistory(ctx, v)
		for _, err := range p.health.loadAdminFiles(ctx, nsqadmins) {
			d.warn("reload", "nsqadmin", adminCredentialsHint, "%v", err)
		}
		d.addProblems(v)
		d.checkBroadcast(ctx, v)
		d.checkClocks(ctx, v)
		d.checkZones(v)
		d.checkAccess(ctx, v, nsqadmins)
		d.addPassed(v)
	}
	return d.page(), nil
}

var findingColumns = []render.Column[finding]{
	{Name: "RESULT", Cell: func(f finding) render.Cell {
		tones := map[string]render.Tone{"ok": render.Good, "warn": render.Warning, "fail": render.Bad}
		return render.Cell{Text: f.Result, Tone: tones[f.Result]}
	}},
	{Name: "CHECK", Cell: func(f finding) render.Cell { return render.Cell{Text: f.Check} }},
	{Name: "SUBJECT", Cell: func(f finding) render.Cell { return render.Cell{Text: f.Subject} }},
	{Name: "FINDING", Cell: func(f finding) render.Cell { return render.Cell{Text: f.Text} }},
}

func (d *doctor) page() *render.Page {
	for i := range d.findings { // the address of a daemon may have a password
		f := &d.findings[i]
		f.Subject = mask.Text(f.Subject)
		f.Text = mask.Text(f.Text)
		f.Hint = mask.Text(f.Hint)
	}

	rank := map[string]int{"fail": 0, "warn": 1, "ok": 2}
	slices.SortStableFunc(d.findings, func(a, b finding) int { return rank[a.Result] - rank[b.Result] })
	counts := make(map[string]int)
	for _, f := range d.findings {
		counts[f.Result]++
	}

	pg := &render.Page{Value: d.findings, Text: func(t *render.Writer) {
		render.Table(t, findingColumns, d.findings)
		hints := make(map[string]bool)
		for _, f := range d.findings {
			if f.Hint == "" || hints[f.Hint+f.manual] {
				continue
			}
			if len(hints) == 0 {
				t.Blank()
				t.Line(render.Heading, "What to do")
			}
			hints[f.Hint+f.manual] = true
			t.Line(render.Plain, "%s, %s: %s", f.Check, f.Subject, f.Hint)
			if f.manual != "" {
				t.Line(render.Plain, "  manual: %s", f.manual)
			}
		}
	}}

	if counts["fail"] > 0 {
		pg.Err = &failure{exitFailed, fmt.Errorf("%d of %s failed", counts["fail"], format.Count(len(d.findings), "check")), ""}
	}
	return pg
}

// checks maps a kind of health problem to the name of the doctor check that reports it. The check "messages" reports
// all other kinds.
var checks = map[health.Kind]string{
	health.KindNoLookupd:            "reach",
	health.KindLookupdSilent:        "reach",
	health.KindNotReachedHere:       "reach",
	health.KindNSQDSilent:           "reach",
	health.KindNSQDNotReachedHere:   "reach",
	health.KindNSQDWrongAnswer:      "reach",
	health.KindNoNSQD:               "reach",
	health.KindNSQDGone:             "reach",
	health.KindNoLeader:             "quorum",
	health.KindOneVoter:             "quorum",
	health.KindTwoVoters:            "quorum",
	health.KindNoTolerance:          "quorum",
	health.KindNotReplicated:        "quorum",
	health.KindSeveralClusters:      "quorum",
	health.KindElections:            "quorum",
	health.KindMemberDown:           "member",
	health.KindMemberBehind:         "member",
	health.KindLinkBroken:           "member",
	health.KindMemberMoving:         "member",
	health.KindRemoved:              "member",
	health.KindLeftBehind:           "member",
	health.KindRegistriesDiffer:     "registry",
	health.KindCertificate:          "certificates",
	health.KindClientCertificate:    "certificates",
	health.KindClientRefused:        "certificates",
	health.KindClientRevoked:        "certificates",
	health.KindDataPathLost:         "disk",
	health.KindLittleDisk:           "disk",
	health.KindDiskFills:            "disk",
	health.KindBadFiles:             "disk",
	health.KindSlowDisk:             "fsync",
	health.KindClock:                "clocks",
	health.KindVersions:             "versions",
	health.KindUnregistered:         "registered",
	health.KindOrphaned:             "registered",
	health.KindPartlyRegistered:     "registered",
	health.KindNoNSQDYet:            "registered",
	health.KindTopicUnlisted:        "registered",
	health.KindRegistryOnly:         "registered",
	health.KindClientDenied:         "access",
	health.KindUnknownClients:       "access",
	health.KindReplicationUntrusted: "access",
	health.KindReloadFailed:         "reload",
	health.KindRestartRequired:      "reload",
	health.KindFlagsIgnored:         "flags",
	health.KindNamesakes:            "broadcast",
	health.KindNSQDIll:              "health",
	health.KindDiskHung:             "health",
	health.KindNSQDFull:             "health",
}

// addProblems adds the health check's problems as findings. Notes and silenced problems are warnings, and
// all others are failures. Silenced problems have no hint.
func (d *doctor) addProblems(v *clusterinfo.View) {
	open, known := d.health.checker.Check(v).Aside(d.health.silences)
	for _, p := range open {
		f := finding{
			Result: "fail", Check: cmp.Or(checks[p.Kind], "messages"), Subject: p.Subject(),
			Text: strings.TrimSpace(p.What + " " + p.Why), Hint: p.Do, manual: p.Manual(),
		}
		if p.Severity == health.Note {
			f.Result = "warn"
		}
		d.findings = append(d.findings, f)
	}
	for _, p := range known {
		d.warn(cmp.Or(checks[p.Kind], "messages"), p.Subject(), "", "%s This problem is silenced.", strings.TrimSpace(p.What+" "+p.Why))
	}
}

// addPassed adds an ok finding for each check and subject that has no finding yet.
func (d *doctor) addPassed(v *clusterinfo.View) {
	found := make(map[string]bool)
	for _, f := range d.findings {
		found[f.Check], found[f.Check+" "+f.Subject] = true, true
	}
	ok := func(check, subject, format string, args ...any) {
		if !found[check+" "+subject] {
			d.ok(check, subject, format, args...)
		}
	}

	for _, l := range v.Lookupds {
		switch {
		case l.State != clusterinfo.Up:
		case l.Cluster == nil:
			ok("reach", "nsqlookupd "+l.Address, "answers in %s; it is not replicated", format.CompactMillis(ms(l.RoundTrip)))
		default:
			ok("reach", "nsqlookupd "+l.Address, "answers in %s as %s", format.CompactMillis(ms(l.RoundTrip)), l.Cluster.NodeID)
		}
	}

	if c, _ := v.Cluster(); c != nil {
		d.cluster(c, found, ok)
	} else if len(v.Lookupds) > 0 && !found["quorum"] {
		d.warn("quorum", "nsqlookupds", "run the nsqlookupds as a cluster: set --data-path and --initial-cluster on three hosts",
			"the registry is not replicated: each nsqlookupd has only its own registrations, and loses them when it exits")
	}

	for _, n := range v.Nodes {
		if n.Stale() {
			continue
		}
		ok("reach", "nsqd "+n.Address, "answers in %s", format.CompactMillis(ms(n.RoundTrip)))
		ok("registered", "nsqd "+n.Address, "listed by %s", format.Count(len(n.Lookupds), "nsqlookupd"))
		if n.DiskFreeBytes > 0 {
			ok("disk", "nsqd "+n.Address, "%s free", format.CompactSize(n.DiskFreeBytes))
		}
	}

	if !found["versions"] && len(v.Nodes) > 0 {
		d.ok("versions", "nsqds", "%s", format.OrDash(v.Nodes[0].Version))
	}
}

// cluster adds the ok findings for the cluster and its members, on behalf of addPassed.
func (d *doctor) cluster(c *clusterinfo.Cluster, found map[string]bool, ok func(check, subject, format string, args ...any)) {
	if c.Role != "alone" && !found["quorum"] && !found["member"] && !found["registry"] {
		_, sum := clusterSummary(c)
		d.ok("quorum", "cluster", "%s", strings.TrimSuffix(sum, "."))
	}
	for _, m := range c.Members {
		if m.Role == "unreachable" {
			continue
		}
		subject := "nsqlookupd " + m.ID
		ok("member", subject, "%s, lag %d", m.Role, m.Lag)
		if m.FsyncP99MS > 0 {
			ok("fsync", subject, "%s (p99)", format.CompactMillis(m.FsyncP99MS))
		}
		if m.DiskFreeBytes > 0 {
			ok("disk", subject, "%s free", format.CompactSize(m.DiskFreeBytes))
		}
	}
}

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
