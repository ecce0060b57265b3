package history

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const ms = time.Millisecond

// claims checks a run and returns the results by ID.
func claims(run *Run) map[string]Claim {
	byID := make(map[string]Claim)
	for _, c := range Check(run, Limits{}) {
		byID[c.ID] = c
	}
	return byID
}

// claimOf returns the result with the given ID, and fails the test if there is none.
func claimOf(t *testing.T, all []Claim, id string) Claim {
	t.Helper()
	i := slices.IndexFunc(all, func(c Claim) bool { return c.ID == id })
	if i < 0 {
		t.Fatalf("the results lack %s", id)
	}
	return all[i]
}

// A script builds a small history. Its methods take times in milliseconds.
type script struct{ Run }

// quietRun returns an empty run of three members and one nsqd.
func quietRun() *script {
	return &script{Run{Header: Header{
		Against: "ours", Nodes: []string{"n1", "n2", "n3"}, NSQDs: []string{"nsqd1"}, Length: 200 * time.Second,
		Grace: 45 * time.Second, Inactive: 300 * time.Second, Tombstone: 45 * time.Second, Quiet: 100 * time.Second,
	}}}
}

func (s *script) op(from, to int, op Op) *script {
	op.Call, op.Return = time.Duration(from)*ms, time.Duration(to)*ms
	if op.Outcome == "" {
		op.Outcome = Done
	}
	s.Ops = append(s.Ops, op)
	return s
}

// session adds a call of session id on n1. The producer of session N is pN:1.
func (s *script) session(kind Kind, id int64, from, to int, out Outcome) *script {
	return s.op(from, to, Op{Kind: kind, Node: "n1", Topic: "t", Session: id, Producer: fmt.Sprintf("p%d:1", id), Outcome: out})
}

// pingUnanswered adds a PING that gets no response before its session is lost.
func (s *script) pingUnanswered(id int64, from, to int) *script {
	return s.session(Ping, id, from, to, Unknown).session(Lost, id, from, to, Unknown)
}

// see adds a lookup that lists the given producers.
func (s *script) see(node string, consistent bool, from, to int, producers ...string) *script {
	return s.op(from, to, Op{Kind: Lookup, Node: node, Topic: "t", Consistent: consistent,
		Answer: &Answer{Known: true, Producers: producers, Index: uint64(from), KnownLeader: true}})
}

// answer adds a default lookup at the given index. The member reports a data age of stale ms, and
// its last leader contact heard ms ago.
func (s *script) answer(node string, at int, index uint64, stale, heard int64, producers ...string) *script {
	return s.op(at, at+1, Op{Kind: Lookup, Node: node, Topic: "t",
		Answer: &Answer{Known: true, Producers: producers, Index: index, StaleMS: stale, ContactMS: heard, KnownLeader: true}})
}

func (s *script) fault(kind, target, drill string, from, to int) *script {
	f := Fault{ID: len(s.Faults) + 1, Drill: drill, Kind: kind, Target: target, Begin: time.Duration(from) * ms, Verified: true}
	f.Began = f.Begin
	if to > 0 {
		f.End, f.Healed = time.Duration(to)*ms, time.Duration(to)*ms
	}
	s.Faults = append(s.Faults, f)
	return s
}

func (s *script) sample(at int, sample Sample) *script {
	sample.At, sample.Answered = time.Duration(at)*ms, true
	s.Samples = append(s.Samples, sample)
	return s
}

func (s *script) header(change func(*Header)) *script {
	change(&s.Header)
	return s
}

// done sorts and returns the run.
func (s *script) done() *Run {
	s.Sort()
	return &s.Run
}

// registered returns a run in which p1:1 registers on n1. n2 lists it immediately and in the final
// lookup.
func registered() *script {
	return quietRun().session(Register, 1, 10, 20, Done).
		see("n2", true, 30, 40, "p1:1").see("n2", true, 100_000, 100_010, "p1:1")
}

// A smallHistory is a history and the expected result of one claim.
type smallHistory struct {
	name     string
	run      *script
	id       string // of the claim
	want     Status
	wantText string // part of the result's violations or evidence
}

