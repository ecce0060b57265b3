package report

import (
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/drill/history"
)

func claim(status history.Status) history.Claim {
	return history.Claim{ID: "x/" + string(status), Title: "It is " + string(status) + ".", Status: status}
}

// undecidedSafety is a pseudo-status for a safety invariant that is inconclusive.
const undecidedSafety = "unsafe"

// An availability failure is not called a safety violation in any format. Refusals yield exit
// code 1, and timeouts exit code 2.
func TestAvailabilityVerdicts(t *testing.T) {
	tests := []struct {
		name  string
		op    history.Op // repeated for 6 s
		took  time.Duration
		code  int
		title string
	}{
		{"refused publishes", history.Op{Kind: history.Publish, Node: "nsqd1", Error: "E_PUB_FAILED"}, ms, 1, "Availability violated"},
		{"refused lookups", history.Op{Kind: history.Lookup, Node: "n1", Status: 500}, ms, 1, "Availability violated"},
		{"refused sessions", history.Op{Kind: history.Connect, Node: "n1", Error: "EOF"}, ms, 1, "Availability violated"},
		{"publish timeouts", history.Op{Kind: history.Publish, Node: "nsqd1", Error: "i/o timeout"}, 2 * time.Second, 2, "Availability bound missed"},
		{"lookup timeouts", history.Op{Kind: history.Lookup, Node: "n1", Error: "i/o timeout"}, 2 * time.Second, 2, "Availability bound missed"},
		{"session timeouts", history.Op{Kind: history.Connect, Node: "n1", Error: "i/o timeout"}, time.Second, 2, "Availability bound missed"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			run := &history.Run{Header: history.Header{Length: 10 * time.Second, Nodes: []string{"n1"}, NSQDs: []string{"nsqd1"}}}
			for at := time.Duration(0); at <= 6*time.Second; at += 500 * ms {
				op := tt.op
				op.Call, op.Return, op.Outcome = at, at+tt.took, history.Unknown
				run.Ops = append(run.Ops, op)
			}
			// The history is too short to decide the other invariants.
			claims := slices.DeleteFunc(history.Check(run, history.Limits{}), func(c history.Claim) bool { return c.Status == history.Inconclusive })
			r := &Report{Run: run, Claims: claims}
			if got := r.ExitCode(); got != tt.code {
				t.Errorf("exit code %d, want %d", got, tt.code)
			}
			var terminal strings.Builder
			r.Print(&terminal)
			formats := writeReport(t, r)
			formats["terminal"] = terminal.String()
			for name, text := range formats {
				if strings.Contains(text, "Safety is violated") || strings.Contains(text, "Safety violated") {
					t.Errorf("%s reports a safety violation", name)
				}
			}
			for _, name := range []string{"report.html", "report.md"} {
				if !strings.Contains(formats[name], tt.title) {
					t.Errorf("%s lacks the heading %q", name, tt.title)
				}
			}
			for _, c := range claims {
				if c.Safety && len(c.Violations) > 0 {
					t.Errorf("%s failed and is marked as a safety invariant", c.ID)
				}
			}
		})
	}
}

