package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/judge"
	"nsqraft/internal/phrase"
)

// clusterVerdict returns a one-line summary of the cluster's health, and its tone.
func clusterVerdict(c *clusterinfo.Cluster) (tone, string) {
	up := 0
	for _, m := range c.Members {
		if m.Voter && m.Healthy {
			up++
		}
	}
	registry := registryVerdict(c)
	service := "Lookups are served from the stored registry; new registrations wait for a leader."
	if c.ServesUncommitted {
		service = judge.Uncommitted
	}
	switch {
	case c.Role == "removed":
		return bad, fmt.Sprintf("Removed: %s is no longer a member of its cluster.", c.NodeID)
	case c.Role == "alone":
		return plain, fmt.Sprintf("One nsqlookupd without a cluster (%s): its registry is lost when it exits. %s", c.NodeID, registry.text)
	case c.Voters == 0 && c.Waits != "":
		return bad, "No cluster yet: " + c.Waits + "."
	case c.Voters == 0:
		return bad, "No cluster: this nsqlookupd reports no voters."
	case c.RecoveredBy != "" && c.Leader == "":
		return bad, fmt.Sprintf("Left behind: the cluster was recovered without %s. Start it with an empty --data-path and --join=%s.", c.NodeID, c.RecoveredBy)
	case c.Leader == "":
		return bad, fmt.Sprintf("No leader: %d of %s reachable, %d needed. %s %s",
			judge.Answering(c), plural(c.Voters, "voter"), judge.Quorum(c.Voters), service, registry.text)
	case c.FailureTolerance < 0:
		return bad, fmt.Sprintf("No quorum: %d of %d voters healthy, %d needed. %s %s",
			up, c.Voters, judge.Quorum(c.Voters), service, registry.text)
	}
	state, mood, silent := "Healthy", good, ""
	if joining := newcomers(c); len(joining) > 0 {
		silent = fmt.Sprintf(" (%s not voting yet)", strings.Join(joining, ", "))
	}
	split := ""
	switch {
	case c.RecoveredBy != "":
		split = fmt.Sprintf(" There are two clusters: the one at %s was recovered from this one. Run nsqctl status for instructions.", c.RecoveredBy)
	case len(c.LeftBehind) > 0:
		split = fmt.Sprintf(" This cluster was recovered, and %s still %s with the old data. Run nsqctl status for instructions.", phrase.List(c.LeftBehind), phrase.Verb(len(c.LeftBehind), "runs", "run"))
	}
	switch {
	case split != "":
		state, mood = "Split", warning
	case up < c.Voters, registry.tone == bad:
		state, mood = "Degraded", warning
	case !c.Whole():
		state, mood = "Joining", warning
	case len(laggards(c)) > 0:
		state, mood = "Catching up", warning
		silent = fmt.Sprintf(" (%s behind)", strings.Join(laggards(c), ", "))
	}
	return mood, fmt.Sprintf("%s: %d of %s%s, leader %s (%s), %s. %s",
		state, up, plural(c.Voters, "voter"), silent, c.Leader, reign(c), tolerance(c.FailureTolerance), registry.text) + split
}

