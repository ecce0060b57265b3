package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
)

// healthyCluster begins the summary of a cluster without problems.
const healthyCluster = "Healthy"

// clusterSummary returns a one-line summary of the cluster's health, and its tone.
func clusterSummary(c *clusterinfo.Cluster) (render.Tone, string) {
	up := 0
	for _, m := range c.Members {
		if m.Voter && m.Healthy {
			up++
		}
	}

	registry := registrySummary(c)
	if links := health.BrokenLinks(c); len(links) > 0 {
		registry.Text = strings.TrimSpace("Broken links: " + health.LinkNames(links) + ". " + registry.Text)
	}
	lost := membersWithLostData(c)
	if len(lost) > 0 {
		registry.Text = strings.TrimSpace("The --data-path of " + format.List(lost) +
			" was deleted or replaced; run nsqctl doctor before any restart. " + registry.Text)
	}

	service := "Lookups are served from the stored registry; new registrations wait for a leader."
	if c.ServesUncommitted {
		service = health.Uncommitted
	}
	switch {
	case c.Role == "removed":
		return render.Bad, fmt.Sprintf("Removed: %s is no longer a member of its cluster.", c.NodeID)
	case c.Role == "alone":
		return render.Plain, fmt.Sprintf("One nsqlookupd without a cluster (%s): its registry is lost when it exits. %s",
			c.NodeID, registry.Text)
	case c.Voters == 0 && c.Waits != "":
		return render.Bad, "No cluster yet: " + c.Waits + "."
	case c.Voters == 0:
		return render.Bad, "No cluster: this nsqlookupd reports no voters."
	case c.RecoveredBy != "" && c.Leader == "":
		return render.Bad, fmt.Sprintf("Left behind: the cluster was recovered without %s. "+
			"Start it with an empty --data-path and --join=%s, without --initial-cluster.",
			c.NodeID, c.RecoveredBy)
	case c.Leader == "":
		return render.Bad, fmt.Sprintf("No leader: %d of %s reachable, %d needed. %s %s",
			health.Answering(c), format.Count(c.Voters, "voter"), health.Quorum(c.Voters), service, registry.Text)
	case c.FailureTolerance < 0:
		return render.Bad, fmt.Sprintf("No quorum: %d of %d voters healthy, %d needed. %s %s",
			up, c.Voters, health.Quorum(c.Voters), service, registry.Text)
	}

	state := healthyCluster
	mood := render.Good
	silent := ""
	if joining := joiningMembers(c); len(joining) > 0 {
		silent = fmt.Sprintf(" (%s not voting yet)", strings.Join(joining, ", "))
	}

	split := ""
	switch {
	case c.RecoveredBy != "":
		split = fmt.Sprintf(" There are two clusters: the one at %s was recovered from this one. "+
			"Run nsqctl status for instructions.", c.RecoveredBy)
	case len(c.LeftBehind) > 0:
		split = fmt.Sprintf(" This cluster was recovered, and %s still %s with the old data. Run nsqctl status for instructions.",
			format.List(c.LeftBehind), format.Verb(len(c.LeftBehind), "runs", "run"))
	}

	switch {
	case split != "":
		state, mood = "Split", render.Warning
	case up < c.Voters, len(lost) > 0, len(health.BrokenLinks(c)) > 0, registry.Tone == render.Bad:
		state, mood = "Degraded", render.Warning
	case !c.Whole():
		state, mood = "Joining", render.Warning
	case len(laggingMembers(c)) > 0:
		state, mood = "Catching up", render.Warning
		silent = fmt.Sprintf(" (%s behind)", strings.Join(laggingMembers(c), ", "))
	}

	return mood, fmt.Sprintf("%s: %d of %s%s, leader %s (%s), %s. %s",
		state, up, format.Count(c.Voters, "voter"), silent, c.Leader, leaderTerm(c), tolerance(c.FailureTolerance), registry.Text) + split
}

