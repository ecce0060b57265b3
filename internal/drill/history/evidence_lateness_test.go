package history

import (
	"context"
	"strings"
	"testing"
	"time"
)

// lateChanges are histories in which a change misses its deadline and then happens. id is the
// invariant with that deadline.
func lateChanges() []smallHistory {
	tombstone := Op{Kind: Tombstone, Node: "n1", Topic: "t", Producer: "p1:1", Status: 200}
	absent := Op{Kind: Lookup, Node: "n2", Topic: "t", Consistent: true, Answer: &Answer{}}
	partitioned := func() *script { return quietRun().fault("isolate", "n1", "x", 1_000, 9_000) }
	channel := Op{Kind: Register, Node: "n1", Topic: "t", Channel: "c", Session: 1, Producer: "p1:1", Outcome: Unknown, Pending: true}
	withChannel := Op{Kind: Lookup, Node: "n2", Topic: "t", Consistent: true, Answer: &Answer{Known: true, Producers: []string{"p1:1"}, Channels: []string{"c"}}}
	return []smallHistory{
		{"late removal", closed().see("n3", false, 8_000, 8_010, "p1:1").see("n2", true, 9_000, 9_010, "p1:1").see("n2", true, 9_500, 9_510), "registry/no-phantom", Missed, "late removal: n2 listed p1:1"},
		{"late tombstone expiry", registered().op(50, 60, tombstone).see("n2", false, 54_000, 54_010).see("n2", true, 55_000, 55_010), "registry/tombstone-ends", Missed, "hidden for too long"},
		{"late REGISTER", partitioned().pending(Register, 2_000).see("n3", false, 17_000, 17_010).op(18_000, 18_010, absent).see("n2", true, 19_000, 19_010, "p1:1").see("n2", true, 100_000, 100_010, "p1:1"), "overlay/committed", Missed, "late commit"},
		{"late UNREGISTER", partitioned().session(Register, 1, 10, 20, Done).pending(Unregister, 2_000).see("n3", false, 17_000, 17_010, "p1:1").see("n2", true, 18_000, 18_010, "p1:1").see("n2", true, 19_000, 19_010), "overlay/committed", Missed, "late commit"},
		{"late channel", partitioned().session(Register, 1, 10, 20, Done).op(2_000, 2_010, channel).see("n2", true, 18_000, 18_010, "p1:1").op(19_000, 19_010, withChannel), "linear/topic", Missed, "late commit"},
		{"late topic deletion", deletedOnNSQD().see("n2", false, 9_000, 9_010, "nsqd:1").see("n2", false, 9_500, 9_510), "registry/deleted-is-gone", Missed, "still listed"},
		{"late stop of a removed member", quietRun().fault("remove", "n2", "x", 1_000, 20_000).see("n2", false, 12_000, 12_010).fails("n2", 13_000, 13_000), "cluster/removed-knows", Missed, "still serving"},
	}
}

// closed returns a run whose only session is due to be removed by 2.051 s.
func closed() *script {
	return quietRun().session(Register, 1, 10, 20, Done).session(Disconnect, 1, 50, 51, Unknown)
}

// deletedOnNSQD returns a run in which an nsqd deletes its topic, which is due to be visible by 2.06 s.
func deletedOnNSQD() *script {
	return quietRun().op(10, 20, Op{Kind: CreateTopic, Node: "nsqd1", Topic: "t"}).op(50, 60, Op{Kind: DeleteTopic, Node: "nsqd1", Topic: "t"})
}