// newcomers returns the members that will vote once they have caught up.
func newcomers(c *clusterinfo.Cluster) (ids []string) {
	for _, m := range c.Members {
		if m.Role == "nonvoter" {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// laggards returns the members that lag too far behind the leader, or have lagged for too
// long.
func laggards(c *clusterinfo.Cluster) (ids []string) {
	for _, m := range c.Members {
		if memberHealth(m).text == "behind" {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// A finish is the log index that all members must reach to count as caught up: the highest
// applied index in the first status. The target is fixed because in a busy cluster some member
// lags in every status, although each soon reaches a given index.
type finish uint64

// missing returns the healthy voters that have not applied f. If f is zero, it is first set
// from c.
func (f *finish) missing(c *clusterinfo.Cluster) (late []*clusterinfo.Member) {
	var well []*clusterinfo.Member
	for _, m := range c.Members {
		if m.Voter && m.Healthy {
			well = append(well, m)
		}
	}
	if *f == 0 {
		for _, m := range well {
			*f = max(*f, finish(m.AppliedIndex))
		}
	}
	return slices.DeleteFunc(well, func(m *clusterinfo.Member) bool { return finish(m.AppliedIndex) >= *f })
}

// reign formats the leader's term and, if known, how long it has been the leader.
func reign(c *clusterinfo.Cluster) string {
	for _, m := range c.Members {
		if m.ID == c.Leader && m.LeaderSinceMS > 0 {
			return fmt.Sprintf("term %d, %s", c.Term, span(time.Since(time.UnixMilli(m.LeaderSinceMS))))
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

// registryVerdict reports whether the members' registries match. The tone is good only if all
// are known to match.
func registryVerdict(c *clusterinfo.Cluster) cell {
	text, differ, whole := judge.Registry(c)
	switch {
	case differ:
		return cell{text, bad}
	case whole:
		return cell{text, good}
	}
	return cell{text, plain}
}

// memberHealth is the member's state in a word or two.
func memberHealth(m *clusterinfo.Member) cell {
	st := judge.MemberState(m)
	switch {
	case st.Word == "down":
		return cell{st.Word, bad}
	case st.Severity != judge.Fine:
		return cell{st.Word, warning}
	}
	return cell{st.Word, good}
}

// ofFollower returns a cell function that applies f to reachable followers and shows a dash
// for other members.
func ofFollower(leader string, f func(m *clusterinfo.Member) string) func(*clusterinfo.Member) cell {
	return func(m *clusterinfo.Member) cell {
		if m.ID == leader || m.Role == "unreachable" {
			return cell{text: "-"}
		}
		return cell{text: f(m)}
	}
}

// statusColumns returns the table columns of cluster status.
func statusColumns(leader string) []column[*clusterinfo.Member] {
	index := func(f func(m *clusterinfo.Member) uint64) func(*clusterinfo.Member) cell {
		return func(m *clusterinfo.Member) cell {
			if m.Role == "unreachable" {
				return cell{text: "-"}
			}
			return cell{text: fmt.Sprint(f(m))}
		}
	}
	words := func(f func(m *clusterinfo.Member) string) func(*clusterinfo.Member) cell {
		return func(m *clusterinfo.Member) cell { return cell{text: dash(f(m))} }
	}
	type member = *clusterinfo.Member
	return []column[member]{
		{name: "MEMBER", cell: words(func(m member) string { return m.ID })},
		{name: "ROLE", cell: func(m member) cell {
			if m.ID == leader {
				return cell{m.Role + " *", head}
			}
			return cell{text: m.Role}
		}},
		{name: "HEALTH", cell: memberHealth},
		{name: "TERM", wide: true, cell: index(func(m member) uint64 { return m.Term })},
		{name: "LAST LOG", wide: true, cell: index(func(m member) uint64 { return m.LastLogIndex })},
		{name: "APPLIED", cell: index(func(m member) uint64 { return m.AppliedIndex })},
		{name: "LAG", cell: ofFollower(leader, func(m member) string { return fmt.Sprint(m.Lag) })},
		{name: "CONTACT", cell: ofFollower(leader, func(m member) string {
			if m.LastContactMS < 0 {
				return "-"
			}
			return span(time.Duration(m.LastContactMS) * time.Millisecond)
		})},
		{name: "RTT", cell: ofFollower(leader, func(m member) string { return millis(m.RoundTripMS) })},
		{name: "SKEW", wide: true, cell: ofFollower(leader, func(m member) string { return fmt.Sprintf("%dms", m.ClockSkewMS) })},
		{name: "SNAPSHOT", cell: words(func(m member) string {
			if m.SnapshotIndex == 0 {
				return ""
			}
			return fmt.Sprint(m.SnapshotIndex)
		})},
		{name: "DISK", cell: words(func(m member) string { return size(m.DataBytes) })},
		{name: "FREE", wide: true, cell: words(func(m member) string { return size(m.DiskFreeBytes) })},
		{name: "FSYNC P99", wide: true, cell: words(func(m member) string { return millis(m.FsyncP99MS) })},
		{name: "COMMIT P99", wide: true, cell: words(func(m member) string { return millis(m.CommitP99MS) })},
		{name: "UPTIME", cell: words(func(m member) string { return seconds(m.UptimeSeconds) })},
		{name: "REGISTRY", wide: true, cell: words(func(m member) string { return m.RegistryHash[:min(8, len(m.RegistryHash))] })},
		{name: "VERSION", cell: words(func(m member) string { return m.Version })},
	}
}

// identityColumns are the table columns of cluster members.
var identityColumns = []column[*clusterinfo.Member]{
	{name: "MEMBER", cell: func(m *clusterinfo.Member) cell { return cell{text: m.ID} }},
	{name: "VOTER", cell: func(m *clusterinfo.Member) cell {
		if m.Voter {
			return cell{text: "yes"}
		}
		return cell{"no", warning}
	}},
	{name: "ROLE", cell: func(m *clusterinfo.Member) cell {
		if m.Role == "unreachable" {
			return cell{m.Role, bad}
		}
		return cell{text: m.Role}
	}},
	{name: "ADDRESS", cell: func(m *clusterinfo.Member) cell { return cell{text: dash(m.Address)} }},
	{name: "HTTP", cell: func(m *clusterinfo.Member) cell { return cell{text: dash(m.HTTPAddress)} }},
	{name: "INSTANCE", cell: func(m *clusterinfo.Member) cell { return cell{text: dash(m.Instance)} }},
	{name: "VERSION", cell: func(m *clusterinfo.Member) cell { return cell{text: dash(m.Version)} }},
}

// clusterPage returns the output of cluster status.
func clusterPage(c *clusterinfo.Cluster) *page {
	mood, verdict := clusterVerdict(c)
	pg := &page{value: c, rows: c.Members, text: func(t *text) {
		t.line(mood, "%s", strings.TrimSpace(verdict))
		writeTable(t, statusColumns(c.Leader), c.Members)
	}}
	if mood == warning || mood == bad {
		// The summary already describes the problem, so only set the exit code.
		pg.err = &failure{code: exitFailed}
	}
	return pg
}