func TestExitCode(t *testing.T) {
	tests := []struct {
		name     string
		statuses []history.Status
		broken   string
		want     int
	}{
		{"all hold", []history.Status{history.Holds, history.Holds}, "", 0},
		{"untested invariants are ignored", []history.Status{history.Holds, history.NotTested}, "", 0},
		{"safety violation", []history.Status{history.Holds, history.Violated}, "", 1},
		{"a violation outranks a missed bound", []history.Status{history.Missed, history.Violated, history.Inconclusive}, "", 1},
		{"a violation outranks an aborted run", []history.Status{history.Violated}, "aborted", 1},
		{"missed bound", []history.Status{history.Holds, history.Missed}, "", 2},
		{"missed bound in an aborted run", []history.Status{history.Holds, history.Missed}, "aborted", 3},
		{"missed bound and an inconclusive bound", []history.Status{history.Inconclusive, history.Missed}, "", 2},
		{"missed bound and inconclusive safety", []history.Status{history.Missed, undecidedSafety}, "", 3},
		{"a violation outranks inconclusive safety", []history.Status{history.Violated, undecidedSafety}, "", 1},
		{"inconclusive", []history.Status{history.Holds, history.Inconclusive}, "", 3},
		{"aborted run", []history.Status{history.Holds}, "aborted", 3},
		{"nothing was tested", []history.Status{history.NotTested}, "", 3},
		{"no invariants", nil, "", 3},
		{"an unknown status is not a pass", []history.Status{"excellent"}, "", 3},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r := &Report{Run: &history.Run{}, Broken: tt.broken}
			for _, s := range tt.statuses {
				c := claim(s)
				if s == undecidedSafety {
					c.Safety, c.Status = true, history.Inconclusive
				}
				r.Claims = append(r.Claims, c)
			}
			if got := r.ExitCode(); got != tt.want {
				t.Errorf("exit code %d, want %d", got, tt.want)
			}
		})
	}
}