// lostChanges are histories in which a change never happens or is reverted.
func lostChanges() []smallHistory {
	tombstoned := func() *script {
		return quietRun().session(Register, 1, 10, 20, Done).op(50, 60, Op{Kind: Tombstone, Node: "n1", Topic: "t", Producer: "p1:1"})
	}
	absent := Op{Kind: Lookup, Node: "n2", Topic: "t", Consistent: true, Answer: &Answer{}}
	pending := func() *script { return quietRun().fault("isolate", "n1", "x", 1_000, 9_000).pending(Register, 2_000) }
	pingedElsewhere := func() *script {
		return pending().op(5_000, 5_010, Op{Kind: Ping, Node: "n2", Session: 2, Producer: "p1:1"})
	}
	quiet := int(quietRun().done().Header.Quiet.Milliseconds())
	closedLast := quietRun().session(Register, 1, 10, 20, Done).session(Disconnect, 1, quiet-3_000, quiet-2_999, Unknown)
	pendingLast := quietRun().pending(Register, quiet-3_000)
	manyLate := closed()
	for at := 3_000; at < 4_000; at += 20 {
		manyLate.see("n2", true, at, at+10, "p1:1")
	}
	return []smallHistory{
		{"never removed", closed().see("n2", true, 5_100, 5_110, "p1:1"), "registry/no-phantom", Violated, "phantom: n2 listed p1:1"},
		{"not removed during a write outage", closed().session(Register, 2, 2_500, 8_000, Done).see("n2", true, 8_100, 8_110, "p1:1"), "registry/no-phantom", Missed, "late removal"},
		{"not removed during slow final lookups", closedLast.see("n2", true, quiet+9_000, quiet+9_010, "p1:1"), "registry/no-phantom", Missed, "late removal"},
		{"not committed during slow final lookups", pendingLast.op(quiet+9_000, quiet+9_010, absent), "linear/topic", Missed, "late commit"},
		{"removed, and listed again", manyLate.see("n2", true, 4_000, 4_010).see("n3", true, 4_100, 4_110, "p1:1").see("n2", true, 4_200, 4_210), "registry/no-phantom", Violated, "phantom: n3 listed p1:1"},
		{"listed after an acknowledged UNREGISTER, then removed", quietRun().session(Register, 1, 10, 20, Done).session(Unregister, 1, 50, 60, Done).see("n2", true, 70, 80, "p1:1").see("n2", true, 90, 100), "registry/no-phantom", Violated, "phantom:"},
		{"tombstone never expires on one member", tombstoned().see("n1", true, 47_000, 47_010, "p1:1").see("n2", true, 50_000, 50_010), "registry/tombstone-ends", Violated, "n2 omitted"},
		{"tombstone expires later on one member", tombstoned().see("n1", true, 47_000, 47_010, "p1:1").see("n2", true, 50_000, 50_010).see("n2", true, 51_000, 51_010, "p1:1"), "registry/tombstone-ends", Missed, "n2 omitted"},
		{"removed, and listed by a default lookup", closed().see("n2", true, 3_000, 3_010).see("n3", false, 3_100, 3_110, "p1:1"), "reads/honest-age", Violated, "n3 listed p1:1"},
		{"tombstone expired, but not for default lookups", tombstoned().see("n2", true, 47_000, 47_010, "p1:1").see("n2", false, 47_100, 47_110), "reads/honest-age", Violated, "omitted p1:1"},
		{"tombstone returns", tombstoned().see("n2", true, 47_000, 47_010, "p1:1").see("n2", true, 47_100, 47_110), "registry/tombstone-ends", Violated, "n2 omitted"},
		{"overlay emptied without a commit", pending().stale(9_500).op(11_100, 11_110, absent), "overlay/committed", Violated, "not reflected"},
		{"commit reverted", pending().see("n2", true, 11_100, 11_110, "p1:1").op(11_200, 11_210, absent), "overlay/committed", Violated, "not reflected"},
		{"late commit, then lost", pending().op(11_100, 11_110, absent).see("n2", true, 12_000, 12_010, "p1:1").see("n2", true, 100_000, 100_010), "registry/no-lost-registration", Violated, "lost: p1:1"},
		{"overlay not yet empty", pending().stale(11_500, "p1:1").marked(), "overlay/committed", Missed, "never emptied"},
		{"unacknowledged, and applied by a follower first", pending().see("n2", true, 9_500, 9_510, "p1:1").answer("n3", 9_600, 5, 60, 0), "reads/honest-age", Inconclusive, ""},
		{"overlay awaits the nsqd's next command", pingedElsewhere().stale(20_000, "p1:1").marked(), "overlay/committed", NotTested, ""},
		{"overlay outlasts the nsqd's next command", pingedElsewhere().stale(30_000, "p1:1").marked(), "overlay/committed", Violated, "never emptied"},
		{"deleted topic reappears", deletedOnNSQD().see("n2", false, 3_000, 3_010).see("n2", false, 3_100, 3_110, "nsqd:1").see("n2", false, 3_200, 3_210), "registry/deleted-is-gone", Violated, "still listed"},
	}
}

// A missed deadline must not surface as a violation of any other invariant either.
func TestLatenessViolatesNothing(t *testing.T) {
	for _, tt := range lateChanges() {
		t.Run(tt.name, func(t *testing.T) {
			for id, c := range claims(tt.run.done()) {
				if c.Status == Violated && id != "reads/monotonic" { // the scripts do not model indexes
					t.Errorf("%s is violated: %q", id, c.Violations)
				}
			}
		})
	}
}

func TestCheckStopsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer time.AfterFunc(50*time.Millisecond, cancel).Stop()
	c := claimOf(t, CheckContext(ctx, expensiveHistory(), Limits{Time: time.Hour, Total: time.Hour, Memory: 2 << 30}), "linear/topic")
	if c.Status != Inconclusive || !strings.Contains(c.Evidence, "interrupted") {
		t.Errorf("%s: %s, want it inconclusive because of the interrupt", c.Status, c.Evidence)
	}
}