// Each history is invalid, has too little evidence, or is only just valid.
func TestSmallHistories(t *testing.T) {
	lookupFailed := Op{Kind: Lookup, Node: "n2", Topic: "t", Outcome: Unknown, Error: "connection refused"}
	published := Op{Kind: Publish, Node: "nsqd1", Topic: "m", Message: "a-1"}
	publishFailed := Op{Kind: Publish, Node: "nsqd1", Topic: "m", Message: "a-9", Outcome: Unknown, Error: "EOF"}
	received := Op{Kind: Receive, Node: "nsqd1", Topic: "m", Channel: "c", Message: "a-1"}
	receivedElsewhere := Op{Kind: Receive, Client: 99, Node: "nsqd1", Topic: "m", Channel: "c", Message: "a-1"}
	finished := Op{Kind: Finish, Node: "nsqd1", Topic: "m", Channel: "c", Message: "a-1"}
	channel := Op{Kind: CreateChannel, Node: "nsqd1", Topic: "m", Channel: "c"}
	created, deleted := Op{Kind: CreateTopic, Node: "nsqd1", Topic: "t"}, Op{Kind: DeleteTopic, Node: "nsqd1", Topic: "t"}
	// On an overloaded machine, a kill takes effect long after it was started.
	gaveUp := func(killedBy time.Duration) *script {
		s := quietRun().session(Register, 1, 10, 20, Done).pingUnanswered(1, 50, 1_050).fault("kill", "n1", "leader-kill", 90, 4_000).see("n2", true, 5_000, 5_010)
		s.Faults[0].Began = killedBy
		return s.see("n2", true, 30, 40, "p1:1")
	}
	tests := slices.Concat(overlayHistories(), delayedHistories(), customHistories(), probeHistories(), refusalHistories(), lateChanges(), lostChanges(), laggingHistories(), starvationHistories(), mistakenExitHistories(), pausedAnswerHistories(), []smallHistory{
		// Registry.
		{"registered and listed", registered(), "registry/no-lost-registration", Holds, ""},
		{"missing from the final lookup", quietRun().session(Register, 1, 10, 20, Done).see("n2", true, 30, 40, "p1:1").see("n3", true, 100_000, 100_010),
			"registry/no-lost-registration", Violated, "lost: p1:1 of topic t"},
		{"no final lookup", quietRun().session(Register, 1, 10, 20, Done).see("n2", true, 30, 40, "p1:1"),
			"registry/no-lost-registration", Inconclusive, "no final lookup checked p1:1"},
		{"only a default final lookup", quietRun().session(Register, 1, 10, 20, Done).see("n2", false, 100_000, 100_010, "p1:1"),
			"registry/no-lost-registration", Inconclusive, "no final lookup"},
		{"unknown outcome, never listed", quietRun().session(Register, 1, 10, 20, Unknown).see("n2", true, 100_000, 100_010),
			"registry/no-lost-registration", Inconclusive, "nothing to check"},
		{"acknowledged, then omitted", registered().see("n3", true, 50, 60), "registry/no-stale-consistent-read", Violated, "stale: a consistent lookup of t at n3"},
		{"gave up after its member was killed", gaveUp(100 * ms), "registry/no-stale-consistent-read", Violated, "omitted p1:1"},
		{"gave up before the kill took effect", gaveUp(3_000 * ms), "registry/no-stale-consistent-read", Inconclusive, "nothing to check"},
		{"lookup started before the acknowledgement", registered().see("n3", true, 15, 60), "registry/no-stale-consistent-read", Holds, ""},
		{"unknown outcome, listed, then omitted", quietRun().session(Register, 1, 10, 90, Unknown).see("n1", true, 20, 30, "p1:1").see("n2", true, 40, 50),
			"registry/no-stale-consistent-read", Violated, "omitted p1:1, registered since 0.030s"},
		{"omitted during an UNREGISTER", registered().session(Unregister, 1, 50, 60, Unknown).see("n2", true, 55, 70), "registry/no-stale-consistent-read", Holds, ""},
		{"omitted after its topic was deleted", registered().op(50, 60, Op{Kind: DeleteTopic, Node: "n1", Topic: "t"}).see("n2", true, 70, 80), "registry/no-stale-consistent-read", Holds, ""},
		{"unregistered but listed", registered().session(Unregister, 1, 50, 60, Done).see("n2", true, 70, 80, "p1:1"), "registry/no-phantom", Violated, "after its removal deadline at 0.060s"},
		{"unregistered and omitted", quietRun().session(Register, 1, 10, 20, Done).session(Unregister, 1, 50, 60, Done).see("n2", true, 70, 80), "registry/no-phantom", Holds, "1 lookup after a producer's removal deadline"},
		{"listed during an UNREGISTER", registered().session(Unregister, 1, 50, 200_000, Done).see("n2", true, 55, 58, "p1:1"), "registry/no-phantom", Inconclusive, "no lookup was made after a producer's removal deadline"},
		{"refused but listed", quietRun().session(Register, 1, 10, 20, Refused).see("n2", true, 30, 40, "p1:1"), "registry/no-phantom", Violated, "although its registration was refused"},
		{"listed without a registration", quietRun().see("n2", true, 30, 40, "p1:1"), "registry/no-phantom", Violated, "it never registered"},
		{"listed before its registration", registered().see("n2", true, 1, 5, "p1:1"), "registry/no-phantom", Violated, "before it was registered"},
		{"listed one second after the disconnect", quietRun().session(Register, 1, 10, 20, Done).session(Disconnect, 1, 50, 51, Unknown).see("n2", true, 1_050, 1_060, "p1:1"),
			"registry/no-phantom", Inconclusive, "no lookup was made after a producer's removal deadline"},
		{"listed three seconds after the disconnect", quietRun().session(Register, 1, 10, 20, Done).session(Disconnect, 1, 50, 51, Unknown).see("n2", true, 3_050, 3_060, "p1:1"),
			"registry/no-phantom", Missed, "after its removal deadline at 2.051s"},
		{"disconnected during a write outage", closedDuringOutage().see("n2", true, 6_500, 6_510, "p1:1"), "registry/no-phantom", Inconclusive, "no lookup was made after a producer's removal deadline"},
		{"disconnected before writes timed out", quietRun().session(Register, 1, 10, 20, Done).session(Disconnect, 1, 50, 51, Unknown).session(Register, 2, 60, 1_500, Unknown).see("n2", true, 3_200, 3_210, "p1:1"),
			"registry/no-phantom", Inconclusive, "no lookup was made after a producer's removal deadline"},
		{"listed too long after a write outage", closedDuringOutage().see("n2", true, 7_100, 7_110, "p1:1"), "registry/no-phantom", Missed, "after its removal deadline at 6.991s"},
		{"disconnected without a quorum", quietRun().session(Register, 1, 10, 20, Done).session(Disconnect, 1, 50, 51, Unknown).fault("isolate", "n2,n3", "no-quorum", 40, 8_000).see("n2", true, 9_000, 9_010, "p1:1"),
			"registry/no-phantom", Inconclusive, "no lookup was made after a producer's removal deadline"},
		{"listed too long after the quorum returned", quietRun().session(Register, 1, 10, 20, Done).session(Disconnect, 1, 50, 51, Unknown).fault("isolate", "n2,n3", "no-quorum", 40, 8_000).see("n2", true, 10_100, 10_110, "p1:1"),
			"registry/no-phantom", Missed, "after its removal deadline at 10.000s"},
		{"member killed, listed within the grace period", quietRun().session(Register, 1, 10, 20, Done).session(Lost, 1, 100, 100, Unknown).fault("kill", "n1", "leader-kill", 90, 1_000).see("n2", true, 44_000, 44_010, "p1:1"),
			"registry/no-phantom", Inconclusive, "no lookup was made after a producer's removal deadline"},
		{"member killed, listed after the grace period", quietRun().session(Register, 1, 10, 20, Done).session(Lost, 1, 100, 100, Unknown).fault("kill", "n1", "leader-kill", 90, 1_000).see("n2", true, 48_100, 48_110, "p1:1"),
			"registry/no-phantom", Missed, "after its removal deadline at 47.090s"},
		{"disconnected while its member was unreachable", quietRun().session(Register, 1, 10, 20, Done).session(Disconnect, 1, 50, 51, Unknown).fault("unreach", "n1", "hung-lookupd", 40, 9_000).see("n2", true, 19_900, 19_910, "p1:1").see("n2", true, 20_100, 20_110, "p1:1"),
			"registry/no-phantom", Missed, "at 20.100s, after its removal deadline at 19.949s"},
		{"disconnected from the restarted member", quietRun().fault("kill", "n1", "follower-kill", 5, 9_000).session(Register, 1, 3_010, 3_020, Done).session(Disconnect, 1, 3_050, 3_051, Unknown).see("n2", true, 10_900, 10_910, "p1:1").see("n2", true, 11_100, 11_110, "p1:1"),
			"registry/no-phantom", Missed, "at 11.100s, after its removal deadline at 11.000s"},
		{"member killed twice", quietRun().session(Register, 1, 10, 20, Done).session(Lost, 1, 100, 100, Unknown).fault("kill", "n1", "leader-kill", 90, 1_000).fault("kill", "n1", "leader-kill", 30_000, 31_000).see("n2", true, 48_100, 48_110, "p1:1"),
			"registry/no-phantom", Missed, "after its removal deadline at 47.090s"},
		{"member killed, then all members killed", quietRun().session(Register, 1, 10, 20, Done).session(Lost, 1, 100, 100, Unknown).fault("kill", "n1", "leader-kill", 90, 1_000).fault("kill", "n1,n2,n3", "kill-all", 30_000, 31_000).see("n2", true, 77_900, 77_910, "p1:1").see("n2", true, 78_100, 78_110, "p1:1"),
			"registry/no-phantom", Missed, "at 78.100s, after its removal deadline at 78.000s"},
		{"disconnected while another member was down", quietRun().session(Register, 1, 10, 20, Done).session(Disconnect, 1, 50, 51, Unknown).fault("kill", "n3", "follower-kill", 40, 9_000).see("n2", true, 3_050, 3_060, "p1:1"),
			"registry/no-phantom", Missed, "after its removal deadline at 2.051s"},
		{"disconnected before consecutive faults on other members", quietRun().session(Register, 1, 10, 20, Done).session(Disconnect, 1, 50, 51, Unknown).fault("kill", "n3", "follower-kill", 1_000, 2_000).fault("pause", "n2", "follower-pause", 3_000, 9_000).see("n2", true, 9_500, 9_510, "p1:1"),
			"registry/no-phantom", Violated, "after its removal deadline at 2.051s"},
		{"disconnected during an election", leaderDies().see("n2", true, 4_900, 4_910, "p1:1"), "registry/no-phantom", Inconclusive, "no lookup was made after"},
		{"listed too long after an election", leaderDies().see("n2", true, 5_100, 5_110, "p1:1"), "registry/no-phantom", Missed, "after its removal deadline at 5.040s"},
		{"disconnected while its member was paused", quietRun().session(Register, 1, 10, 20, Done).session(Disconnect, 1, 50, 51, Unknown).fault("pause", "n1", "follower-pause", 40, 9_000).see("n2", true, 10_900, 10_910, "p1:1").see("n2", true, 11_100, 11_110, "p1:1"),
			"registry/no-phantom", Missed, "at 11.100s, after its removal deadline at 11.000s"},
		{"member killed, omitted within the grace period", registered().session(Lost, 1, 50, 100, Unknown).fault("kill", "n1", "leader-kill", 90, 1_000).see("n2", true, 5_000, 5_010),
			"registry/no-stale-consistent-read", Violated, "omitted p1:1"},
		{"session on the restarted member", quietRun().fault("wipe", "n1", "wiped-node", 5, 200).session(Register, 1, 50, 60, Done).see("n2", true, 70, 80, "p1:1").session(Ping, 1, 85, 90, Done).session(Lost, 1, 90, 100, Unknown).see("n2", true, 150, 160),
			"registry/no-stale-consistent-read", Holds, ""},
		{"member killed, omitted after the grace period", registered().session(Lost, 1, 50, 100, Unknown).fault("kill", "n1", "leader-kill", 90, 1_000).see("n2", true, 50_000, 50_010),
			"registry/no-stale-consistent-read", Holds, ""},
		{"member killed, reconnected elsewhere and lost again", registered().session(Lost, 1, 50, 100, Unknown).fault("kill", "n1", "leader-kill", 90, 1_000).
			op(2_000, 2_010, Op{Kind: Register, Node: "n2", Topic: "t", Session: 7, Producer: "p1:1"}).op(3_000, 3_001, Op{Kind: Lost, Node: "n2", Session: 7, Producer: "p1:1", Outcome: Unknown}).see("n2", true, 8_000, 8_010).with(func(r *Run) { r.Header.Quiet = 0 }),
			"registry/no-stale-consistent-read", Holds, ""},
		{"member killed, reconnected elsewhere but omitted", registered().session(Lost, 1, 50, 100, Unknown).fault("kill", "n1", "leader-kill", 90, 1_000).
			op(2_000, 2_010, Op{Kind: Register, Node: "n2", Topic: "t", Session: 7, Producer: "p1:1"}).see("n2", true, 8_000, 8_010),
			"registry/no-stale-consistent-read", Violated, "omitted p1:1"},
		{"silent nsqd listed within the timeout", quietRun().session(Register, 1, 10, 20, Done).session(Vanish, 1, 50, 50, Unknown).header(func(h *Header) { h.Inactive = 30 * time.Second }).see("n2", true, 31_000, 31_010, "p1:1"),
			"registry/no-phantom", Inconclusive, "no lookup was made after a producer's removal deadline"},
		{"silent nsqd listed after the timeout", quietRun().session(Register, 1, 10, 20, Done).session(Vanish, 1, 50, 50, Unknown).header(func(h *Header) { h.Inactive = 30 * time.Second }).see("n2", true, 33_000, 33_010, "p1:1"),
			"registry/no-phantom", Missed, "after its removal deadline at 32.050s"},
		{"tombstoned and hidden", registered().op(50, 60, Op{Kind: Tombstone, Node: "n1", Topic: "t", Producer: "p1:1"}).see("n2", true, 70, 80), "registry/tombstone", Holds, ""},
		{"tombstoned but listed", registered().op(50, 60, Op{Kind: Tombstone, Node: "n1", Topic: "t", Producer: "p1:1"}).see("n2", true, 70, 80, "p1:1"), "registry/tombstone", Violated, "tombstone ignored: n2 listed p1:1"},
		{"tombstoned, registered again and hidden", registered().op(50, 60, Op{Kind: Tombstone, Node: "n1", Topic: "t", Producer: "p1:1"}).session(Register, 1, 65, 66, Done).see("n2", true, 70, 80), "registry/no-stale-consistent-read", Holds, ""},
		{"listed after the tombstone expired", registered().op(50, 60, Op{Kind: Tombstone, Node: "n1", Topic: "t", Producer: "p1:1"}).see("n2", true, 47_000, 47_010, "p1:1"), "registry/tombstone-ends", Holds, ""},
		{"hidden after the tombstone expired", quietRun().session(Register, 1, 10, 20, Done).op(50, 60, Op{Kind: Tombstone, Node: "n1", Topic: "t", Producer: "p1:1"}).see("n2", true, 50_000, 50_010), "registry/tombstone-ends", Violated, "hidden for too long: n2 omitted p1:1"},
		{"tombstoned, then unregistered", registered().op(50, 60, Op{Kind: Tombstone, Node: "n1", Topic: "t", Producer: "p1:1"}).session(Unregister, 1, 30_000, 30_010, Done).see("n2", true, 47_000, 47_010), "registry/tombstone-ends", NotTested, "no lookup was made"},
		{"hidden until the tombstone expired", registered().op(50, 60, Op{Kind: Tombstone, Node: "n1", Topic: "t", Producer: "p1:1"}).see("n2", true, 70, 80).see("n2", true, 47_000, 47_010, "p1:1"), "registry/tombstone", Holds, ""},

		// Linearizability.
		{"linearizable history", registered().session(Unregister, 1, 100_020, 100_030, Done).see("n1", true, 100_040, 100_050), "linear/topic", Holds, ""},
		{"topic that was never created", quietRun().session(Unregister, 1, 10, 20, Done).see("n1", true, 30, 40), "linear/topic", Violated, "not linearizable: topic t"},
		{"channel that was never created", registered().op(50, 60, Op{Kind: Lookup, Node: "n1", Topic: "t", Consistent: true, Answer: &Answer{Known: true, Producers: []string{"p1:1"}, Channels: []string{"c"}}}),
			"linear/topic", Violated, "channels [c]"},
		{"a channel deleted twice at one member", registered().op(50, 51, Op{Kind: CreateChannel, Node: "n1", Topic: "t", Channel: "c"}).
			op(52, 53, Op{Kind: DeleteChannel, Node: "n1", Topic: "t", Channel: "c", Status: 200}).op(54, 55, Op{Kind: DeleteChannel, Node: "n1", Topic: "t", Channel: "c", Status: 200}),
			"linear/topic", Violated, "not linearizable: topic t"},
		{"a channel deleted at two members", registered().op(50, 51, Op{Kind: CreateChannel, Node: "n1", Topic: "t", Channel: "c"}).
			op(52, 53, Op{Kind: DeleteChannel, Node: "n1", Topic: "t", Channel: "c", Status: 200}).op(54, 55, Op{Kind: DeleteChannel, Node: "n2", Topic: "t", Channel: "c", Status: 200}),
			"linear/topic", Holds, ""},
		{"deletion of a missing channel", registered().op(54, 55, Op{Kind: DeleteChannel, Node: "n2", Topic: "t", Channel: "c", Status: 404}), "linear/topic", Holds, ""},
		{"refused deletion that took effect", registered().op(50, 60, Op{Kind: DeleteTopic, Node: "n1", Topic: "t", Outcome: Refused}).see("n1", true, 70, 80), "linear/topic", Violated, "not linearizable"},
		{"deletion with an unknown outcome that took effect later", registered().op(50, 60, Op{Kind: DeleteTopic, Node: "n1", Topic: "t", Outcome: Unknown}).see("n1", true, 70, 80, "p1:1").
			op(90, 95, Op{Kind: Lookup, Node: "n1", Topic: "t", Consistent: true, Answer: &Answer{}}).header(func(h *Header) { h.Quiet = 0 }),
			"linear/topic", Violated, ""}, // the final lookup of registered() lists p1:1 again
		{"unregistered and registered again", registered().session(Unregister, 1, 50, 60, Done).see("n1", true, 61, 65).session(Register, 1, 70, 80, Done).see("n1", true, 81, 82, "p1:1"), "linear/producer", Holds, ""},
		{"registered again but omitted", registered().session(Unregister, 1, 50, 60, Done).session(Register, 1, 70, 80, Done).see("n1", true, 81, 82), "linear/producer", Violated, "not linearizable: producer p1:1 of topic t"},
		{"ephemeral channel is removed with its last producer", quietRun().
			op(10, 11, Op{Kind: Register, Node: "n1", Topic: "t", Channel: "c#ephemeral", Session: 1, Producer: "p1:1"}).
			op(20, 21, Op{Kind: Unregister, Node: "n1", Topic: "t", Channel: "c#ephemeral", Session: 1, Producer: "p1:1"}).
			see("n1", true, 30, 31, "p1:1").see("n1", true, 100_000, 100_001, "p1:1"), "linear/topic", Holds, ""},

		// Default lookups.
		{"stale and reported as stale", registered().answer("n3", 2_000, 5, 2_000, 2_000), "reads/honest-age", Inconclusive, ""},
		{"two seconds stale, reported as one", registered().answer("n3", 2_100, 5, 1_000, 1_000), "reads/honest-age", Violated, "staler than reported: n3 reported an age of 1s"},
		{"lists a producer removed before the reported age", registered().session(Unregister, 1, 50, 60, Done).answer("n3", 2_100, 5, 1_000, 1_000, "p1:1"), "reads/honest-age", Violated, "after its removal deadline"},
		{"refused but listed by a default lookup", quietRun().session(Register, 1, 10, 20, Refused).answer("n3", 30, 5, -1, -1, "p1:1"), "reads/honest-age", Violated, "although its registration was refused"},
		{"stale despite leader contact", registered().answer("n3", 600, 5, 1_000, 100), "reads/bounded-age", Missed, "too stale: n3 had leader contact 100ms earlier"},
		{"stale just after leader contact resumed", registered().fault("isolate", "n3", "x", 15, 500).answer("n3", 600, 5, 1_000, 100).answer("n3", 3_000, 5, 1_000, 100, "p1:1"), "reads/bounded-age", Holds, ""},
		{"stale while the leader's packets are lost", registered().sample(1, Sample{Node: "n1", Role: "leader", Term: 2}).fault("loss", "n1", "x", 15, 500).answer("n3", 600, 5, 1_000, 100).answer("n3", 3_000, 5, 1_000, 100, "p1:1"), "reads/bounded-age", Holds, ""},
		{"has not yet noticed that the leader is partitioned", registered().sample(1, Sample{Node: "n1", Role: "leader", Term: 2}).fault("isolate", "n1", "x", 25, 2_000).answer("n3", 400, 5, 1_000, 380).answer("n3", 9_000, 5, 1_000, 100, "p1:1"), "reads/bounded-age", Holds, ""},
		{"is stale while another follower is partitioned", registered().sample(1, Sample{Node: "n1", Role: "leader", Term: 2}).fault("isolate", "n2", "x", 25, 2_000).answer("n3", 400, 5, 1_000, 380), "reads/bounded-age", Missed, "too stale"},
		{"stale while another follower's packets are lost", registered().sample(1, Sample{Node: "n1", Role: "leader", Term: 2}).fault("loss", "n2", "x", 15, 500).answer("n3", 600, 5, 1_000, 100), "reads/bounded-age", Missed, "too stale: n3 had leader contact 100ms earlier"},
		{"staler than reported while the leader's packets are lost", registered().sample(1, Sample{Node: "n1", Role: "leader", Term: 2}).fault("loss", "n1", "x", 15, 500).answer("n3", 600, 5, 100, 100), "reads/honest-age", Violated, "staler than reported: n3 reported an age of 100ms"},
		{"200 ms stale with leader contact", registered().answer("n3", 220, 5, 1_000, 100).answer("n3", 900, 5, 1_000, 100, "p1:1"), "reads/bounded-age", Holds, ""},
		{"index decreases", registered().answer("n3", 600, 9, 0, 0, "p1:1").answer("n3", 700, 8, 0, 0, "p1:1"), "reads/monotonic", Violated, "index decreased: n3 responded with index 8"},
		{"index returns to zero", registered().answer("n3", 600, 9, 0, 0, "p1:1").answer("n3", 700, 0, -1, -1), "reads/monotonic", Violated, "index decreased: n3 responded with index 0"},
		{"no index before a wiped member has joined", registered().answer("n3", 600, 9, 0, 0, "p1:1").fault("wipe", "n3", "x", 650, 660).answer("n3", 700, 0, -1, -1), "reads/monotonic", Holds, ""},
		{"older index after a wipe", registered().answer("n3", 600, 9, 0, 0, "p1:1").fault("wipe", "n3", "x", 650, 660).answer("n3", 700, 8, -1, -1), "reads/monotonic", Violated, "index decreased: n3 responded with index 8"},
		{"older index before a wiped member is ready", registered().answer("n3", 600, 9, 0, 0, "p1:1").fault("wipe", "n3", "x", 650, 660).sample(670, Sample{Node: "n3"}).answer("n3", 700, 8, -1, -1), "reads/monotonic", Holds, ""},
		{"older index once a wiped member is ready", registered().answer("n3", 600, 9, 0, 0, "p1:1").fault("wipe", "n3", "x", 650, 660).sample(670, Sample{Node: "n3"}).sample(680, Sample{Node: "n3", Ready: true}).answer("n3", 700, 8, -1, -1), "reads/monotonic", Violated, "index decreased"},
		{"older index with a known age after a wipe", registered().answer("n3", 600, 9, 0, 0, "p1:1").fault("wipe", "n3", "x", 650, 660).sample(670, Sample{Node: "n3"}).answer("n3", 700, 8, 0, 0), "reads/monotonic", Violated, "index decreased"},
		{"older index before a killed member is ready", registered().answer("n3", 600, 9, 0, 0, "p1:1").fault("kill", "n3", "x", 650, 660).sample(670, Sample{Node: "n3"}).answer("n3", 700, 8, -1, -1), "reads/monotonic", Violated, "index decreased"},
		{"no index after a wiped member has joined", registered().fault("wipe", "n3", "x", 500, 510).answer("n3", 600, 9, 0, 0, "p1:1").answer("n3", 700, 0, -1, -1), "reads/monotonic", Violated, "index decreased: n3 responded with index 0"},
		{"concurrent lookups at different indexes", registered().answer("n3", 600, 9, 0, 0, "p1:1").answer("n3", 601, 8, 0, 0, "p1:1"), "reads/monotonic", Holds, ""},
		{"different responses at one index", registered().answer("n3", 600, 9, 0, 0, "p1:1").answer("n2", 700, 9, 1_000, 1_000), "reads/equal-index", Violated, "diverged:"},
		{"equal responses at one index", registered().answer("n3", 600, 9, 0, 0, "p1:1").answer("n2", 700, 9, 1_000, 1_000, "p1:1"), "reads/equal-index", Holds, ""},

		{"never reports an age", registered().agesOf("n1", 0).agesOf("n2", 0).agesOf("n3", -1), "reads/age-known", Missed, "unknown or excessive age: n3 has not reported fresh data since 1.000s"},
		{"always reports an excessive age", registered().agesOf("n1", 0).agesOf("n2", 9_000).agesOf("n3", 0), "reads/age-known", Missed, "unknown or excessive age: n2"},
		{"all members report their age", registered().agesOf("n1", 0).agesOf("n2", 100).agesOf("n3", 2_000), "reads/age-known", Holds, "9 on n1"},
		{"age unknown for 2 s", registered().agesOf("n1", 0).agesOf("n2", 0).agesOf("n3", 0).answer("n3", 5_100, 9, -1, -1).answer("n3", 7_050, 9, -1, -1).answer("n3", 6_000, 9, -1, -1), "reads/age-known", Holds, ""},
		{"age unknown before and after a gap in lookups", registered().agesOf("n1", 0).agesOf("n2", 0).agesOf("n3", 0).answer("n3", 12_100, 9, -1, -1).op(12_110, 18_010, Op{Kind: Lookup, Node: "n3", Topic: "t", Answer: &Answer{Known: true, Index: 9, StaleMS: -1, ContactMS: -1}}).answer("n3", 18_020, 9, 6_000, 1_000), "reads/age-known", Holds, ""},
		{"age unknown during a fault on another member", registered().agesOf("n1", 0).agesOf("n2", 0).agesOf("n3", -1).fault("kill", "n1", "x", 900, 10_500), "reads/age-known", Inconclusive, "no lookup at n1"},
		{"no lookup outside faults", registered().agesOf("n1", 0).agesOf("n2", 0), "reads/age-known", Inconclusive, "no lookup at n3"},

		// Availability.
		{"a lookup failed", registered().op(50, 60, lookupFailed).answer("n2", 160, 9, 0, 0, "p1:1"), "available/lookups", Missed, "failed: a lookup of t at n2"},
		{"a lookup failed on a dead member", registered().op(50, 60, lookupFailed).answer("n2", 160, 9, 0, 0, "p1:1").fault("kill", "n2", "x", 55, 100), "available/lookups", Holds, ""},
		{"a lookup failed on a partitioned member", registered().op(50, 60, lookupFailed).fault("isolate", "n2", "x", 40, 100), "available/lookups", Missed, "during fault 1 (isolate of n2)"},
		{"lookups failed for 0.9 s", registered().fails("n2", 1_000, 1_900), "available/serves", Holds, ""},
		{"lookups failed for 1.1 s", registered().fails("n2", 1_000, 2_100), "available/serves", Violated, "outage: all lookups at n2 failed from 1.000s on"},
		{"lookups failed for 1.1 s with one success", registered().fails("n2", 1_000, 1_500).answer("n2", 1_500, 9, 0, 0, "p1:1").fails("n2", 1_510, 2_100), "available/serves", Holds, ""},
		{"lookups failed for 1.1 s on a dead member", registered().fails("n2", 1_000, 2_100).answer("n3", 1_500, 9, 0, 0, "p1:1").fault("kill", "n2", "x", 990, 2_200), "available/serves", Holds, ""},
		{"two lookups timed out together", registered().op(1_000, 3_000, lookupFailed).op(1_100, 3_100, lookupFailed).answer("n2", 3_200, 9, 0, 0, "p1:1"), "available/serves", Holds, ""},
		{"a consistent lookup was refused", registered().op(50, 60, Op{Kind: Lookup, Node: "n2", Topic: "t", Outcome: Refused, Consistent: true, Status: 503}).answer("n2", 160, 9, 0, 0, "p1:1"), "available/lookups", Holds, ""},
		{"listed, then omitted", registered().answer("n3", 50, 8, 0, 0, "p1:1").answer("n3", 60, 9, 1_000, 0), "available/never-loses-live-nsqd", Violated, "live nsqd omitted: n3 omitted p1:1"},
		{"stale responses list and then omit a re-registered nsqd", registered().session(Unregister, 1, 50, 51, Done).session(Register, 1, 60, 61, Done).
			answer("n3", 65, 8, 30, 0, "p1:1").answer("n3", 70, 9, 15, 0).answer("n3", 90, 10, 1, 0, "p1:1"), "available/never-loses-live-nsqd", Holds, ""},
		{"not yet listed", registered().answer("n3", 50, 8, 1_000, 0).answer("n3", 60, 9, 1_000, 0, "p1:1"), "available/never-loses-live-nsqd", Holds, ""},

		{"rejected once", registered().rejected(1, 1_000, 1_000), "available/registrations", Holds, ""},
		{"rejected for 4 s", registered().rejected(2, 1_000, 4_000).session(Register, 2, 5_010, 5_020, Done), "available/registrations", Holds, ""},
		{"rejected for 7 s", registered().rejected(2, 1_000, 7_000), "available/registrations", Violated, "registrations rejected: n1 rejected every nsqd in"},
		{"only one nsqd rejected for 7 s", registered().rejected(2, 1_000, 7_000).session(Register, 3, 4_010, 4_020, Done), "available/registrations", Violated, "registrations rejected: n1 rejected p2:1 in"},
		{"rejected for 7 s across a leader change", registered().rejected(2, 1_000, 7_000).sample(1, Sample{Node: "n2", Role: "leader", Term: 2}).sample(4_000, Sample{Node: "n3", Role: "leader", Term: 3}), "available/registrations", Holds, ""},
		{"rejected before and after a gap in attempts", registered().rejected(2, 1_000, 1_000).rejected(3, 7_000, 2_000), "available/registrations", Holds, ""},
		{"rejected by a partitioned member", registered().rejected(2, 1_000, 7_000).fault("isolate", "n1", "x", 900, 9_000), "available/registrations", Holds, ""},
		{"rejected while another member is partitioned", registered().rejected(2, 1_000, 7_000).fault("isolate", "n2", "x", 900, 9_000), "available/registrations", Violated, "during fault 1 (isolate of n2)"},
		{"rejected without a quorum", registered().rejected(2, 1_000, 7_000).fault("kill", "n2,n3", "x", 900, 9_000), "available/registrations", Holds, ""},
		{"rejected during a storm", registered().rejected(2, 1_000, 7_000).fault(storm, "n1,n2,n3", "reconnect-storm", 900, 9_000), "available/registrations", Holds, ""},
		{"rejected after a storm", registered().rejected(2, 1_000, 7_000).fault(storm, "n1,n2,n3", "reconnect-storm", 100, 900), "available/registrations", Violated, "registrations rejected: n1"},

		// nsqd's deadline.
		{"session lost during a partition and detected at the next PING", quietRun().session(Register, 1, 10, 20, Done).fault("deaf", "n1", "leader-deaf", 100, 8_000).session(Lost, 1, 20, 15_000, Unknown), "deadline/sessions", Holds, ""},
		{"session never established", quietRun().session(Connect, 1, 10, 20, Refused), "deadline/sessions", Inconclusive, "nothing to check"},
		{"in time", registered(), "deadline/commands", Holds, ""},
		{"too late", registered().session(Ping, 1, 50, 1_200, Unknown), "deadline/commands", Missed, "late: ping at n1"},
		{"slow dial and fast response", registered().op(50, 1_200, Op{Kind: Connect, Node: "n1", Session: 2, Producer: "p2:1", Dialed: 900 * ms}), "deadline/commands", Holds, ""},
		{"dial exceeds the deadline", registered().op(50, 1_200, Op{Kind: Connect, Node: "n1", Session: 2, Producer: "p2:1", Dialed: 1_150 * ms}), "deadline/commands", Missed, "late: connect at n1"},
		{"fast dial and late response", registered().op(50, 1_200, Op{Kind: Connect, Node: "n1", Session: 2, Producer: "p2:1", Dialed: 60 * ms}), "deadline/commands", Missed, "late: connect at n1"},
		{"too late on a paused member", registered().session(Ping, 1, 50, 1_200, Unknown).fault("pause", "n1", "x", 100, 3_000), "deadline/commands", Holds, ""},
		{"a session was lost", registered().session(Lost, 1, 50, 60, Unknown).fault("kill", "n2", "x", 40, 100), "deadline/sessions", Missed, "lost: session 1 of p1:1 at n1"},
		{"a session was lost with its member", registered().session(Lost, 1, 50, 60, Unknown).fault("kill", "n1", "x", 40, 100), "deadline/sessions", Holds, ""},
		{"a session was lost while its member's clock jumped", registered().session(Lost, 1, 50, 60, Unknown).fault("clock_jump", "n1", "x", 40, 100), "deadline/sessions", Missed, "lost: session 1 of p1:1 at n1"},
		{"a session was lost while its member's packets were delayed", registered().pingUnanswered(1, 50, 860).fault("delay", "n1,n2,n3", "x", 40, 100), "deadline/sessions", Holds, ""},
		{"an idle session was lost while its member's packets were delayed", registered().session(Lost, 1, 50, 860, Unknown).fault("delay", "n1,n2,n3", "x", 40, 100), "deadline/sessions", Missed, "lost: session 1 of p1:1 at n1"},
		{"a session was lost immediately while its member's packets were delayed", registered().pingUnanswered(1, 50, 150).fault("delay", "n1,n2,n3", "x", 40, 100), "deadline/sessions", Missed, "lost: session 1 of p1:1 at n1"},
		{"a session was lost while another member's packets were delayed", registered().session(Lost, 1, 50, 60, Unknown).fault("delay", "n2", "x", 40, 100), "deadline/sessions", Missed, "lost: session 1 of p1:1 at n1"},
		{"a session was lost while its member's packets were reordered", registered().session(Lost, 1, 50, 60, Unknown).fault("reorder", "n1", "x", 40, 100), "deadline/sessions", Missed, "lost: session 1 of p1:1 at n1"},
		{"a session was lost while its member's packets were lost", registered().pingUnanswered(1, 50, 860).fault("loss", "n1", "x", 40, 100), "deadline/sessions", Holds, ""},
		{"a session was lost with a member whose disk was slow", registered().pingUnanswered(1, 50, 860).fault("slow_fsync", "n1", "x", 40, 100), "deadline/sessions", Holds, ""},
		{"a session was lost while a follower's disk was slow", registered().session(Lost, 1, 50, 60, Unknown).fault("slow_fsync", "n2", "x", 40, 100), "deadline/sessions", Missed, "lost: session 1 of p1:1 at n1"},
		{"a session was lost when the leader's disk had become slow", registered().sample(1, Sample{Node: "n2", Role: "leader", Term: 2}).pingUnanswered(1, 50, 860).fault("slow_fsync", "n2", "x", 40, 9_000), "deadline/sessions", Holds, ""},
		{"a session was lost long after the leader's disk became slow", registered().sample(1, Sample{Node: "n2", Role: "leader", Term: 2}).session(Ping, 1, 6_000, 6_010, Done).session(Lost, 1, 6_020, 6_900, Unknown).fault("slow_fsync", "n2", "x", 40, 9_000), "deadline/sessions", Missed, "lost: session 1 of p1:1 at n1"},
		{"a session was lost with a member that cannot write its log", registered().session(Lost, 1, 50, 60, Unknown).fault("disk_full", "n1", "x", 40, 100), "deadline/sessions", Holds, ""},
		{"a session was lost while another member's disk was full", registered().session(Lost, 1, 50, 60, Unknown).fault("disk_full", "n2", "x", 40, 100), "deadline/sessions", Missed, "lost: session 1 of p1:1 at n1"},
		{"a session was lost while the leader's packets were lost", registered().sample(1, Sample{Node: "n2", Role: "leader", Term: 2}).pingUnanswered(1, 50, 860).fault("loss", "n2", "x", 40, 100), "deadline/sessions", Holds, ""},
		{"a session was lost while a follower's packets were lost", registered().sample(1, Sample{Node: "n1", Role: "leader", Term: 2}).session(Lost, 1, 50, 60, Unknown).fault("loss", "n2", "x", 40, 100), "deadline/sessions", Missed, "lost: session 1 of p1:1 at n1"},
		{"a session was lost on a partitioned member", registered().session(Lost, 1, 50, 60, Unknown).fault("isolate", "n1", "x", 40, 100), "deadline/sessions", Holds, ""},
		{"a session was lost on a member partitioned from the leader", registered().sample(1, Sample{Node: "n2", Role: "leader", Term: 2}).session(Lost, 1, 50, 60, Unknown).fault("cut", "n2,n1", "bridge", 40, 100), "deadline/sessions", Holds, ""},
		{"a session was lost on a member partitioned from a follower", registered().sample(1, Sample{Node: "n2", Role: "leader", Term: 2}).session(Lost, 1, 50, 60, Unknown).fault("cut", "n3,n1", "bridge", 40, 100), "deadline/sessions", Missed, "lost: session 1 of p1:1 at n1"},
		{"a session was lost on a leader partitioned from a follower", registered().sample(1, Sample{Node: "n1", Role: "leader", Term: 2}).session(Lost, 1, 50, 60, Unknown).fault("cut", "n1,n2", "bridge", 40, 100), "deadline/sessions", Missed, "lost: session 1 of p1:1 at n1"},
		{"a session was lost without a quorum", registered().session(Lost, 1, 1_050, 1_060, Unknown).fault("kill", "n2", "x", 40, 5_000).fault("kill", "n3", "x", 50, 5_000), "deadline/sessions", Holds, ""},

		// The cluster.
		{"one leader", quietRun().sample(1, Sample{Node: "n1", Role: "leader", Term: 2}).sample(2, Sample{Node: "n2", Role: "leader", Term: 3}), "cluster/one-leader-a-term", Holds, ""},
		{"two leaders", quietRun().sample(1, Sample{Node: "n1", Role: "leader", Term: 2}).sample(2, Sample{Node: "n2", Role: "leader", Term: 2}), "cluster/one-leader-a-term", Violated, "two leaders: n1"},
		{"different hashes", quietRun().sample(1, Sample{Node: "n1", Applied: 7, Committed: 7, Hash: "a", Ready: true}).sample(2, Sample{Node: "n2", Applied: 7, Committed: 7, Hash: "b", Ready: true}), "cluster/equal-hash", Violated, "diverged: n1 and n2 have different registry hashes at index 7"},
		{"different hash on a member that is not ready", quietRun().sample(1, Sample{Node: "n1", Applied: 7, Committed: 7, Hash: "a", Ready: true}).sample(2, Sample{Node: "n2", Applied: 7, Committed: 7, Hash: "b"}), "cluster/equal-hash", Inconclusive, "nothing to check"},
		{"equal hashes", quietRun().sample(1, Sample{Node: "n1", Applied: 7, Committed: 7, Hash: "a", Ready: true}).sample(2, Sample{Node: "n2", Applied: 7, Committed: 7, Hash: "a", Ready: true}), "cluster/equal-hash", Holds, ""},
		{"no common index", quietRun().sample(1, Sample{Node: "n1", Applied: 7, Committed: 8, Hash: "a", Ready: true}).sample(2, Sample{Node: "n2", Applied: 8, Committed: 8, Hash: "b", Ready: true}), "cluster/equal-hash", Inconclusive, ""},
		{"applied, not committed", quietRun().sample(1, Sample{Node: "n1", Applied: 8, Committed: 7}), "cluster/applied-is-committed", Violated, "uncommitted entry applied: n1"},
		{"applied beyond its own commit index", quietRun().sample(1, Sample{Node: "n1", Applied: 8, Committed: 7, Ready: true, Leader: "n2"}).sample(2, Sample{Node: "n2", Applied: 9, Committed: 9}), "cluster/applied-is-committed", Violated, "its commit index was 7"},
		{"log replayed at startup", quietRun().sample(1, Sample{Node: "n1", Applied: 8, Committed: 0}).sample(2, Sample{Node: "n2", Applied: 9, Committed: 9}), "cluster/applied-is-committed", Holds, ""},
		{"term decreases", quietRun().sample(1, Sample{Node: "n1", Term: 8}).sample(2, Sample{Node: "n1", Term: 7}), "cluster/terms-go-on", Violated, "term decreased: n1"},
		{"term decreases after a wipe", quietRun().sample(1, Sample{Node: "n1", Term: 8}).sample(3, Sample{Node: "n1", Term: 0}).fault("wipe", "n1", "x", 2, 5), "cluster/terms-go-on", Holds, ""},

		{"a member has panicked", quietRun().exit("n2", 500, "panic: index 7 after 9\ngoroutine 1"), "cluster/no-process-ends-by-itself", Violated, "unexpected exit: n2 exited at 0.500s with exit status 2; its log ends with: panic: index 7"},
		{"an nsqd exited while a member was killed", quietRun().exit("nsqd1", 500, "one\ntwo").fault("kill", "n1", "x", 100, 900), "cluster/no-process-ends-by-itself", Violated, "during fault 1 (kill of n1); its log ends with: two"},
		{"a member exited while its disk was full", quietRun().exit("n2", 500, "no space left").fault("disk_full", "n2", "x", 100, 900), "cluster/no-process-ends-by-itself", Holds, "1 tolerated exit during a disk fault"},
		{"a member exited while another member's disk was full", quietRun().exit("n2", 500, "no space left").fault("disk_full", "n1", "x", 100, 900), "cluster/no-process-ends-by-itself", Violated, "unexpected exit: n2"},
		{"a member exited after its disk fault ended", quietRun().exit("n2", 950, "").fault("disk_full", "n2", "x", 100, 900), "cluster/no-process-ends-by-itself", Violated, "unexpected exit: n2"},
		{"no process exited", quietRun().header(func(h *Header) { h.Watched = true }), "cluster/no-process-ends-by-itself", Holds, "4 processes"},
		{"exits are not observable", quietRun(), "cluster/no-process-ends-by-itself", NotTested, ""},

		// Messages.
		{"a publish failed", quietRun().op(3, 4, published).op(10, 20, publishFailed), "messages/publishing-goes-on", Missed, "failed: publish at nsqd1"},
		{"a publish failed without a leader", quietRun().op(3, 4, published).op(10, 20, publishFailed).fault("kill", "n1,n2", "x", 5, 100), "messages/publishing-goes-on", Missed, "during fault 1 (kill of n1,n2)"},
		{"a publish failed during the nsqd's fault", quietRun().op(3, 4, published).op(6_010, 6_020, publishFailed).fault("kill", "nsqd1", "x", 6_000, 7_000), "messages/publishing-goes-on", Holds, "1 messages"},
		{"a publish failed in a storm", quietRun().op(3, 4, published).op(6_010, 6_020, publishFailed).fault(storm, "n1,n2,n3", "reconnect-storm", 6_000, 7_000), "messages/publishing-goes-on", Holds, "1 messages"},
		{"a publish failed at the interrupt", quietRun().op(3, 4, published).op(199_000, 199_020, publishFailed).header(func(h *Header) { h.Interrupted = true }), "messages/publishing-goes-on", Inconclusive, "interrupted"},
		{"delivered", quietRun().op(1, 2, channel).op(3, 4, published).op(5, 5, received), "messages/delivered", Holds, ""},
		{"not delivered", quietRun().op(1, 2, channel).op(3, 4, published), "messages/delivered", Violated, "lost: message a-1 of topic m"},
		{"not delivered to the second channel", quietRun().op(1, 2, channel).op(1, 2, Op{Kind: CreateChannel, Node: "nsqd1", Topic: "m", Channel: "d"}).op(3, 4, published).op(5, 5, received), "messages/delivered", Violated, "never reached channel d"},
		{"published before the channel existed", quietRun().op(1, 2, published).op(1, 3, channel).op(4, 5, Op{Kind: Publish, Node: "nsqd1", Topic: "m", Message: "a-2"}).op(6, 6, Op{Kind: Receive, Node: "nsqd1", Topic: "m", Channel: "c", Message: "a-2"}), "messages/delivered", Holds, ""},
		{"no channel at all", quietRun().op(3, 4, published), "messages/delivered", Inconclusive, "had no known channel"},
		{"lost with a killed nsqd", quietRun().op(1, 2, channel).op(3, 4, published).fault("kill", "nsqd1", "nsqd-kill", 10, 20), "messages/delivered", Holds, ""},
		{"lost, and held in memory", quietRun().op(1, 2, channel).op(3, 4, published).fault("kill", "nsqd1", "nsqd-kill", 1_000, 1_020).holds(990, 1), "messages/delivered", Holds, ""},
		{"lost, and not held in memory", quietRun().op(1, 2, channel).op(3, 4, published).fault("kill", "nsqd1", "nsqd-kill", 1_000, 1_020).holds(990, 0), "messages/delivered", Violated, "lost: message a-1"},
		{"lost, and held in memory at the first kill", quietRun().op(1, 2, channel).op(3, 4, published).fault("kill", "nsqd1", "nsqd-kill", 1_000, 1_020).holds(990, 1).fault("kill", "nsqd1", "nsqd-kill", 2_000, 2_020).holds(1_990, 0), "messages/delivered", Holds, ""},
		{"more lost than was held", quietRun().op(1, 2, channel).op(3, 4, published).op(3, 4, Op{Kind: Publish, Node: "nsqd1", Topic: "m", Message: "b-1"}).fault("kill", "nsqd1", "nsqd-kill", 1_000, 1_020).holds(990, 1), "messages/delivered", Violated, "lost: message a-1"},
		{"acknowledged just before the nsqd's last stats", quietRun().op(1, 2, channel).op(900, 901, published).fault("kill", "nsqd1", "nsqd-kill", 1_000, 1_020).holds(990, 0), "messages/delivered", Holds, ""},
		{"acknowledged after the nsqd's last stats", quietRun().op(1, 2, channel).op(995, 996, published).fault("kill", "nsqd1", "nsqd-kill", 1_000, 1_020).holds(990, 0), "messages/delivered", Holds, ""},
		{"still queued", quietRun().op(1, 2, channel).op(3, 4, published).header(func(h *Header) {
			h.Backlog = []Backlog{{Node: "nsqd1", Topic: "m", Channel: channel.Channel, Messages: 1}}
		}), "messages/delivered", Inconclusive, "still queued"},
		{"backlog unknown", quietRun().op(1, 2, channel).op(3, 4, published).header(func(h *Header) { h.Backlog = []Backlog{{Node: "nsqd1", Error: "status 403"}} }), "messages/delivered", Inconclusive, "may still be queued"},
		{"more missing than queued", quietRun().op(1, 2, channel).op(3, 4, published).op(3, 4, Op{Kind: Publish, Node: "nsqd1", Topic: "m", Message: "b-1"}).header(func(h *Header) {
			h.Backlog = []Backlog{{Node: "nsqd1", Topic: "m", Channel: channel.Channel, Messages: 1}}
		}), "messages/delivered", Violated, "lost: message a-1"},
		{"queued on another channel", quietRun().op(1, 2, channel).op(3, 4, published).header(func(h *Header) { h.Backlog = []Backlog{{Node: "nsqd1", Topic: "m", Channel: "other", Messages: 1}} }), "messages/delivered", Violated, "lost: message a-1"},
		{"not delivered when the run was interrupted", quietRun().op(1, 2, channel).op(3, 4, published).header(func(h *Header) { h.Quiet, h.Interrupted = 0, true }), "messages/delivered", Inconclusive, "still outstanding"},
		{"finished, and redelivered after a restart", finishedOnce().op(9_000, 9_000, received), "messages/finished-stay-finished", Violated, "redelivered: message a-1"},
		{"finished, and redelivered by a replica", finishedOnce().op(9_000, 9_000, receivedElsewhere), "messages/finished-stay-finished", Violated, "redelivered: message a-1"},
		{"finished after a failover, and delivered by the replica too", quietRun().op(3, 4, published).fault("cut_off", "nsqd1", "owner-cut-off", 100, 900).op(3_000, 3_000, received).op(3_001, 3_001, finished).fault("stop", "nsqd1", "nsqd-stop", 8_000, 8_100).op(9_000, 9_000, receivedElsewhere), "messages/finished-stay-finished", NotTested, ""},
		{"finished after a failover, and redelivered by the primary", quietRun().op(3, 4, published).fault("cut_off", "nsqd1", "owner-cut-off", 100, 900).op(3_000, 3_000, received).op(3_001, 3_001, finished).fault("stop", "nsqd1", "nsqd-stop", 8_000, 8_100).op(9_000, 9_000, received), "messages/finished-stay-finished", Violated, "redelivered: message a-1"},
		{"finished, and not redelivered", finishedOnce(), "messages/finished-stay-finished", Holds, ""},
		{"finished, and redelivered before the restart", finishedOnce().op(2_000, 2_000, received).op(9_000, 9_000, received), "messages/finished-stay-finished", NotTested, ""},
		{"finished late, and redelivered", quietRun().op(3, 4, published).op(5, 5, received).op(4_000, 4_000, finished).fault("stop", "nsqd1", "nsqd-stop", 8_000, 8_100).op(9_000, 9_000, received), "messages/finished-stay-finished", NotTested, ""},
		{"finished, and redelivered after a kill and a stop", finishedOnce().fault("kill", "nsqd1", "nsqd-kill", 4_000, 4_100).op(9_000, 9_000, received), "messages/finished-stay-finished", NotTested, ""},
		{"finished, not redelivered after a restart, and killed later", finishedOnce().fault("kill", "nsqd1", "nsqd-kill", 20_000, 20_100), "messages/finished-stay-finished", Holds, "1 message finished before a graceful restart"},
		{"lost after the kill", quietRun().op(1, 2, channel).op(30, 40, published).fault("kill", "nsqd1", "nsqd-kill", 10, 20), "messages/delivered", Violated, "lost: message a-1"},
		{"lost after the kill, before recovery", quietRun().op(1, 2, channel).op(3_000, 3_001, published).fault("kill", "nsqd1", "nsqd-kill", 10, 5_000).holds(5, 9), "messages/delivered", Violated, "lost: message a-1"},
		{"lost long before a kill without stats", quietRun().op(1, 2, channel).op(3, 4, published).fault("kill", "nsqd1", "nsqd-kill", 9_000, 9_020), "messages/delivered", Inconclusive, "1 missing delivery may have been in the memory of nsqd1 in fault 1"},
		{"lost in a second kill after a kill without stats", quietRun().op(1, 2, channel).op(3, 4, published).fault("kill", "nsqd1", "nsqd-kill", 9_000, 9_020).fault("kill", "nsqd1", "nsqd-kill", 12_000, 12_020).holds(11_990, 1), "messages/delivered", Holds, ""},
		{"lost with a host despite replication", quietRun().op(1, 2, channel).op(3, 4, published).fault("wipe", "nsqd1", "host-lost", 10, 20).holds(5, 9).header(func(h *Header) { h.Copies = true }), "messages/delivered", Violated, "lost: message a-1"},
		{"published to a wiped nsqd before the channel was recreated", quietRun().op(1, 2, channel).op(3, 4, published).op(5, 5, received).fault("wipe", "nsqd1", "host-lost", 10, 20).op(21, 22, Op{Kind: Publish, Node: "nsqd1", Topic: "m", Message: "a-2"}).
			op(30, 31, Op{Kind: Publish, Node: "nsqd1", Topic: "m", Message: "a-3"}).op(32, 32, Op{Kind: Receive, Node: "nsqd1", Topic: "m", Channel: "c", Message: "a-3"}), "messages/delivered", Holds, ""},
		{"lost with a stopped nsqd", quietRun().op(1, 2, channel).op(3, 4, published).fault("stop", "nsqd1", "nsqd-stop", 10, 20), "messages/delivered", Violated, "lost: message a-1"},
		{"unknown outcome, not delivered", quietRun().op(1, 2, channel).op(3, 4, Op{Kind: Publish, Node: "nsqd1", Topic: "m", Message: "a-2", Outcome: Unknown}).op(3, 4, published).op(5, 5, received), "messages/delivered", Holds, ""},
		{"delivered but never published", quietRun().op(3, 4, published).op(5, 5, Op{Kind: Receive, Node: "nsqd1", Topic: "m", Channel: "c", Message: "b-1"}), "messages/nothing-from-nowhere", Violated, "which no client published"},
		{"delivered on another topic", quietRun().op(3, 4, published).op(5, 5, Op{Kind: Receive, Node: "nsqd1", Topic: "o", Channel: "c", Message: "a-1"}), "messages/nothing-from-nowhere", Violated, "published to m"},
		{"refused, and delivered", quietRun().op(3, 4, Op{Kind: Publish, Node: "nsqd1", Topic: "m", Message: "a-1", Outcome: Refused}).op(5, 5, received), "messages/nothing-from-nowhere", Violated, "was refused"},
		{"delivered before it was published", quietRun().op(3, 4, published).op(1, 1, received), "messages/nothing-from-nowhere", Violated, "before it was published"},
		{"corrupt", quietRun().op(3, 4, published).op(5, 5, Op{Kind: Receive, Node: "nsqd1", Topic: "m", Channel: "c", Message: "a-1", Error: "3 of 100 bytes differ"}), "messages/nothing-from-nowhere", Violated, "corrupt:"},
		{"delivered twice", quietRun().op(3, 4, published).op(5, 5, received).op(6, 6, received), "messages/duplicates", Holds, ""},

		// Operator procedures.
		{"deleted on its nsqd and omitted", quietRun().op(10, 20, created).op(50, 60, deleted).see("n2", false, 3_000, 3_010), "registry/deleted-is-gone", Holds, ""},
		{"deleted on its nsqd but listed", quietRun().op(10, 20, created).op(50, 60, deleted).see("n2", false, 6_000, 6_010, "nsqd:1"), "registry/deleted-is-gone", Violated, "still listed: n2 listed [nsqd:1]"},
		{"deleted on its nsqd and listed by a member that reports stale data", quietRun().op(10, 20, created).op(50, 60, deleted).answer("n2", 3_000, 9, 2_990, 0, "nsqd:1"), "registry/deleted-is-gone", NotTested, ""},
		{"stopped nsqd still listed", quietRun().op(10, 20, created).fault("stop", "nsqd1", "x", 1_000, 7_000).see("n2", false, 6_500, 6_510, "nsqd:1"), "registry/deleted-is-gone", Violated, "although the nsqd was stopped at 1.000s"},
		{"stopped nsqd listed after its restart", quietRun().op(10, 20, created).fault("stop", "nsqd1", "x", 1_000, 6_000).see("n2", false, 4_000, 4_010).see("n2", false, 7_000, 7_010, "nsqd:1"), "registry/deleted-is-gone", Holds, ""},
		{"replaced, and all members vote", quietRun().fault("replace", "n2", "x", 1_000, 2_000).with(func(r *Run) { r.Faults[0].Voters = 3 }), "cluster/wait-means-all-vote", Holds, ""},
		{"replaced, and one member does not vote", quietRun().fault("replace", "n2", "x", 1_000, 2_000).with(func(r *Run) { r.Faults[0].Voters = 2 }), "cluster/wait-means-all-vote", Violated, "too early: after n2"},
		{"no disk space for a snapshot, partial file removed", quietRun().fault("cramped", "n2", "x", 1_000, 9_000), "cluster/unfinished-goes", Holds, ""},
		{"no disk space for a snapshot, partial file kept", quietRun().fault("cramped", "n2", "x", 1_000, 9_000).with(func(r *Run) { r.Faults[0].Unfinished = 77 }), "cluster/unfinished-goes", Violated, "disk space not released: n2 still had 77 bytes"},
		{"registration lost by a restore", registered().fault("restore", "n1,n2,n3", "x", 1_000, 9_000).see("n3", true, 100_000, 100_010), "registry/no-stale-consistent-read", Holds, ""},
		{"registration made after a restore is lost", registered().fault("restore", "n1,n2,n3", "x", 1_000, 9_000).session(Register, 2, 10_000, 10_010, Done).see("n3", true, 100_000, 100_010), "registry/no-lost-registration", Violated, "lost: p2:1 of topic t"},
		{"index reused after a restore", quietRun().fault("restore", "n1,n2,n3", "x", 1_000, 9_000).sample(500, Sample{Node: "n1", Applied: 7, Hash: "a", Ready: true}).sample(9_500, Sample{Node: "n2", Applied: 7, Hash: "b", Ready: true}).sample(9_600, Sample{Node: "n1", Applied: 7, Hash: "b", Ready: true}), "cluster/equal-hash", Holds, "1 pairs"},
		{"different hashes after a restore", quietRun().fault("restore", "n1,n2,n3", "x", 1_000, 9_000).sample(9_500, Sample{Node: "n2", Applied: 7, Hash: "b", Ready: true}).sample(9_600, Sample{Node: "n1", Applied: 7, Hash: "a", Ready: true}), "cluster/equal-hash", Violated, "diverged: n2 and n1"},
		{"removal failed and the member's nsqd is lost", quietRun().session(Register, 1, 10, 20, Done).session(Lost, 1, 100, 100, Unknown).fault("remove", "n1", "x", 90, 9_000).with(func(r *Run) { r.Faults[0].Verified = false }).see("n2", true, 500, 510),
			"registry/no-lost-registration", Inconclusive, "1 registration that ended before any lookup"},
		{"removed member does not serve", quietRun().fault("remove", "n2", "x", 1_000, 9_000).op(7_000, 7_010, lookupFailed), "cluster/removed-knows", Holds, ""},
		{"removed member serves during a leader change", quietRun().fault("remove", "n2", "x", 1_000, 12_000).sample(4_000, Sample{Node: "n1", Role: "leader", Term: 5}).see("n2", false, 7_000, 7_010).op(9_500, 9_510, lookupFailed), "cluster/removed-knows", Holds, ""},
		{"removed member still serves", quietRun().fault("remove", "n2", "x", 1_000, 10_000).see("n2", false, 9_100, 9_110), "cluster/removed-knows", Violated, "still serving: n2"},

		// The history itself, and the bounds of drills.
		{"concurrent calls of one client", quietRun().op(1, 5, Op{Kind: Ping, Client: 3}).op(2, 3, Op{Kind: Ping, Client: 3}), "record/complete", Violated, "two calls at a time"},
		{"a fault without effect", quietRun().fault("kill", "n1", "x", 1, 2).with(func(r *Run) { r.Faults[0].Verified = false }), "faults/effective", Inconclusive, "had no observable effect"},
		{"no recovery", quietRun().fault("kill", "n1", "x", 1, 2).with(func(r *Run) { r.Faults[0].Healed = 0 }), "faults/healed", Violated, "no recovery: fault 1"},
		{"run stopped because the cluster did not recover", quietRun().fault("kill", "n1", "x", 1, 2).header(func(h *Header) { h.Ended = "enough" }).with(func(r *Run) { r.Faults[0].Healed, r.Faults[0].Note = 0, NotWell+"1m0s after its end" }), "faults/healed", Violated, "no recovery: fault 1"},
		{"run stopped before recovery was checked", quietRun().fault("kill", "n1", "x", 1, 2).header(func(h *Header) { h.Ended = "no clients" }).with(func(r *Run) { r.Faults[0].Healed = 0 }), "faults/healed", Inconclusive, "recovery was not checked"},
		{"a drill did not complete", quietRun().fault("kill", "n1", "x", 1, 2).header(func(h *Header) { h.Failed = []string{"y: no leader"} }), "faults/made", Inconclusive, "a drill did not complete: y: no leader"},
		{"the only drill did not complete", quietRun().header(func(h *Header) { h.Failed = []string{"y: no leader"} }), "faults/made", Inconclusive, "1 drill did not complete"},
		{"all drills completed", quietRun().fault("kill", "n1", "x", 1, 2), "faults/made", Holds, ""},
		{"fault never undone", quietRun().fault("kill", "n1", "x", 1, 0), "faults/healed", Inconclusive, "fault 1, kill of n1, was never undone"},
		{"undone at an interrupt", quietRun().fault("kill", "n1", "x", 1, 2).header(func(h *Header) { h.Interrupted = true }).with(func(r *Run) { r.Faults[0].Healed = 0 }), "faults/healed", Inconclusive, "when the run was interrupted"},
		{"a lookup fails on a member that exited with a full disk", registered().op(1_500, 1_510, lookupFailed).answer("n3", 1_600, 9, 0, 0, "p1:1").fault("disk_full", lookupFailed.Node, "disk-full", 1_000, 3_000).with(func(r *Run) { r.Faults[0].Ended = lookupFailed.Node }), "available/lookups", Holds, ""},
		{"a lookup fails on a member with a full disk", registered().op(1_500, 1_510, lookupFailed).fault("disk_full", lookupFailed.Node, "disk-full", 1_000, 3_000), "available/lookups", Missed, "failed:"},
		{"writes stop when the next drill begins", writesStop(1_100).fault("stop", "n1", "leader-stop", 100, 500).fault("kill", "n2", "leader-kill", 1_000, 3_000), "drill/leader-stop/writes", Holds, ""},
		{"writes stop for 0.9 s", writesStop(900).fault("kill", "n1", "leader-kill", 1_000, 3_000), "drill/leader-kill/writes", Holds, ""},
		{"writes stop for 1.1 s", writesStop(1_100).fault("kill", "n1", "leader-kill", 1_000, 3_000), "drill/leader-kill/writes", Missed, "no write was acknowledged for 1.1"},
		{"no writes", quietRun().fault("kill", "n1", "leader-kill", 1_000, 3_000), "drill/leader-kill/writes", Inconclusive, "attempted only 0 writes"},
		{"writes resume 0.4 s after the fault", writesStop(2_400).fault("pause", "n1,n2,n3", "pause-all", 1_000, 3_000), "drill/pause-all/recovery", Holds, ""},
		{"writes resume 0.6 s after the fault", writesStop(2_600).fault("pause", "n1,n2,n3", "pause-all", 1_000, 3_000), "drill/pause-all/recovery", Missed, "writes resumed only 0.6"},
		{"a slow end command delays the recovery", writesStop(3_400).fault("pause", "n1,n2,n3", "pause-all", 1_000, 3_000).with(func(r *Run) { r.Faults[0].EndCommand = time.Second }), "drill/pause-all/recovery", Holds, ""},
		{"writes resume 0.6 s after a slow end command", writesStop(3_600).fault("pause", "n1,n2,n3", "pause-all", 1_000, 3_000).with(func(r *Run) { r.Faults[0].EndCommand = time.Second }), "drill/pause-all/recovery", Missed, "writes resumed only 1.6"},
		{"an end command that waits hides no slow recovery", writesStop(5_600).fault("pause", "n1,n2,n3", "pause-all", 1_000, 3_000).with(func(r *Run) { r.Faults[0].EndCommand = 4 * time.Second }), "drill/pause-all/recovery", Missed, "writes resumed only 3.6"},
		{"recovery cannot be measured without writes", quietRun().fault("pause", "n1,n2,n3", "pause-all", 1_000, 3_000), "drill/pause-all/recovery", Inconclusive, "attempted only 0 writes"},
		{"recovery cannot be measured without an outage", writesStop(0).fault("pause", "n1,n2,n3", "pause-all", 1_000, 3_000), "drill/pause-all/recovery", Inconclusive, "writes did not stop long enough"},
		{"no member reported a leader", writesStop(100).sample(900, Sample{Node: "n1", Role: "leader", Term: 1}).fault("kill", "n1", "leader-kill", 1_000, 3_000), "drill/leader-kill/leaders", Inconclusive, "no member reported its leader during the fault"},
		{"one drill of three faults, recovery in time", writesStop(2_900).fault("isolate", "n1", "no-quorum", 1_000, 3_000).fault("isolate", "n2", "no-quorum", 1_010, 3_010).fault("isolate", "n3", "no-quorum", 1_020, 3_020),
			"drill/no-quorum/recovery", Holds, "ran 1 time"},
		{"one drill of three faults, late recovery", writesStop(3_100).fault("isolate", "n1", "no-quorum", 1_000, 3_000).fault("isolate", "n2", "no-quorum", 1_010, 3_010).fault("isolate", "n3", "no-quorum", 1_020, 3_020),
			"drill/no-quorum/recovery", Missed, "and 2 more: writes resumed only 1.09"},
		{"storm registers in time", registered().fault(storm, "n1,n2,n3", "reconnect-storm", 1_000, 9_000), "drill/reconnect-storm/registered", Holds, ""},
		{"storm registers too slowly", registered().fault(storm, "n1,n2,n3", "reconnect-storm", 1_000, 12_000), "drill/reconnect-storm/registered", Missed, "registering all nsqds took 11.000s"},
		{"a session was lost in a storm", registered().session(Lost, 1, 50, 60, Unknown).fault(storm, "n1,n2,n3", "reconnect-storm", 40, 100), "deadline/sessions", Missed, "lost: session 1"},
		{"one new leader", writesStop(100).sample(900, Sample{Node: "n1", Role: "leader", Term: 1}).sample(1_400, Sample{Node: "n2", Role: "leader", Term: 2}).fault("kill", "n1", "leader-kill", 1_000, 3_000), "drill/leader-kill/leaders", Holds, ""},
		{"unnecessary leader change", writesStop(100).sample(1_400, Sample{Node: "n2", Role: "leader", Term: 2}).fault("kill", "n3", "follower-kill", 1_000, 3_000), "drill/follower-kill/leaders", Missed, "1 new leader"},
		{"a lookup fails on a survivor", registered().op(1_500, 1_510, lookupFailed).answer("n2", 1_600, 9, 0, 0, "p1:1").fault("kill", "n1", "leader-kill", 1_000, 3_000), "drill/leader-kill/lookups", Missed, "1 of 2 lookups"},
	})
	failed, inconclusive := make(map[string]bool), make(map[string]bool)
	for i := range tests {
		tt := &tests[i]
		t.Run(tt.name, func(t *testing.T) {
			all := claims(tt.run.done())
			c, ok := all[tt.id]
			if !ok {
				t.Fatalf("no claim %s", tt.id)
			}
			text := strings.Join(append(c.Violations, c.Evidence), "\n")
			if c.Status != tt.want || !strings.Contains(text, tt.wantText) {
				t.Errorf("%s: %s, want %s with %q:\n%s", tt.id, c.Status, tt.want, tt.wantText, text)
			}
			if c.Status == Violated || c.Status == Missed {
				failed[genericID(c.ID)] = true
			}
			// "Busy machines" in docs/operations/fault-injection.md: a saturated machine explains a recovery that timed out.
			timedOut := tt.id == "faults/healed" && strings.Contains(text, ": unhealthy 1m0s")
			if c.Status == Violated && !timedOut && claims(starvedThroughout(tt.run.done()))[tt.id].Status != Violated {
				t.Errorf("a busy machine excuses the violation of %s", tt.id)
			}
			checkSaturatedLiveDrill(t, tt.run.done(), c)
			if c.Status == Inconclusive {
				inconclusive[c.ID] = true
			}
		})
	}
	// Every invariant must fail in some history. Duplicates are only counted. An incomplete drill
	// or a fault without effect can only make the run inconclusive.
	for id := range claims(quietRun().fault("kill", "n1", "leader-kill", 1, 2).done()) {
		switch {
		case id == "messages/duplicates":
		case id == "faults/effective" || id == "faults/made":
			if !inconclusive[id] {
				t.Errorf("no history makes %s inconclusive", id)
			}
		case !failed[genericID(id)]:
			t.Errorf("no history makes %s fail", id)
		}
	}
}

