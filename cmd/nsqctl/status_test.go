package main

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/health"
)

// members builds a cluster from descriptions such as "n1 leader up", "n2 follower up", "n3
// unreachable" and "n4 nonvoter up".
func members(words ...string) *clusterinfo.Cluster {
	c := &clusterinfo.Cluster{ClusterID: "c", Term: 7, Role: "follower"}
	healthy := 0
	for _, word := range words {
		f := strings.Fields(word)
		m := &clusterinfo.Member{ID: f[0], Role: f[1], Voter: f[1] != "nonvoter", Address: f[0] + ":4162", LastContactMS: -1}
		if f[1] != "unreachable" {
			m.HTTPAddress, m.AppliedIndex, m.RegistryHash = f[0]+":4161", 100, "b3f19c0212345678"
		}
		if f[1] == "leader" {
			c.Leader, c.Role, c.NodeID = f[0], "leader", f[0]
		}
		if len(f) > 2 && f[2] == "up" {
			m.Healthy, m.Ready = true, true
		}
		if m.Voter {
			c.Voters++
			if m.Healthy {
				healthy++
			}
		}
		c.Members = append(c.Members, m)
	}
	c.FailureTolerance = max(-1, healthy-health.Quorum(c.Voters))
	return c
}

func TestClusterSummary(t *testing.T) {
	three := func(change func(*clusterinfo.Cluster)) *clusterinfo.Cluster {
		c := members("n1 follower up", "n2 leader up", "n3 follower up")
		change(c)
		return c
	}
	tests := []struct {
		name    string
		cluster *clusterinfo.Cluster
		tone    render.Tone
		want    string
	}{
		{"healthy", three(func(*clusterinfo.Cluster) {}), render.Good,
			"Healthy: 3 of 3 voters, leader n2 (term 7), can lose 1 more. Registry identical at index 100 (b3f19c02)."},
		{"one lags", three(func(c *clusterinfo.Cluster) { c.Members[2].AppliedIndex, c.Members[2].RegistryHash = 98, "ff" }), render.Good,
			"Healthy: 3 of 3 voters, leader n2 (term 7), can lose 1 more. Registry identical on 2 of 3 at index 100 (b3f19c02)."},
		{"one lags with a matching registry", three(func(c *clusterinfo.Cluster) {
			c.Members[2].AppliedIndex, c.Members[2].RegistryHash = 98, "ff"
			for _, m := range c.Members {
				m.Registry = "same"
			}
		}), render.Good, "Healthy: 3 of 3 voters, leader n2 (term 7), can lose 1 more. Registry identical at index 98 (ff)."},
		{"no majority contradicts a different registry", three(func(c *clusterinfo.Cluster) {
			c.Members[1].Registry = "same"
			c.Members[2].AppliedIndex, c.Members[2].RegistryHash, c.Members[2].Registry = 98, "ff", "differs"
		}), render.Warning, "Degraded: 3 of 3 voters, leader n2 (term 7), can lose 1 more. REGISTRIES DIFFER at index 98."},
		{"one lags with a different registry", three(func(c *clusterinfo.Cluster) {
			c.Members[0].Registry, c.Members[1].Registry = "same", "same"
			c.Members[2].AppliedIndex, c.Members[2].RegistryHash, c.Members[2].Registry = 98, "ff", "differs"
		}), render.Warning, "Degraded: 3 of 3 voters, leader n2 (term 7), can lose 1 more. REGISTRIES DIFFER: member n3 diverges at index 98."},
		{"one stays behind", three(func(c *clusterinfo.Cluster) {
			c.Members[2].AppliedIndex, c.Members[2].Behind = 98, true
			for _, m := range c.Members {
				m.Registry = "same"
			}
		}), render.Warning, "Catching up: 3 of 3 voters (n3 behind), leader n2 (term 7), can lose 1 more. Registry identical on 2 of 3 at index 100 (b3f19c02)."},
		{"one is being replaced", func() *clusterinfo.Cluster {
			c := members("n1 leader up", "n2 follower up", "n3 nonvoter")
			c.Members[2].Voter, c.Voters = true, 3
			return c
		}(), render.Warning, "Degraded: 2 of 3 voters (n3 not voting yet), leader n1 (term 7), can lose none. Registry identical at index 100 (b3f19c02)."},
		{"recovered, and lost members are back", three(func(c *clusterinfo.Cluster) { c.LeftBehind = []string{"n4", "n5"} }), render.Warning,
			"Split: 3 of 3 voters, leader n2 (term 7), can lose 1 more. Registry identical at index 100 (b3f19c02). This cluster was recovered, and n4 and n5 still run with the old data. Run nsqctl status for instructions."},
		{"the old cluster, with a leader", three(func(c *clusterinfo.Cluster) { c.RecoveredBy = "n4:4162" }), render.Warning,
			"Split: 3 of 3 voters, leader n2 (term 7), can lose 1 more. Registry identical at index 100 (b3f19c02). There are two clusters: the one at n4:4162 was recovered from this one. Run nsqctl status for instructions."},
		{"removed", func() *clusterinfo.Cluster {
			c := members("n1 follower")
			c.NodeID, c.Role = "n1", "removed"
			return c
		}(), render.Bad, "Removed: n1 is no longer a member of its cluster."},
		{"all differ in index", three(func(c *clusterinfo.Cluster) { c.Members[0].AppliedIndex, c.Members[2].AppliedIndex = 99, 98 }), render.Good,
			"Healthy: 3 of 3 voters, leader n2 (term 7), can lose 1 more. Registries at index 98 to 100."},
		{"registries differ", three(func(c *clusterinfo.Cluster) { c.Members[2].RegistryHash = "ff" }), render.Warning,
			"Degraded: 3 of 3 voters, leader n2 (term 7), can lose 1 more. REGISTRIES DIFFER at index 100."},
		{"one down", members("n1 leader up", "n2 follower up", "n3 unreachable"), render.Warning,
			"Degraded: 2 of 3 voters, leader n1 (term 7), can lose none. Registry identical on 2 of 3 at index 100 (b3f19c02)."},
		{"five, one down", members("n1 leader up", "n2 follower up", "n3 unreachable", "n4 follower up", "n5 follower up"), render.Warning,
			"Degraded: 4 of 5 voters, leader n1 (term 7), can lose 1 more. Registry identical on 4 of 5 at index 100 (b3f19c02)."},
		{"a joiner is no voter", members("n1 leader up", "n2 nonvoter up"), render.Warning,
			"Joining: 1 of 1 voter (n2 not voting yet), leader n1 (term 7), can lose none. Registry identical at index 100 (b3f19c02)."},
		{"no leader", members("n1 candidate", "n2 unreachable", "n3 unreachable"), render.Bad,
			"No leader: 1 of 3 voters reachable, 2 needed. Lookups are served from the stored registry; new registrations wait for a leader. Registry at index 100 (b3f19c02)."},
		{"a leader without a quorum", members("n1 leader up", "n2 unreachable", "n3 unreachable"), render.Bad,
			"No quorum: 1 of 3 voters healthy, 2 needed. Lookups are served from the stored registry; new registrations wait for a leader. Registry at index 100 (b3f19c02)."},
		{"alone", func() *clusterinfo.Cluster { c := members("n1 leader up"); c.Role = "alone"; return c }(), render.Plain,
			"One nsqlookupd without a cluster (n1): its registry is lost when it exits. Registry at index 100 (b3f19c02)."},
		{"no voters", &clusterinfo.Cluster{}, render.Bad, "No cluster: this nsqlookupd reports no voters."},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if tone, got := clusterSummary(tt.cluster); tone != tt.tone || got != tt.want {
				t.Errorf("tone %d, want %d\n got %s\nwant %s", tone, tt.tone, got, tt.want)
			}
		})
	}
}

func TestClusterSummaryShowsTheAgeOfTheLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := members("n1 follower up", "n2 leader up", "n3 follower up")
		c.Members[1].LeaderSinceMS = time.Now().Add(-2*time.Hour - 14*time.Minute - 10*time.Second).UnixMilli()
		const want = "Healthy: 3 of 3 voters, leader n2 (term 7, 2h14m), can lose 1 more. Registry identical at index 100 (b3f19c02)."
		if tone, got := clusterSummary(c); tone != render.Good || got != want {
			t.Errorf("tone %d, want %d\n got %s\nwant %s", tone, render.Good, got, want)
		}
	})
}

func TestMemberHealth(t *testing.T) {
	up := clusterinfo.Member{Role: "follower", Ready: true, Healthy: true}
	tests := []struct {
		change func(*clusterinfo.Member)
		want   string
	}{
		{func(*clusterinfo.Member) {}, "up"},
		{func(m *clusterinfo.Member) { m.Role = "unreachable" }, "down"},
		{func(m *clusterinfo.Member) { m.Ready = false }, "not ready"},
		{func(m *clusterinfo.Member) { m.Healthy = false }, "no leader"},
		{func(m *clusterinfo.Member) { m.Lag = 1000 }, "behind"},
		{func(m *clusterinfo.Member) { m.FsyncP99MS = 100 }, "slow disk"},
	}
	for _, tt := range tests {
		m := up
		tt.change(&m)
		if got := memberHealth(&m).Text; got != tt.want {
			t.Errorf("%+v is %q, want %q", m, got, tt.want)
		}
	}
}

