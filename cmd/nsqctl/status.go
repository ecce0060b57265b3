package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/cli/command"
)

func newStatusCommand(p *program) *cobra.Command {
	var nsqds, nsqadmins []string
	cmd := &cobra.Command{
		Use: "status", Short: "Show the health of the cluster and the nsqds, and any problems",
		Example: examples("nsqctl status", "nsqctl status --watch=5s", "nsqctl status -o json"),
		Long: "Shows the health of the cluster and the nsqds, and lists their problems. Exits\n" +
			"with code 0 if everything is healthy, 1 if there is a problem, and 3 if no\n" +
			"nsqlookupd answers. If no nsqlookupd is given, and the nsqds named with\n" +
			"--nsqd-http-address are configured without one, it checks only those nsqds.",
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := validAddresses("--nsqadmin-http-address", nsqadmins); err != nil {
				return err
			}
			return p.console.show(cmd.Context(), func(ctx context.Context) (*render.Page, error) {
				return p.runStatus(ctx, nsqds, nsqadmins)
			})
		},
	}

	cmd.Flags().Var((*command.List)(&nsqadmins), "nsqadmin-http-address",
		"`address` (<addr>:<port> or URL) of an nsqadmin whose failed reloads are reported too; may be repeated")
	addNSQDs(cmd, &nsqds)
	return cmd
}

// runStatus queries the daemons and returns the output of status.
func (p *program) runStatus(ctx context.Context, nsqds, nsqadmins []string) (*render.Page, error) {
	v, err := p.healthView(ctx, nsqds)
	if err != nil {
		return nil, err
	}

	p.health.loadSilences(ctx)
	p.health.loadHistory(ctx, v)
	for _, err := range p.health.loadAdminFiles(ctx, nsqadmins) {
		p.console.note("%v; %s", err, adminCredentialsHint)
	}
	p.console.noteUnread(v)
	return p.health.statusPage(v), nil
}

// A statusReport is the output of status.
type statusReport struct {
	State    string               `json:"state"` // ok, degraded or down, derived from Problems
	Checks   []health.Check       `json:"checks"`
	Problems []problem            `json:"problems"`
	Known    []silencedProblem    `json:"known"`   // silenced problems
	Cluster  *clusterinfo.Cluster `json:"cluster"` // null: not replicated
	Lookupds []lookupdRow         `json:"lookupds"`
	Nodes    []nsqdRow            `json:"nodes"`
	Totals   totals               `json:"totals"`

	summary string    // summary line if State is ok
	healthy bool      // whether summary reports full health
	at      time.Time // of the View

	independent bool // several nsqlookupds run, none of them in a cluster
}

// totals are sums over all nsqds.
type totals struct {
	Topics   int   `json:"topics"`
	Channels int   `json:"channels"`
	Depth    int64 `json:"depth"` // of topics and channels
	InFlight int64 `json:"in_flight_count"`
	Deferred int64 `json:"deferred_count"`
	Clients  int64 `json:"client_count"`
	Messages int64 `json:"message_count"`
	Nodes    int   `json:"nodes"`
	Stale    int   `json:"stale_nodes"` // nsqds with stale or missing statistics
}

func (hc *healthChecker) totals(v *clusterinfo.View) totals {
	nsqds := hc.checker.Check(v).NSQDs
	sum := totals{Topics: len(v.Topics), Nodes: len(nsqds)}
	for _, t := range v.Topics {
		sum.Channels += len(t.Channels)
		sum.Depth += t.Depth
		sum.InFlight += t.InFlight
		sum.Deferred += t.Deferred
		sum.Clients += t.Clients
		sum.Messages += t.MessageCount
		for _, c := range t.Channels {
			sum.Depth += c.Depth
		}
	}
	for _, n := range nsqds {
		if n.Stale() {
			sum.Stale++
		}
	}
	return sum
}

// A lookupdRow is the state of one nsqlookupd as seen from this host.
type lookupdRow struct {
	Address     string  `json:"address"`
	State       string  `json:"state"`
	Error       string  `json:"error,omitempty"`
	Node        string  `json:"node_id"` // empty: not replicated
	Role        string  `json:"role"`
	Version     string  `json:"version"`
	Producers   int     `json:"producers"`
	RoundTripMS float64 `json:"round_trip_ms"`
	StaleMS     int64   `json:"stale_ms"` // -1: unknown
}

func newLookupdRow(l *clusterinfo.Lookupd) lookupdRow {
	r := lookupdRow{
		Address: l.Address, State: string(l.State), Version: l.Version, Producers: len(l.Producers),
		RoundTripMS: float64(l.RoundTrip.Microseconds()) / 1000, StaleMS: l.StaleMS,
	}
	if l.Err != nil {
		r.Error = l.Err.Error()
	}
	if c := cmp.Or(l.Status(), l.Cluster); c != nil {
		r.Node, r.Role = c.NodeID, c.Role
	}
	return r
}

var lookupdColumns = []render.Column[lookupdRow]{
	{Name: "NSQLOOKUPD", Cell: func(r lookupdRow) render.Cell { return render.Cell{Text: r.Address} }},
	{Name: "MEMBER", Cell: func(r lookupdRow) render.Cell { return render.Cell{Text: format.OrDash(r.Node)} }},
	{Name: "STATE", Cell: func(r lookupdRow) render.Cell { return daemonState(clusterinfo.State(r.State)) }},
	{Name: "ROLE", Cell: func(r lookupdRow) render.Cell { return render.Cell{Text: format.OrDash(r.Role)} }},
	{Name: "NSQDS", Right: true, Cell: func(r lookupdRow) render.Cell { return render.Cell{Text: fmt.Sprint(r.Producers)} }},
	{Name: "RTT", Right: true, Cell: func(r lookupdRow) render.Cell { return render.Cell{Text: format.CompactMillis(r.RoundTripMS)} }},
	{Name: "VERSION", Cell: func(r lookupdRow) render.Cell { return render.Cell{Text: format.OrDash(r.Version)} }},
}