// fails adds a failed default lookup on node every 10 ms.
func (s *script) fails(node string, from, to int) *script {
	for at := from; at <= to; at += 10 {
		s.op(at, at+1, Op{Kind: Lookup, Node: node, Topic: "t", Outcome: Unknown, Error: "connection refused"})
	}
	return s
}

// closedDuringOutage returns a run whose session disconnects just before a write outage from 0.06 s
// to 5 s.
func closedDuringOutage() *script {
	return quietRun().session(Register, 1, 10, 20, Done).session(Disconnect, 1, 50, 51, Unknown).session(Register, 2, 60, 5_000, Done)
}

// leaderDies returns a run whose session on n1 disconnects just after the leader n3 is killed.
func leaderDies() *script {
	return quietRun().sample(1, Sample{Node: "n3", Role: "leader", Term: 2}).session(Register, 1, 10, 20, Done).session(Disconnect, 1, 50, 51, Unknown).fault("kill", "n3", "leader-kill", 40, 9_000)
}

// exit adds an unexpected process exit.
func (s *script) exit(node string, at int, log string) *script {
	return s.header(func(h *Header) {
		h.Watched = true
		h.Exits = append(h.Exits, Exit{At: time.Duration(at) * ms, Node: node, How: "exit status 2", LogEnd: log})
	})
}