func TestRemovalPreviewsTheRemainingQuorum(t *testing.T) {
	three := members("n1 leader up", "n2 follower up", "n3 follower up")
	degraded := members("n1 leader up", "n2 follower up", "n3 unreachable")
	tests := []struct {
		cluster *clusterinfo.Cluster
		node    string
		plan    string
		refused bool
	}{
		{three, "n3", "without n3: 2 voters, 2 of them healthy, 2 needed; can lose none", false},
		{degraded, "n3", "without n3: 2 voters, 2 of them healthy, 2 needed; can lose none", false},
		{degraded, "n2", "without n2: 2 voters, 1 of them healthy, 2 needed; can lose none", true},
		{members("n1 leader up", "n2 follower up", "n3 follower up", "n4 follower up"), "n4", "without n4: 3 voters, 3 of them healthy, 2 needed; can lose 1 more", false},
		{members("n1 leader up"), "n1", "without n1: 0 voters, 0 of them healthy, 1 needed; can lose none", true},
		{members("n1 leader up", "n2 nonvoter up"), "n2", "without n2: 1 voter, 1 of them healthy, 1 needed; can lose none", false},
		{three, "n9", "", true},
	}
	for _, tt := range tests {
		plan, err := removal(tt.cluster, tt.node)
		if plan != tt.plan || (err != nil) != tt.refused {
			t.Errorf("remove %s: %q, %v; want %q, refused %v", tt.node, plan, err, tt.plan, tt.refused)
		}
	}
}

func TestClusterWaitConditions(t *testing.T) {
	lagging := members("n1 leader up", "n2 follower up", "n3 follower up")
	lagging.Members[2].AppliedIndex, lagging.Members[2].RegistryHash = 98, "ff" // whether its registry matches is unknown
	tests := []struct {
		cluster *clusterinfo.Cluster
		state   string
		members int
		waits   bool
	}{
		{members("n1 leader up", "n2 follower up", "n3 follower up"), "healthy", 3, false},
		{members("n1 leader up", "n2 follower up", "n3 follower up"), "healthy", 4, true},
		{lagging, "healthy", 0, true},
		{lagging, "leader", 0, false},
		{members("n1 leader up"), "healthy", 0, false},
		{members("n1 leader up", "n2 follower up", "n3 unreachable"), "healthy", 0, true},
		{members("n1 leader up", "n2 follower up", "n3 nonvoter up"), "healthy", 0, true},
		{members("n1 leader up", "n2 follower up", "n3 unreachable"), "leader", 0, false},
		{members("n1 leader up", "n2 unreachable", "n3 unreachable"), "leader", 0, true},
		{members("n1 candidate", "n2 follower", "n3 follower"), "leader", 0, true},
	}
	for _, tt := range tests {
		if lacks := waitingFor(tt.cluster, tt.state, tt.members); (lacks != "") != tt.waits {
			t.Errorf("%s, %d members: waiting for %q, want waiting = %v", tt.state, tt.members, lacks, tt.waits)
		}
	}
}

