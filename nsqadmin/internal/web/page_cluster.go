package web

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
	"nsqraft/nsqadmin/internal/chart"
	"nsqraft/nsqadmin/internal/series"
)

type clusterPage struct {
	*clusterinfo.Cluster        // nil: no nsqlookupd is replicated, or none answers
	From                 string // the nsqlookupd that reported Cluster
	Lookupds             []lookupdRow
	Level                backend.Level
	Summary              string
	Members              []memberRow
	Same                 string // summary of whether the members' registries match
	SameLevel            backend.Level
	Lead                 *clusterinfo.Member // the leader; nil: none
	LeaderSince          time.Time
	Changes              int // leader changes within the hour
	Lanes                []chart.Lane
	Watched              *time.Time // start of the leader history, if it covers less than the hour
	From1h, To           time.Time
	Events               []*audit.Event
	Lost                 *lostLeader
	Asked                int
}

type lookupdRow struct {
	*clusterinfo.Lookupd
	State backend.Status
}

// Nothing explains why there is no cluster to show.
func (d *clusterPage) Nothing() string {
	switch up := d.AnyUp(); {
	case d.Asked == 0:
		return "No nsqlookupd is configured."
	case d.Asked == 1 && up:
		return "The nsqlookupd is not replicated."
	case d.Asked == 1:
		return "The nsqlookupd is unreachable."
	case up:
		return fmt.Sprintf("None of the %d nsqlookupds is replicated.", d.Asked)
	}
	return fmt.Sprintf("None of the %d nsqlookupds is reachable.", d.Asked)
}

// Addresses returns the addresses of the nsqlookupds.
func (d *clusterPage) Addresses() (out []string) {
	for _, l := range d.Lookupds {
		out = append(out, l.Address)
	}
	return out
}

// AnyUp reports whether any nsqlookupd responds.
func (d *clusterPage) AnyUp() bool {
	return slices.ContainsFunc(d.Lookupds, func(l lookupdRow) bool { return l.Lookupd.State == clusterinfo.Up })
}

// A memberRow is a member with its displayed status.
type memberRow struct {
	*clusterinfo.Member
	State  backend.Status
	Uptime time.Duration
	Since  int64 // entries since the snapshot; -1: unknown
}

// lostLeader holds the details shown while the cluster has no leader.
type lostLeader struct {
	Since   time.Time
	Stale   string // age of the lookup data
	Missing []string
	Healthy int
	Quorum  int

	Uncommitted bool // lookups include uncommitted registrations
}

func (p *Pages) cluster(w http.ResponseWriter, r *http.Request) (*page, error) {
	v := p.src.View()
	if name := r.FormValue("confirm"); name != "" {
		return p.confirmMember(r, v, name, r.FormValue("node"), "")
	}
	verdict := p.src.Verdict(v)
	now := p.now()
	data := &clusterPage{From1h: now.Add(-time.Hour), To: now, Asked: len(v.Lookupds)}
	for _, l := range v.Lookupds {
		data.Lookupds = append(data.Lookupds, lookupdRow{l, backend.StatusOf(health.LookupdState(l, v.At))})
	}
	c, from := v.Cluster()
	if c != nil {
		data.Cluster = c
		data.From = from.Address
		data.describe(p, v, c)
	} else if periods := p.src.LeaderPeriods(time.Hour); len(periods) > 0 {
		data.setLeaderHistory(p, periods, nil) // recorded while an nsqlookupd still responded
	}
	pg := &page{Template: "cluster", Title: "Cluster", Nav: "cluster", JSON: "/api/cluster", Data: data}
	pg.Problems = verdict.OfCluster()
	return pg, nil
}

func (d *clusterPage) describe(p *Pages, v *clusterinfo.View, c *clusterinfo.Cluster) {
	var nodes []string
	for _, m := range c.Members {
		nodes = append(nodes, m.ID)
		row := memberRow{
			Member: m, State: backend.StatusOf(health.MemberState(m)),
			Uptime: time.Duration(m.UptimeSeconds) * time.Second, Since: -1,
		}
		if m.SnapshotIndex > 0 && m.AppliedIndex >= m.SnapshotIndex {
			row.Since = int64(m.AppliedIndex - m.SnapshotIndex)
		}
		d.Members = append(d.Members, row)
		if m.ID == c.Leader {
			d.Lead = m
			if m.LeaderSinceMS > 0 {
				d.LeaderSince = time.UnixMilli(m.LeaderSinceMS)
			}
		}
	}

	periods := p.src.LeaderPeriods(time.Hour)
	for i, r := range periods {
		if i > 0 && r.Node != "" {
			d.Changes++
		}
		if d.LeaderSince.IsZero() && r.To.IsZero() && r.Node == c.Leader && r.From.After(d.From1h.Add(time.Second)) {
			d.LeaderSince = r.From
		}
	}
	d.setLeaderHistory(p, periods, nodes)
	for i := range d.Lanes {
		d.Lanes[i].Now = c.Leader != "" && d.Lanes[i].Node == c.Leader
	}

	same, differ, _ := health.Registry(c)
	d.Same, d.SameLevel = same, backend.Good
	if differ {
		d.SameLevel = backend.Bad
	}

	d.summarize(p, v, c, periods)
}