// membersWithLostData returns the members whose data path was deleted or replaced.
func membersWithLostData(c *clusterinfo.Cluster) (ids []string) {
	for _, m := range c.Members {
		if m.DataPathLost {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// joiningMembers returns the members that will vote once they have caught up.
func joiningMembers(c *clusterinfo.Cluster) (ids []string) {
	for _, m := range c.Members {
		if m.Role == "nonvoter" {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// laggingMembers returns the members that lag too far behind the leader, or have lagged for too
// long.
func laggingMembers(c *clusterinfo.Cluster) (ids []string) {
	for _, m := range c.Members {
		if health.MemberState(m).Word == health.WordBehind {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// A catchUpIndex is the log index that all members must reach to count as caught up: the highest
// applied index in the first status. The target is fixed because in a busy cluster some member
// lags in every status, although each soon reaches a given index.
type catchUpIndex uint64

// missing returns the healthy voters that have not applied i. If i is zero, it is first set
// from c.
func (i *catchUpIndex) missing(c *clusterinfo.Cluster) (late []*clusterinfo.Member) {
	var well []*clusterinfo.Member
	for _, m := range c.Members {
		if m.Voter && m.Healthy {
			well = append(well, m)
		}
	}
	if *i == 0 {
		for _, m := range well {
			*i = max(*i, catchUpIndex(m.AppliedIndex))
		}
	}
	return slices.DeleteFunc(well, func(m *clusterinfo.Member) bool { return catchUpIndex(m.AppliedIndex) >= *i })
}

// leaderTerm formats the leader's term and, if known, how long it has been the leader.
func leaderTerm(c *clusterinfo.Cluster) string {
	for _, m := range c.Members {
		if m.ID == c.Leader && m.LeaderSinceMS > 0 {
			return fmt.Sprintf("term %d, %s", c.Term, format.CompactDuration(time.Since(time.UnixMilli(m.LeaderSinceMS))))
		}
	}
	return fmt.Sprintf("term %d", c.Term)
}

func tolerance(n int) string {
	if n <= 0 {
		return "can lose none"
	}
	return fmt.Sprintf("can lose %d more", n)
}

// registrySummary reports whether the members' registries match. The tone is good only if all
// are known to match.
func registrySummary(c *clusterinfo.Cluster) render.Cell {
	text, differ, whole := health.Registry(c)
	switch {
	case differ:
		return render.Cell{Text: text, Tone: render.Bad}
	case whole:
		return render.Cell{Text: text, Tone: render.Good}
	}
	return render.Cell{Text: text, Tone: render.Plain}
}

// memberHealth is the member's state in a word or two.
func memberHealth(m *clusterinfo.Member) render.Cell {
	st := health.MemberState(m)
	switch {
	case st.Word == health.WordDown:
		return render.Cell{Text: string(st.Word), Tone: render.Bad}
	case st.Severity != health.Fine:
		return render.Cell{Text: string(st.Word), Tone: render.Warning}
	}
	return render.Cell{Text: string(st.Word), Tone: render.Good}
}

// ofFollower returns a cell function that applies f to reachable followers and shows a dash
// for other members.
func ofFollower(leader string, f func(m *clusterinfo.Member) string) func(*clusterinfo.Member) render.Cell {
	return func(m *clusterinfo.Member) render.Cell {
		if m.ID == leader || m.Role == "unreachable" {
			return render.Cell{Text: "-"}
		}
		return render.Cell{Text: f(m)}
	}
}

// statusColumns returns the table columns of cluster status.
func statusColumns(c *clusterinfo.Cluster) []render.Column[*clusterinfo.Member] {
	leader := c.Leader
	offsets := health.ClockOffsets(c)
	index := func(f func(m *clusterinfo.Member) uint64) func(*clusterinfo.Member) render.Cell {
		return func(m *clusterinfo.Member) render.Cell {
			if m.Role == "unreachable" {
				return render.Cell{Text: "-"}
			}
			return render.Cell{Text: fmt.Sprint(f(m))}
		}
	}
	words := func(f func(m *clusterinfo.Member) string) func(*clusterinfo.Member) render.Cell {
		return func(m *clusterinfo.Member) render.Cell { return render.Cell{Text: format.OrDash(f(m))} }
	}

	type member = *clusterinfo.Member
	return []render.Column[member]{
		{Name: "MEMBER", Cell: words(func(m member) string { return m.ID })},
		{Name: "ROLE", Cell: func(m member) render.Cell {
			if m.ID == leader {
				return render.Cell{Text: m.Role + " *", Tone: render.Heading}
			}
			return render.Cell{Text: m.Role}
		}},
		{Name: "HEALTH", Cell: memberHealth},
		{Name: "TERM", Wide: true, Cell: index(func(m member) uint64 { return m.Term })},
		{Name: "LAST LOG", Wide: true, Cell: index(func(m member) uint64 { return m.LastLogIndex })},
		{Name: "APPLIED", Cell: index(func(m member) uint64 { return m.AppliedIndex })},
		{Name: "LAG", Cell: ofFollower(leader, func(m member) string { return fmt.Sprint(m.Lag) })},
		{Name: "CONTACT", Cell: ofFollower(leader, func(m member) string {
			if m.LastContactMS < 0 {
				return "-"
			}
			return format.CompactDuration(time.Duration(m.LastContactMS) * time.Millisecond)
		})},
		{Name: "RTT", Cell: ofFollower(leader, func(m member) string { return format.CompactMillis(m.RoundTripMS) })},
		{Name: "SKEW", Wide: true, Cell: words(func(m member) string {
			offset, ok := offsets[m.ID]
			if !ok {
				return ""
			}
			return fmt.Sprintf("%dms", offset.Milliseconds())
		})},
		{Name: "SNAPSHOT", Cell: words(func(m member) string {
			if m.SnapshotIndex == 0 {
				return ""
			}
			return fmt.Sprint(m.SnapshotIndex)
		})},
		{Name: "DISK", Cell: words(func(m member) string { return format.CompactSize(m.DataBytes) })},
		{Name: "FREE", Wide: true, Cell: words(func(m member) string { return format.CompactSize(m.DiskFreeBytes) })},
		{Name: "FSYNC P99", Wide: true, Cell: words(func(m member) string { return format.CompactMillis(m.FsyncP99MS) })},
		{Name: "COMMIT P99", Wide: true, Cell: words(func(m member) string { return format.CompactMillis(m.CommitP99MS) })},
		{Name: "UPTIME", Cell: words(func(m member) string { return format.CompactMillis(float64(m.UptimeSeconds) * 1000) })},
		{Name: "REGISTRY", Wide: true, Cell: words(func(m member) string { return m.RegistryHash[:min(8, len(m.RegistryHash))] })},
		{Name: "VERSION", Cell: words(func(m member) string { return m.Version })},
	}
}

// identityColumns are the table columns of cluster members.
var identityColumns = []render.Column[*clusterinfo.Member]{
	{Name: "MEMBER", Cell: func(m *clusterinfo.Member) render.Cell { return render.Cell{Text: m.ID} }},
	{Name: "VOTER", Cell: func(m *clusterinfo.Member) render.Cell {
		if m.Voter {
			return render.Cell{Text: "yes"}
		}
		return render.Cell{Text: "no", Tone: render.Warning}
	}},
	{Name: "ROLE", Cell: func(m *clusterinfo.Member) render.Cell {
		if m.Role == "unreachable" {
			return render.Cell{Text: m.Role, Tone: render.Bad}
		}
		return render.Cell{Text: m.Role}
	}},
	{Name: "ADDRESS", Cell: func(m *clusterinfo.Member) render.Cell { return render.Cell{Text: format.OrDash(m.Address)} }},
	{Name: "HTTP", Cell: func(m *clusterinfo.Member) render.Cell { return render.Cell{Text: format.OrDash(m.HTTPAddress)} }},
	{Name: "INSTANCE", Cell: func(m *clusterinfo.Member) render.Cell { return render.Cell{Text: format.OrDash(m.Instance)} }},
	{Name: "VERSION", Cell: func(m *clusterinfo.Member) render.Cell { return render.Cell{Text: format.OrDash(m.Version)} }},
}

// clusterPage returns the output of cluster status.
func clusterPage(c *clusterinfo.Cluster) *render.Page {
	mood, verdict := clusterSummary(c)
	pg := &render.Page{Value: c, Rows: c.Members, Text: func(t *render.Writer) {
		t.Prose(mood, "", strings.TrimSpace(verdict))
		render.Table(t, statusColumns(c), c.Members)
	}}
	if mood == render.Warning || mood == render.Bad {
		// The summary already describes the problem, so only set the exit code.
		pg.Err = &failure{code: exitFailed}
	}
	return pg
}