func TestClusterWaitNamesAnUnreachableVoter(t *testing.T) {
	c := members("n1 leader up", "n2 follower up", "n3 unreachable")
	c.Members[2].Address = "nsq3:4162"
	if got, want := waitingFor(c, "healthy", 3), " Unhealthy: n3 at nsq3:4162."; !strings.HasSuffix(got, want) {
		t.Errorf("waiting for %q, want the suffix %q", got, want)
	}
}

func TestBestResponseAndSources(t *testing.T) {
	follower := statusResponse{"f:4161", members("n1 leader up", "n2 follower up"), nil}
	follower.cluster.Role, follower.cluster.NodeID, follower.cluster.Term = "follower", "n2", 9
	leader := statusResponse{"l:4161", members("n1 leader up", "n2 follower up"), nil}
	stale := statusResponse{"s:4161", members("n3 leader up"), nil}
	stale.cluster.Term = 3
	ahead := statusResponse{"a:4161", members("n1 follower up"), nil}
	ahead.cluster.Term, ahead.cluster.AppliedIndex = 9, 5
	upstream := statusResponse{"x:4161", nil, clusterinfo.ErrNotClustered}
	dead := statusResponse{"d:4161", nil, errors.New("refused")}
	tests := []struct {
		answers []statusResponse
		best    string
		sources string
	}{
		{[]statusResponse{follower, leader}, "l:4161", "l:4161"},
		{[]statusResponse{leader, follower}, "l:4161", "l:4161"},
		{[]statusResponse{stale, leader}, "l:4161", "l:4161"},
		{[]statusResponse{follower, ahead}, "a:4161", "a:4161"},
		{[]statusResponse{dead, leader}, "l:4161", "l:4161"},
		{[]statusResponse{upstream, leader, dead}, "l:4161", "l:4161 x:4161"},
		{[]statusResponse{upstream, dead}, "", "x:4161 d:4161"},
	}
	for i, tt := range tests {
		var addresses []string
		for _, a := range tt.answers {
			addresses = append(addresses, a.lookupd)
		}
		if got := bestResponse(tt.answers).lookupd; got != tt.best {
			t.Errorf("%d: best is %q, want %q", i, got, tt.best)
		}
		if got := strings.Join(sources(addresses, tt.answers), " "); got != tt.sources {
			t.Errorf("%d: sources %q, want %q", i, got, tt.sources)
		}
	}
}