// setLeaderHistory fills in the leaders and events of the last hour. Each of nodes gets a lane,
// even if it was never the leader.
func (d *clusterPage) setLeaderHistory(p *Pages, periods []series.LeaderPeriod, nodes []string) {
	if len(periods) > 0 && periods[0].From.After(d.From1h) {
		d.Watched = &periods[0].From
	}
	d.Lanes = chart.Lanes(periods, nodes, d.From1h, d.To)
	d.Events = p.src.Events(12, func(e *audit.Event) bool { return e.Kind == "leader" || e.Kind == "nsqlookupd" || e.Kind == "registry" })
}

func (d *clusterPage) summarize(p *Pages, v *clusterinfo.View, c *clusterinfo.Cluster, periods []series.LeaderPeriod) {
	healthy := 0
	for _, m := range c.Members {
		if m.Voter && m.Healthy {
			healthy++
		}
	}

	switch {
	case c.Role == "alone" && health.Standalone(v) > 1:
		d.Level = backend.Notice
		d.Summary = fmt.Sprintf("%d nsqlookupds run without a cluster: each has its own registry.", health.Standalone(v))
	case c.Role == "alone":
		d.Level = backend.Notice
		d.Summary = "One standalone nsqlookupd: if it fails, consumers cannot discover nsqds."
	case c.Leader != "" && c.FailureTolerance < 0:
		d.Level = backend.Bad
		d.Summary = fmt.Sprintf("%d of %s healthy; a quorum requires %d. Leader: %s (term %d).",
			healthy, format.Count(c.Voters, "voter"), health.Quorum(c.Voters), c.Leader, c.Term)
	case c.Leader == "":
		d.Level = backend.Bad
		d.Lost = &lostLeader{Since: v.At, Stale: staleness(v), Quorum: c.Voters/2 + 1, Uncommitted: c.ServesUncommitted}
		for _, r := range periods {
			if r.Node == "" && r.To.IsZero() {
				d.Lost.Since = r.From
			}
		}
		for _, m := range c.Members {
			if m.Role == "unreachable" {
				d.Lost.Missing = append(d.Lost.Missing, m.ID)
			} else if m.Voter {
				d.Lost.Healthy++
			}
		}
		d.Summary = fmt.Sprintf("%d of %s %s reachable; a quorum requires %d. No leader for %s (term %d).",
			d.Lost.Healthy, format.Count(c.Voters, "voter"),
			format.Verb(d.Lost.Healthy, "is", "are"), d.Lost.Quorum, format.Span(d.To.Sub(d.Lost.Since).Round(time.Second)), c.Term)
	default:
		d.Level = backend.Good
		if healthy < c.Voters || (c.FailureTolerance == 0 && c.Voters > 2) {
			d.Level = backend.Caution
		}
		lose := fmt.Sprintf("can lose %d more", c.FailureTolerance)
		if c.FailureTolerance < 1 {
			lose = "cannot lose another"
		}
		since := ""
		if !d.LeaderSince.IsZero() {
			since = " for " + format.Span(d.To.Sub(d.LeaderSince).Round(time.Second))
		}
		d.Summary = fmt.Sprintf("%d of %s healthy; the cluster %s. Leader: %s%s (term %d).",
			healthy, format.Count(c.Voters, "voter"), lose, c.Leader, since, c.Term)
	}

	if links := health.BrokenLinks(c); len(links) > 0 {
		d.Summary += " Broken links: " + health.LinkNames(links) + "."
		if d.Level == backend.Good {
			d.Level = backend.Caution
		}
	}
}

func findMember(c *clusterinfo.Cluster, id string) *clusterinfo.Member {
	if c == nil {
		return nil
	}
	for _, m := range c.Members {
		if m.ID == id {
			return m
		}
	}
	return nil
}