func TestVerdictSentence(t *testing.T) {
	leaderKill := func(times int) *history.Run {
		run := &history.Run{Header: history.Header{Length: 30 * time.Second, Nodes: []string{"n1", "n2"}}}
		for i := range times {
			begin := time.Duration(10*i) * time.Second
			gap := time.Duration(600+100*i) * ms
			run.Faults = append(run.Faults, history.Fault{ID: i + 1, Drill: "leader-kill", Kind: "kill", Target: "n1", Begin: begin, Began: begin, End: begin + 2*time.Second, Healed: begin + 3*time.Second, Verified: true})
			run.Ops = append(run.Ops,
				history.Op{Kind: history.Register, Client: 1, Node: "n2", Call: begin, Return: begin + gap, Outcome: history.Done, Session: 1, Topic: "t", Producer: "p"},
				history.Op{Kind: history.Lookup, Client: 2, Node: "n2", Call: begin + ms, Return: begin + 2*ms, Outcome: history.Done, Topic: "t"},
				history.Op{Kind: history.Lookup, Client: 2, Node: "n1", Call: begin + 3*ms, Return: begin + 4*ms, Outcome: history.Refused, Topic: "t"})
		}
		return run
	}
	kept := history.Claim{ID: "registry/no-lost-registration", Title: "No acknowledged registration is lost.", Safety: true, Status: history.Holds}
	lost := kept
	lost.Status = history.Violated
	published := leaderKill(1)
	published.Ops = append(published.Ops, history.Op{Kind: history.Publish, Client: 3, Node: "nsqd1", Call: ms, Return: 2 * ms, Outcome: history.Done, Topic: "m", Message: "a-1"})
	stated := history.Claim{ID: "messages/delivered", Title: "Every acknowledged message is delivered.", Status: history.Holds, Stated: 1}
	stated.Losses = []history.Loss{{From: history.LostMemory, Deliveries: 1}}
	onDisk := stated
	onDisk.Losses, onDisk.NoBacklog = []history.Loss{{From: "the destroyed disk of an nsqd", Deliveries: 148}}, []string{"custom"}
	missing := stated
	missing.Status, missing.Stated, missing.Violations, missing.Unlisted = history.Violated, 0, make([]string, 20), 1200
	copied := leaderKill(1)
	copied.Header.Copies = true
	again := history.Claim{ID: "messages/duplicates", Title: "Duplicates are counted.", Status: history.Holds, Observed: "2 duplicates, 0.5000 %"}
	tests := []struct {
		name   string
		report Report
		want   string
	}{
		{"one drill, repeated", Report{Run: leaderKill(3), Claims: []history.Claim{kept}},
			"The only tested invariant holds. leader-kill, 3 times: the median write outage was 700 ms and the longest 800 ms; 0 of 3 lookups failed on members that were up; none omitted a live nsqd; none of 3 acknowledged registrations was lost."},
		{"once", Report{Run: leaderKill(1), Claims: []history.Claim{lost}},
			"Safety is violated: of 1 tested invariants, 1 does not hold: “No acknowledged registration is lost”. leader-kill, 1 time: the longest write outage was 600 ms (leader-kill); 0 of 1 lookups failed on members that were up; none omitted a live nsqd; some of 1 acknowledged registrations were lost."},
		{"permitted losses", Report{Run: published, Claims: []history.Claim{stated}},
			"The only tested invariant holds. leader-kill, 1 time: the longest write outage was 600 ms (leader-kill); 0 of 1 lookups failed on members that were up; none omitted a live nsqd; none of 1 acknowledged messages was lost, except from the memory of a killed nsqd (1 delivery)."},
		{"losses from a disk", Report{Run: published, Claims: []history.Claim{onDisk}},
			"The only tested invariant holds. leader-kill, 1 time: the longest write outage was 600 ms (leader-kill); 0 of 1 lookups failed on members that were up; none omitted a live nsqd; none of 1 acknowledged messages was lost, except from the destroyed disk of an nsqd (148 deliveries); no backlog on a killed nsqd was tested in custom."},
		{"forbidden losses", Report{Run: published, Claims: []history.Claim{missing}},
			"Availability is violated: of 1 tested invariants, 1 does not hold: “Every acknowledged message is delivered”. leader-kill, 1 time: the longest write outage was 600 ms (leader-kill); 0 of 1 lookups failed on members that were up; none omitted a live nsqd; some of 1 acknowledged messages were lost (1,220 deliveries)."},
		{"with replication", Report{Run: copied, Claims: []history.Claim{again}},
			"The only tested invariant holds. leader-kill, 1 time: the longest write outage was 600 ms (leader-kill); 0 of 1 lookups failed on members that were up; none omitted a live nsqd; 2 duplicates, 0.5000 % of the deliveries."},
		{"no faults", Report{Run: &history.Run{}, Claims: []history.Claim{claim(history.Missed)}},
			"No safety invariant is violated, but 1 availability bound was missed: “It is missed”. No fault was injected."},
		{"inconclusive", Report{Run: &history.Run{}, Claims: []history.Claim{claim(history.Inconclusive), claim(history.Holds)}},
			"Inconclusive: no safety violation was found, but 1 invariant could not be verified: “It is inconclusive”. No fault was injected."},
		{"inconclusive with a missed bound", Report{Run: &history.Run{}, Claims: []history.Claim{claim(history.Inconclusive), {ID: "y", Title: "It is safe.", Safety: true, Status: history.Inconclusive}, claim(history.Missed)}},
			"Inconclusive: no safety violation was found, but 2 invariants could not be verified, including “It is safe”. In addition, 1 availability bound was missed: “It is missed”. No fault was injected."},
		{"aborted run", Report{Run: &history.Run{}, Claims: []history.Claim{kept}, Broken: "no"},
			"Inconclusive: the run did not finish normally. No safety violation was found up to that point. No fault was injected."},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := tt.report.document().Verdict.Sentence; got != tt.want {
				t.Errorf("got  %s\nwant %s", got, tt.want)
			}
		})
	}
}