func TestActionsTargetOneMemberOfEachCluster(t *testing.T) {
	c := members("n1 leader up", "n2 follower up", "n3 unreachable")
	other := *c
	other.NodeID, other.Role = "n2", "follower"
	lone := members("n1 leader up")
	lone.ClusterID, lone.Role = "d", "alone"
	lookupd := func(address string, state clusterinfo.State, c *clusterinfo.Cluster) *clusterinfo.Lookupd {
		return &clusterinfo.Lookupd{Address: address, State: state, Cluster: c}
	}
	tests := []struct {
		name     string
		lookupds []*clusterinfo.Lookupd
		want     string
	}{
		{"one member of a cluster", []*clusterinfo.Lookupd{lookupd("b", clusterinfo.Up, &other), lookupd("a", clusterinfo.Up, c)}, "a"},
		{"not a member that is down", []*clusterinfo.Lookupd{lookupd("a", clusterinfo.Up, c), lookupd("d", clusterinfo.Down, nil)}, "a"},
		{"all upstream nsqlookupds", []*clusterinfo.Lookupd{lookupd("x", clusterinfo.Up, nil), lookupd("y", clusterinfo.Down, nil)}, "x y"},
		{"a cluster and an upstream nsqlookupd", []*clusterinfo.Lookupd{lookupd("a", clusterinfo.Up, c), lookupd("x", clusterinfo.Up, nil)}, "a x"},
		{"each standalone nsqlookupd", []*clusterinfo.Lookupd{lookupd("a", clusterinfo.Up, lone), lookupd("x", clusterinfo.Down, nil)}, "a x"},
	}
	for _, tt := range tests {
		if got := strings.Join(targets(&clusterinfo.View{Lookupds: tt.lookupds}), " "); got != tt.want {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
}

// healthy returns a View without problems.
func healthy() *clusterinfo.View {
	at := time.Now()
	c := members("n1 leader up", "n2 follower up", "n3 follower up")
	v := &clusterinfo.View{At: at}
	for _, m := range c.Members {
		own := *c
		own.NodeID, own.Role = m.ID, m.Role
		v.Lookupds = append(v.Lookupds, &clusterinfo.Lookupd{Address: m.HTTPAddress, State: clusterinfo.Up, Cluster: &own, Version: "1"})
	}
	for _, host := range []string{"a", "b"} {
		v.Nodes = append(v.Nodes, &clusterinfo.Node{
			Producer: clusterinfo.Producer{Hostname: host, BroadcastAddress: host, TCPPort: 4150, HTTPPort: 4151, Version: "1"},
			Address:  host + ":4151", State: clusterinfo.Up, DiskFreeBytes: -1, StatsAt: at, Stats: &clusterinfo.NodeStats{Health: "OK"},
			Lookupds: []string{"n1:4161", "n2:4161", "n3:4161"},
		})
	}
	return v
}

func TestStatusReportsProblemsWithAnExitCode(t *testing.T) {
	tests := []struct {
		name   string
		change func(*clusterinfo.View)
		state  string
		code   int
		want   []string // parts of the problems, in order
	}{
		{"healthy", func(*clusterinfo.View) {}, "ok", 0, nil},
		{"an upgrade", func(v *clusterinfo.View) { v.Nodes[0].Version = "2" }, "ok", 0, []string{"nsqds: The nsqds run different versions."}},
		{"a member's disk", func(v *clusterinfo.View) {
			for _, l := range v.Lookupds {
				l.Cluster.Members[1].DiskFreeBytes = 500 << 20
			}
		}, "degraded", exitFailed, []string{"nsqlookupd n2: The disk of member n2 is nearly full. 500 MiB are free."}},
		{"no nsqd", func(v *clusterinfo.View) {
			for _, n := range v.Nodes {
				n.State, n.Err = clusterinfo.Down, errors.New("connection refused")
			}
		}, "down", exitFailed, []string{"nsqds: No nsqd responds.", "nsqd a:4151: nsqd a:4151 does not respond. Connection refused.", "nsqd b:4151"}},
		{"many of a kind", func(v *clusterinfo.View) {
			for _, name := range []string{"q", "r", "s", "t"} {
				v.Topics = append(v.Topics, &clusterinfo.Topic{Name: name, Depth: 3, Nodes: []*clusterinfo.TopicOnNode{{Node: v.Nodes[0], Stats: &clusterinfo.TopicStats{Depth: 3}}}})
			}
		}, "degraded", exitFailed, []string{"topics: 4 topics have messages and no channel. q, r, s and 1 more."}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			v := healthy()
			tt.change(v)
			pg := new(healthChecker).statusPage(v)
			report := pg.Value.(statusReport)
			code := 0
			var f *failure
			if errors.As(pg.Err, &f) {
				code = f.code
			}
			if report.State != tt.state || code != tt.code {
				t.Errorf("state %s, code %d; want %s, %d", report.State, code, tt.state, tt.code)
			}
			for i, p := range report.Problems {
				if i >= len(tt.want) || !strings.Contains(p.Subject+": "+p.Text, tt.want[i]) || p.Hint == "" || p.Kind == "" || p.Since.IsZero() {
					t.Errorf("problem %d: %+v, want %q", i, p, tt.want)
				}
			}
			if len(report.Known) > 0 {
				t.Errorf("silenced problems are %+v, want none", report.Known)
			}
			if len(report.Problems) != len(tt.want) {
				t.Errorf("%d problems, want %d: %+v", len(report.Problems), len(tt.want), report.Problems)
			}
		})
	}
}

// A silenced problem is listed, but does not make status fail.
func TestStatusListsSilencedProblemsWithoutFailing(t *testing.T) {
	v := healthy()
	gone := v.Nodes[0]
	gone.State, gone.GoneSince, gone.Err, gone.Lookupds = clusterinfo.Down, v.At.Add(-time.Hour), errors.New("connection refused"), nil
	gone.Stats = &clusterinfo.NodeStats{Topics: []*clusterinfo.TopicStats{{Name: "t", Depth: 100}}}
	hc := &healthChecker{silences: map[string]health.Silence{"nsqd-gone|||a:4151|": {Severity: health.Down, Until: time.Date(2999, 1, 1, 0, 0, 0, 0, time.UTC), By: "ann", Why: "a new disk comes"}}}
	pg := hc.statusPage(v)
	report := pg.Value.(statusReport)
	if pg.Err != nil || report.State != "ok" || len(report.Problems) != 0 || len(report.Known) != 1 {
		t.Fatalf("got %v, %+v; want success with one silenced problem", pg.Err, report)
	}
	if k := report.Known[0]; k.Kind != "nsqd-gone" || k.By != "ann" || !k.Since.Equal(gone.GoneSince) {
		t.Errorf("the silenced problem is %+v, want nsqd-gone by ann", k)
	}
	if report.Totals.Nodes != 2 || report.Totals.Stale != 1 {
		t.Errorf("totals are %+v, want 2 nsqds of which 1 is stale", report.Totals)
	}
	d := &doctor{health: hc}
	d.addProblems(v)
	if f := d.findings; len(f) != 1 || f[0].Result != "warn" || f[0].Hint != "" || !strings.HasSuffix(f[0].Text, "This problem is silenced.") {
		t.Errorf("doctor finds %+v, want one warning about a silenced problem", f)
	}
	var out strings.Builder
	pg.Text(&render.Writer{Out: &out})
	for _, want := range []string{"Nothing new is wrong, and 1 problem is silenced: nsqd a:4151 is down\n", "\nsilenced by ann until 2999-01-01 00:00 UTC (a new disk comes): nsqd a:4151 is down and holds undelivered messages. 100 messages"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, out.String())
		}
	}

	// Without an expiry, the nsqd is permanently lost and no longer expected.
	hc = &healthChecker{silences: map[string]health.Silence{"nsqd-gone|||a:4151|": {Severity: health.Down}}}
	hc.checker.SetSilences(hc.silences)
	report = hc.statusPage(v).Value.(statusReport)
	if report.Totals.Nodes != 1 || strings.Contains(report.summary, "a:4151") || len(report.Known) != 1 {
		t.Errorf("got %q, %+v; want 1 nsqd and no mention of a:4151", report.summary, report.Totals)
	}
}