// agesOf adds one lookup per second on node for 12 s. Each reports a data age of stale ms.
func (s *script) agesOf(node string, stale int64) *script {
	for at := 1_000; at <= 12_000; at += 1_000 {
		s.answer(node, at, 9, stale, stale, "p1:1")
	}
	return s
}

// rejected adds one refused connection per second for lasts ms.
func (s *script) rejected(id int64, from, lasts int) *script {
	for at := from; at < from+lasts; at += 1_000 {
		s.op(at, at+10, Op{Kind: Connect, Node: "n1", Session: id, Producer: fmt.Sprintf("p%d:1", id), Outcome: Refused, Error: "connection refused"})
	}
	return s
}

// genericID replaces the drill's name in an invariant's ID with "*".
func genericID(id string) string {
	if rest, ok := strings.CutPrefix(id, "drill/"); ok {
		_, what, _ := strings.Cut(rest, "/")
		return "drill/*/" + what
	}
	return id
}

// holds records how many messages nsqd1 reported in memory before the last fault.
func (s *script) holds(at, messages int) *script {
	f := &s.Faults[len(s.Faults)-1]
	f.Held = append(f.Held, Held{At: time.Duration(at) * ms, Node: "nsqd1", Topic: "m", Channel: "c", Messages: messages})
	return s
}