// The measured effects match the timings from which sampleRun was built.
func TestEpisodeMeasurements(t *testing.T) {
	run := sampleRun()
	j := (&Report{Run: run}).document()
	find := func(drill string) Episode {
		i := slices.IndexFunc(j.Episodes, func(ep Episode) bool { return ep.Drill == drill })
		if i < 0 {
			t.Fatalf("no episode of %s", drill)
		}
		return j.Episodes[i]
	}
	within := func(what string, got, least, most float64) {
		t.Helper()
		if got < least || got > most {
			t.Errorf("%s: %v, want %v to %v", what, got, least, most)
		}
	}
	kill := find("leader-kill")
	within("no leader after leader-kill", kill.NoLeader, 0.6, 0.8)
	within("no write after leader-kill", kill.WriteGap, 0.6, 0.8)
	if kill.Target != "n1" || kill.NewLeaderName != "n2" || kill.LookupsFailed != 0 || kill.WritesFailed == 0 {
		t.Errorf("leader-kill: %+v, want target n1, new leader n2, failed writes and no failed lookups", kill)
	}
	all := find("no-quorum")
	within("no leader without a quorum", all.NoLeader, 6.2, 6.5)
	within("recovery of the quorum", all.Recovery, 0.3, 0.5)
	if all.StaleLookups < 500 || len(all.Faults) != 3 || all.Target != "n1,n2,n3" {
		t.Errorf("no-quorum: %+v, want 3 faults on n1,n2,n3 and at least 500 stale lookups", all)
	}
	if ep := find("follower-pause"); ep.NoLeader != 0 || ep.Detected != 0 || ep.Healed != 17.2 {
		t.Errorf("follower-pause: %+v, want no time without a leader, no detection time, and recovery at 17.2 s", ep)
	}
	isolated := find("leader-isolated")
	within("detected", isolated.Detected, 0, 0.2)
	i := slices.IndexFunc(j.Drills, func(d Drill) bool { return d.Name == "rolling-restart" })
	if d := j.Drills[i]; d.Times != 3 || d.WriteGap.Count != 3 || d.WriteGap.Max < d.WriteGap.P50 {
		t.Errorf("rolling-restart: %+v, want 3 repetitions with 3 write gaps", d)
	}
	if made, failed := lookups(j); failed != 9 || made < 9000 {
		t.Errorf("%d of %d lookups failed on members that were up, want 9", failed, made)
	}
}

func TestChangesSincePreviousRun(t *testing.T) {
	before := &JSON{Schema: schema, Claims: []history.Claim{{ID: "a", Status: history.Violated}, {ID: "b", Status: history.Holds}, {ID: "c", Status: history.Holds}, {ID: "gone"}},
		Drills: []Drill{{Name: "same", WriteGap: Spread{Max: 0.6}}, {Name: "worse", WriteGap: Spread{Max: 0.6}}}}
	after := &JSON{Claims: []history.Claim{{ID: "a", Status: history.Holds}, {ID: "b", Status: history.Missed}, {ID: "c", Status: history.Holds}, {ID: "new"}},
		Drills: []Drill{{Name: "same", WriteGap: Spread{Max: 0.64}}, {Name: "worse", WriteGap: Spread{Max: 0.9}}, {Name: "new", WriteGap: Spread{Max: 3}}}}
	want := []Change{{"a", "violated", "holds", false}, {"b", "holds", "missed", true}, {"worse", "600 ms without a write", "900 ms without a write", true}}
	if got := changes(before, after); !slices.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}

func TestPlainEscapesAndTruncates(t *testing.T) {
	got := plain("a\x1b[31m\u202eb\nc\x00\xff" + strings.Repeat("x", 1000))
	if want := `a\x1b[31m\u202eb` + "\nc" + `\x00` + "\ufffd"; !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want it to begin with %q", got, want)
	}
	if n := len([]rune(got)); n > longestText+60 {
		t.Errorf("%d characters remain, want at most %d", n, longestText+60)
	}
}