func TestStatusShowsTheAgeOfAProblem(t *testing.T) {
	v := healthy()
	gone := v.Nodes[0]
	gone.State, gone.GoneSince, gone.Err, gone.Lookupds = clusterinfo.Down, v.At.Add(-2*time.Hour), errors.New("connection refused"), nil
	gone.Stats = &clusterinfo.NodeStats{Topics: []*clusterinfo.TopicStats{{Name: "t", Depth: 100}}}
	var out strings.Builder
	new(healthChecker).statusPage(v).Text(&render.Writer{Out: &out})
	if want := "\n  since:    " + gone.GoneSince.UTC().Format("2006-01-02 15:04:05 MST") + " (2h ago)\n"; !strings.Contains(out.String(), want) {
		t.Errorf("no %q in\n%s", want, out.String())
	}
}

// The condition combines the health status that top shows with the pause state. The state field holds
// only the pause state.
func TestConditionCombinesHealthAndPause(t *testing.T) {
	tests := []struct {
		name          string
		change        func(*clusterinfo.Topic, *clusterinfo.Channel)
		topic, paused string // as condition and state
		channel       string
	}{
		{"healthy", func(*clusterinfo.Topic, *clusterinfo.Channel) {}, "ok", "ok", "ok"},
		{"no consumer", func(_ *clusterinfo.Topic, c *clusterinfo.Channel) { c.Clients, c.Depth = 0, 5 }, "no consumer", "ok", "no consumer"},
		{"paused", func(top *clusterinfo.Topic, _ *clusterinfo.Channel) { top.Paused, top.PausedOn = true, 2 }, "paused", "paused", "ok"},
		{"paused without a consumer", func(top *clusterinfo.Topic, c *clusterinfo.Channel) {
			top.Paused, top.PausedOn, c.Clients, c.Depth = true, 2, 0, 5
		}, "paused, no consumer", "paused", "no consumer"},
		{"partly paused", func(top *clusterinfo.Topic, _ *clusterinfo.Channel) { top.Paused, top.PausedOn = true, 1 }, "paused on 1 of 2", "paused on 1 of 2", "ok"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			v := healthy()
			c := &clusterinfo.Channel{Topic: "t", Name: "c", Clients: 1} // with messages on each nsqd, if any
			top := &clusterinfo.Topic{Name: "t", Channels: []*clusterinfo.Channel{c}}
			for _, n := range v.Nodes {
				top.Nodes = append(top.Nodes, &clusterinfo.TopicOnNode{Node: n, Stats: new(clusterinfo.TopicStats)})
				c.Nodes = append(c.Nodes, &clusterinfo.ChannelOnNode{Node: n, Stats: new(clusterinfo.ChannelStats)})
			}
			tt.change(top, c)
			for _, on := range c.Nodes {
				on.Stats.Depth, on.Stats.ClientCount = c.Depth, c.Clients
			}
			v.Topics = []*clusterinfo.Topic{top}
			checked := new(healthChecker).topicHealth(v, top)
			row, below := newTopicRow(top, checked), newChannelRow(c, checked.Channels[0])
			if row.Condition != tt.topic || row.State != tt.paused || below.Condition != tt.channel {
				t.Errorf("the topic is %q (%s), its channel %q; want %q (%s), %q", row.Condition, row.State, below.Condition, tt.topic, tt.paused, tt.channel)
			}
		})
	}
}