// finishedOnce returns a run in which a message is finished immediately, and its nsqd restarts much
// later.
func finishedOnce() *script {
	message := Op{Kind: Publish, Node: "nsqd1", Topic: "m", Message: "a-1"}
	s := quietRun().op(3, 4, message)
	message.Channel, message.Kind = "c", Receive
	s.op(5, 5, message)
	message.Kind = Finish
	return s.op(6, 6, message).fault("stop", "nsqd1", "nsqd-stop", 8_000, 8_100)
}

func (s *script) with(change func(*Run)) *script {
	change(&s.Run)
	return s
}

// writesStop returns a run with a write on n3 every 10 ms. Starting at 1 s, writes are refused for
// gap ms.
func writesStop(gap int) *script {
	s := quietRun()
	for at := 0; at < 10_000; at += 10 {
		out := Done
		if at >= 1_000 && at < 1_000+gap {
			out = Refused
		}
		s.op(at, at+1, Op{Kind: CreateTopic, Node: "n3", Topic: "t", Outcome: out})
	}
	return s
}

// Invariants of features that upstream NSQ lacks are not tested. The others are checked.
func TestUpstreamIsCheckedOnlyForItsFeatures(t *testing.T) {
	run := registered().answer("n1", 50, 0, -1, -1, "p1:1").
		session(Lost, 1, 90, 100, Unknown).fault("kill", "n1", "leader-kill", 95, 1_000).
		answer("n1", 2_000, 0, -1, -1).header(func(h *Header) { h.Against, h.Grace = "stock", 0 }).done()
	all := claims(run)
	for id, want := range map[string]Status{
		"registry/no-lost-registration": NotTested, "linear/topic": NotTested, "reads/monotonic": NotTested,
		"cluster/equal-hash": NotTested, "drill/leader-kill/writes": NotTested,
		"available/lookups": Holds, "available/never-loses-live-nsqd": NotTested, "deadline/commands": Holds,
	} {
		if c := all[id]; c.Status != want {
			t.Errorf("%s: %+v, want %s", id, c, want)
		}
	}
	// Omitted nsqds are still counted.
	if c := all["available/never-loses-live-nsqd"]; !strings.HasPrefix(c.Observed, "1 of 2 lookups") || len(c.Violations) > 0 {
		t.Errorf("result %+v, want \"1 of 2 lookups\" observed and no violations", c)
	}
}