// A lookup must list each nsqd whose registration is old enough to be visible and has not ended.
func TestMissingCountsOmittedNSQDs(t *testing.T) {
	s := time.Second
	op := func(kind history.Kind, node string, at time.Duration, producers ...string) history.Op {
		op := history.Op{Kind: kind, Client: 1, Node: node, Call: at, Return: at + ms, Outcome: history.Done, Topic: "t", Session: 1, Producer: "p"}
		if kind == history.Lookup {
			op.Session, op.Producer, op.Answer = 0, "", &history.Answer{Known: true, Producers: producers, StaleMS: -1}
		}
		if kind == history.Connect || kind == history.Lost || kind == history.Disconnect {
			op.Topic = ""
		}
		return op
	}
	lookups := func(ops ...history.Op) *history.Run {
		return &history.Run{Header: history.Header{Against: "ours", Length: 60 * s, Nodes: []string{"n1", "n2"}}, Ops: append([]history.Op{op(history.Connect, "n1", 0), op(history.Register, "n1", s)}, ops...)}
	}
	old := op(history.Lookup, "n1", 5*s)
	old.Answer.Index = 7
	stock := lookups(op(history.Lookup, "n2", 5*s))
	stock.Header.Against = "stock"
	down := lookups(op(history.Lookup, "n1", 5*s))
	down.Faults = []history.Fault{{ID: 1, Kind: "kill", Target: "n1", Begin: 4 * s, End: 6 * s, Healed: 7 * s}}
	gaveUp := func(unreachable string, more ...history.Op) *history.Run {
		run := lookups(append(more, op(history.Lost, "n1", 4*s), op(history.Lookup, "n2", 7*s), op(history.Connect, "n1", 20*s))...)
		run.Faults = []history.Fault{{ID: 1, Kind: "unreach", Target: unreachable, Begin: 3 * s, End: 5 * s, Healed: 5 * s}}
		return run
	}
	elsewhere := op(history.Register, "n2", 2*s)
	elsewhere.Session = 2
	refused, slowDelete := op(history.Connect, "n1", 5*s), op(history.DeleteTopic, "n2", 2*s)
	refused.Outcome, slowDelete.Return = history.Refused, 4*s
	tests := []struct {
		name string
		run  *history.Run
		want Missing
	}{
		{"nsqd failed to reconnect and exited", lookups(op(history.Lost, "n1", 4*s), refused, op(history.Lookup, "n1", 9*s)), Missing{}},
		{"registered during a deletion", lookups(slowDelete, op(history.Register, "n1", 3*s), op(history.Lookup, "n1", 9*s)), Missing{}},
		{"nsqd gave up its only, unreachable member", gaveUp("n1"), Missing{}},
		{"nsqd gave up one of two members", gaveUp("n1", elsewhere), Missing{Lookups: 1, Empty: 1, Longest: 0.001}},
		{"another member was unreachable", gaveUp("n2"), Missing{Lookups: 1, Empty: 1, Longest: 0.001}},
		{"listed", lookups(op(history.Lookup, "n1", 5*s, "p")), Missing{}},
		{"omitted just after the registration", lookups(op(history.Lookup, "n1", 1500*ms)), Missing{}},
		{"omitted", lookups(op(history.Lookup, "n2", 5*s), op(history.Lookup, "n2", 7*s), op(history.Lookup, "n2", 9*s, "p")), Missing{Lookups: 2, Empty: 2, Longest: 2.001}},
		{"omitted by a member that reports stale data", lookups(old), Missing{}},
		{"omitted by another upstream nsqlookupd", stock, Missing{}},
		{"the member is down", down, Missing{}},
		{"disconnected", lookups(op(history.Disconnect, "n1", 4*s), op(history.Lookup, "n1", 5*s)), Missing{}},
		{"unregistered", lookups(op(history.Unregister, "n1", 4*s), op(history.Lookup, "n1", 5*s)), Missing{}},
		{"tombstoned and registered again", lookups(op(history.Tombstone, "n1", 4*s), op(history.Register, "n1", 5*s), op(history.Lookup, "n1", 9*s)), Missing{}},
		{"topic deleted", lookups(op(history.DeleteTopic, "n1", 4*s), op(history.Lookup, "n1", 5*s)), Missing{}},
		{"session lost permanently", lookups(op(history.Lost, "n1", 4*s), op(history.Lookup, "n1", 5*s)), Missing{}},
		{"session lost and reconnected", lookups(op(history.Lost, "n1", 4*s), op(history.Lookup, "n1", 5*s), op(history.Connect, "n1", 20*s)), Missing{Lookups: 1, Empty: 1, Longest: 0.001}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if _, got := missing(tt.run, newOutages(tt.run)); got != tt.want {
				t.Errorf("got %+v, want %+v", got, tt.want)
			}
		})
	}
}