func TestStatusWrapsProseOnlyInATerminal(t *testing.T) {
	const inline = "`nsqctl cluster recover --yes`"
	prose, command := strings.Repeat("many words ", 20)+"end", "nsqctl"+strings.Repeat(" --flag", 20)
	p := problem{Severity: health.Down, Text: prose, Hint: strings.Repeat("Run "+inline+". ", 5) + prose,
		problemParts: problemParts{Title: prose, Evidence: prose, Command: command}}
	output := func(width int) string {
		var out strings.Builder
		writeStatus(&render.Writer{Out: &out, Width: width}, &statusReport{
			State: "down", Cluster: members("n1 follower up", "n2 unreachable", "n3 unreachable"),
			Checks:   []health.Check{{Title: "Registry", Answer: health.Failing, Evidence: prose}},
			Problems: []problem{p}, Known: []silencedProblem{{problem: p}},
		})
		return out.String()
	}

	piped := output(0)
	if got := strings.Count(piped, prose); got != 6 {
		t.Errorf("a pipe has %d unbroken texts, want 6:\n%s", got, piped)
	}
	for _, width := range []int{60, 80, 100} {
		got := output(width)
		if !slices.Equal(strings.Fields(got), strings.Fields(piped)) || !strings.Contains(got, command) || strings.Count(got, inline) != 5 {
			t.Errorf("%d columns break a word or a command:\n%s", width, got)
		}
		for line := range strings.SplitSeq(got, "\n") {
			if len(line) > width && !strings.HasSuffix(line, command) {
				t.Errorf("a line exceeds %d columns: %s", width, line)
			}
		}
	}
}