// confirmMember returns the confirmation for an action on a member. Without a member,
// "transfer" passes leadership to the member with the most recent log.
func (p *Pages) confirmMember(r *http.Request, v *clusterinfo.View, name, node, wrong string) (*page, error) {
	if err := backend.Authorize(r, auth.Admin); err != nil {
		return nil, err
	}
	c, _ := v.Cluster()
	m := findMember(c, node)
	stepsDown := name == "transfer" && node == "" // the only action that names no member
	if c == nil || (m == nil && !stepsDown) {
		return nil, backend.ErrInvalidAction
	}

	self := p.base + "/cluster"
	d := &confirmation{To: self, Back: self, Err: wrong, Fields: []field{{"action", name}, {"node", node}, {"confirmed", "1"}}}
	switch name {
	case "transfer":
		d.Title, d.Button = "Transfer leadership to "+node+"?", "Transfer leadership"
		if node == "" {
			d.Title, d.Button = "Make "+c.Leader+" step down as leader?", "Step down"
		}
		d.Effects = []string{"Writes pause briefly. Lookups are not affected. No registration is lost.", c.Leader + " becomes a follower."}
	case "remove":
		d.Title = "Remove " + node + " from the cluster?"
		d.Button = "Remove"
		d.Danger = true
		d.Type = node
		d.Effects, d.Warnings = removal(c, m)
		if d.Warnings != nil {
			d.Button, d.Type = "", ""
		}
	default:
		return nil, backend.ErrInvalidAction
	}

	return &page{Template: "confirm", Title: d.Title, Nav: "cluster", Frozen: true, Status: refused(wrong), Data: d}, nil
}

// removal describes the cluster after the removal of m. warnings is non-nil if the removal must
// be refused, and gives the reason.
func removal(c *clusterinfo.Cluster, m *clusterinfo.Member) (effects, warnings []string) {
	voters, healthy := 0, 0
	for _, o := range c.Members {
		if o.Voter && o != m {
			voters++
			if o.Healthy {
				healthy++
			}
		}
	}
	if !m.Voter {
		return []string{"This member is not a voter, so the quorum does not change."}, nil
	}

	quorum := voters/2 + 1
	effects = []string{
		fmt.Sprintf("The cluster will have %s (%d healthy). A quorum will require %d.", format.Count(voters, "voter"), healthy, quorum),
		"Do not restart the removed member with its old data. To rejoin, start it with an empty --data-path.",
	}

	switch {
	case voters == 0:
		warnings = []string{"The only voter cannot be removed."}
	case c.Leader == "":
		warnings = []string{"There is no leader to commit the removal. Restore the quorum first."}
	case healthy < quorum:
		warnings = []string{"The remaining healthy voters would not form a quorum, so no change could be committed. " +
			"Restore another voter first."}
	}
	return effects, warnings
}

func (p *Pages) clusterAct(w http.ResponseWriter, r *http.Request) (*page, error) {
	v := p.src.View()
	name := r.PostForm.Get("action")
	node := r.PostForm.Get("node")
	c, _ := v.Cluster()
	a, ok := map[string]backend.Action{
		"transfer": {Name: "transfer_leadership", Node: node},
		"remove":   {Name: "remove_member", Node: node},
		"snapshot": {Name: "snapshot", Node: node},
	}[name]

	switch {
	case !ok:
		return nil, backend.ErrInvalidAction
	case name != "snapshot" && r.PostForm.Get("confirmed") == "":
		return p.confirmMember(r, v, name, node, "")
	case name == "remove":
		if m := findMember(c, node); m == nil {
			return nil, backend.ErrInvalidAction
		} else if _, warnings := removal(c, m); warnings != nil {
			return p.confirmMember(r, v, name, node, "Nothing was done.")
		}
		if r.PostForm.Get("typed") != node {
			return p.confirmMember(r, v, name, node, "The name does not match. Nothing was done.")
		}
	}

	outcome, err := p.src.Execute(r, a)
	if err != nil {
		return nil, err
	}

	text := map[string]string{
		"transfer": "Transferred leadership to " + node,
		"remove":   "Removed " + node,
		"snapshot": "Wrote a snapshot of " + node,
	}[name]
	if name == "transfer" && node == "" {
		text = "Transferred leadership"
	}
	self := p.base + "/cluster"
	return p.finish(text, outcome, []field{{"action", name}, {"node", node}, {"confirmed", "1"}, {"typed", node}}, self, self), nil
}

// staleness formats the age of the stalest nsqlookupd's data, such as " (3 s old)".
func staleness(v *clusterinfo.View) string {
	oldest := int64(-1)
	for _, l := range v.Lookupds {
		if l.State == clusterinfo.Up {
			oldest = max(oldest, l.StaleMS)
		}
	}
	if oldest < 500 { // includes -1, for unknown
		return ""
	}
	return " (" + format.Span((time.Duration(oldest) * time.Millisecond).Round(time.Second)) + " old)"
}