func TestFaultDown(t *testing.T) {
	f := Fault{Kind: "kill", Target: "n1,n10", Begin: 5, Healed: 9}
	for _, tt := range []struct {
		kind, node string
		at         time.Duration
		want       bool
	}{
		{"kill", "n1", 5, true}, {"kill", "n10", 9, true}, {"kill", "n1", 4, false}, {"kill", "n1", 10, false},
		{"kill", "n", 6, false}, {"kill", "n2", 6, false}, {"isolate", "n1", 6, false}, {"unreach", "n1", 6, true},
	} {
		f.Kind = tt.kind
		if got := f.Down(tt.node, tt.at); got != tt.want {
			t.Errorf("%s of %s: Down(%s, %d) = %v, want %v", tt.kind, f.Target, tt.node, tt.at, got, tt.want)
		}
	}
	if f := (Fault{Kind: "wipe", Target: "n1", Begin: 5}); !f.Down("n1", 1<<40) {
		t.Error("Down = false for a fault that was never healed, want true")
	}
}

// Losses that an invariant permits are still counted, for the report's summary.
func TestStatedLossesAreCounted(t *testing.T) {
	run := quietRun().op(1, 2, Op{Kind: CreateChannel, Node: "nsqd1", Topic: "m", Channel: "c"}).
		op(3, 4, Op{Kind: Publish, Node: "nsqd1", Topic: "m", Message: "a-1"}).
		fault("kill", "nsqd1", "nsqd-kill", 1_000, 1_020).holds(990, 1)
	if c := claims(run.done())["messages/delivered"]; c.Status != Holds || c.Stated != 1 {
		t.Errorf("%s with %d stated, want %s with 1", c.Status, c.Stated, Holds)
	}
}

func TestLeadersThatOnlyFollowersReportAreCounted(t *testing.T) {
	s := quietRun().fault("throttle", "n1,n2,n3", "throttled-members", 1_000, 21_000)
	for term := range 5 {
		s.sample(2_000*term, Sample{Node: "n1", Role: "follower", Leader: "n2", Term: uint64(term + 1)})
	}
	s.sample(9_000, Sample{Node: "n2", Role: "leader", Leader: "n2", Term: 5})
	got := Figures(s.done())[0].LeaderChanges
	if got != 4 {
		t.Errorf("%d leader changes, want 4", got)
	}
}

func TestDelayed503OfAMemberThatHasSinceCaughtUpIsNoRefusal(t *testing.T) {
	s := quietRun().answer("n2", 1_900, 7, 0, 0).op(1_000, 2_000, Op{Kind: Lookup, Node: "n2", Topic: "u", Outcome: Refused, Status: 503})
	got := claims(s.done())["available/no-refusals"]
	if got.Status != Holds {
		t.Errorf("got %+v, want it to hold", got)
	}
}