var checkColumns = []render.Column[health.Check]{
	{Name: "CHECK", Cell: func(c health.Check) render.Cell { return render.Cell{Text: c.Heading()} }},
	{Name: "STATE", Cell: func(c health.Check) render.Cell {
		tones := map[health.Answer]render.Tone{
			health.Healthy: render.Good, health.Impaired: render.Warning, health.Failing: render.Bad, health.Unknown: render.Plain,
		}
		return render.Cell{Text: c.Label(), Tone: tones[c.Answer]}
	}},
	{Name: "EVIDENCE", Prose: true, Cell: func(c health.Check) render.Cell { return render.Cell{Text: c.Evidence} }},
}

// statusPage returns the output of status.
func (hc *healthChecker) statusPage(v *clusterinfo.View) *render.Page {
	r := statusReport{State: "ok", Lookupds: []lookupdRow{}, Nodes: nsqdRows(v), Totals: hc.totals(v)}
	verdict := hc.checker.Check(v)
	open, known := verdict.Aside(hc.silences)
	r.Checks = verdict.Checks
	r.at = v.At
	r.Problems = reportedProblems(open)
	r.Known = silencedProblems(known)
	r.summary, r.healthy = verdict.Headline(known)
	for _, l := range v.Lookupds {
		r.Lookupds = append(r.Lookupds, newLookupdRow(l))
	}
	r.Cluster, _ = v.Cluster()
	r.independent = !health.Replicated(v) && health.Standalone(v) > 1
	pg := &render.Page{Value: r, Rows: r.Problems}
	// Problems are sorted with the most severe first.
	if len(r.Problems) > 0 {
		if worst := r.Problems[0].Severity; worst != health.Note {
			r.State = string(worst)
			pg.Err = &failure{code: exitFailed}
		}
		pg.Value = r
	}
	pg.Text = func(t *render.Writer) { writeStatus(t, &r) }
	return pg
}

// firstSentence returns the first sentence of a problem's text, which omits the explanation.
func firstSentence(text string) string {
	first, _, _ := strings.Cut(text, ". ")
	return strings.TrimSuffix(first, ".")
}

func writeStatus(t *render.Writer, r *statusReport) {
	switch r.State {
	case "ok":
		t.Prose(map[bool]render.Tone{true: render.Good, false: render.Plain}[r.healthy], "", r.summary)
	case "degraded":
		t.Prose(render.Warning, "Degraded: ", firstSentence(r.Problems[0].Text))
	default:
		t.Prose(render.Bad, "DOWN: ", firstSentence(r.Problems[0].Text))
	}

	if r.Cluster != nil && !r.independent {
		_, verdict := clusterSummary(r.Cluster)
		verdict = strings.TrimSpace(verdict)
		if r.State != "ok" { // the headline is about more than this cluster
			verdict = "nsqlookupd cluster: " + strings.TrimPrefix(verdict, healthyCluster+": ")
		}
		t.Prose(render.Plain, "", verdict)
	} else if len(r.Lookupds) > 0 {
		t.Prose(render.Plain, "", "The nsqlookupds are not replicated: each has only its own registrations")
	}

	sum := r.Totals
	numbers := fmt.Sprintf("%s, %s, depth %s, %s in flight, %s", format.Count(sum.Topics, "topic"), format.Count(sum.Channels, "channel"),
		format.Integer(sum.Depth), format.Integer(sum.InFlight), format.Count(int(sum.Clients), "consumer"))
	if sum.Deferred > 0 {
		numbers += ", " + format.Integer(sum.Deferred) + " deferred"
	}
	if sum.Stale > 0 {
		numbers += fmt.Sprintf(" (statistics of %d of %s are missing or stale)", sum.Stale, format.Count(sum.Nodes, "nsqd"))
	}
	t.Prose(render.Plain, "", numbers)

	if len(r.Lookupds) > 0 {
		t.Blank()
		render.Table(t, lookupdColumns, r.Lookupds)
	}
	if len(r.Nodes) > 0 {
		t.Blank()
		render.Table(t, nsqdColumns, r.Nodes)
	}
	if !r.healthy || r.State != "ok" {
		t.Blank()
		render.Table(t, checkColumns, r.Checks)
	}

	for i, problem := range r.Problems {
		if i == 0 {
			t.Blank()
		}
		tones := map[health.Severity]render.Tone{health.Down: render.Bad, health.Degraded: render.Warning, health.Note: render.Plain}
		t.Prose(tones[problem.Severity], string(problem.Severity)+": ", problem.Title)
		for _, part := range []struct {
			label, text string
			prose       bool
		}{
			{"evidence:", problem.Evidence, true},
			{"since:", problem.start(r.at), true},
			{"hint:", problem.Hint, true},
			{"run:", problem.Command, false},
			{"manual:", health.Manual(problem.Kind), false},
		} {
			switch label := fmt.Sprintf("  %-9s ", part.label); {
			case part.text == "":
			case part.prose:
				t.Prose(render.Plain, label, part.text)
			default:
				t.Line(render.Plain, "%s%s", label, part.text)
			}
		}
	}

	for i, k := range r.Known {
		if i == 0 {
			t.Blank()
		}
		t.Prose(render.Faint, "", "silenced"+k.describeSilence()+": "+k.Text)
	}
}
