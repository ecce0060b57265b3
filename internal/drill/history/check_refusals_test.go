package history

import (
	"fmt"
	"time"
)

// repeat adds op n times, step ms apart, starting at from. Each call lasts took ms.
func (s *script) repeat(n, from, step, took int, op Op) *script {
	for i := range n {
		s.op(from+i*step, from+i*step+took, op)
	}
	return s
}

// closes adds n sessions on n1, one second apart. Each is lost after a PING has waited took ms.
func (s *script) closes(n, took int) *script {
	for id := 1; id <= n; id++ {
		at := 10_000 + id*1_000
		s.session(Register, int64(id), at, at+10, Done).pingUnanswered(int64(id), at+20, at+20+took)
	}
	return s
}

// refusalHistories separate explicit refusals from the behaviour of a correct but slow daemon.
func refusalHistories() []smallHistory {
	const id = "available/no-refusals"
	publish := func(out Outcome, status int, text string) Op {
		return Op{Kind: Publish, Node: "nsqd1", Topic: "m", Message: "a-9", Outcome: out, Status: status, Error: text}
	}
	lookup := func(out Outcome, status int, text string) Op {
		return Op{Kind: Lookup, Node: "n2", Topic: "t", Outcome: out, Status: status, Error: text}
	}
	command := func(kind Kind, out Outcome, text string) Op {
		return Op{Kind: kind, Node: "n1", Topic: "t", Session: 2, Producer: "p2:1", Outcome: out, Error: text, Pending: text == "PENDING"}
	}
	write := func(status int) Op {
		return Op{Kind: CreateTopic, Node: "n2", Topic: "t", Outcome: Refused, Status: status}
	}
	pubFailed, pubEOF := publish(Unknown, 0, "E_PUB_FAILED PUB failed"), publish(Unknown, 0, "EOF")
	notReplicated := "the message is queued, but it was not replicated (--copies-required)"
	notReady, timeout := lookup(Refused, 503, "NOT_READY"), lookup(Unknown, 0, "context deadline exceeded")
	noQuorum := lookup(Refused, 503, "NO_QUORUM")
	noQuorum.Consistent = true
	identifyFailed := command(Connect, Refused, "refused: E_BAD_BODY")
	identifyFailed.Dialed = 51 * ms
	current := func(stale int64) *script { return registered().answer("n2", 5_000, 9, stale, 0, "p1:1") }
	interrupted := func(h *Header) { h.Interrupted = true }
	all := []smallHistory{
		{"PUB error", registered().op(50, 60, pubFailed), id, Violated, "refused: publish at nsqd1"},
		{"late PUB error", registered().op(50, 1_500, pubFailed), id, Violated, "E_PUB_FAILED"},
		{"PUB error during a member's fault", registered().op(50, 60, pubFailed).fault("kill", "n2", "follower-kill", 40, 100), id, Violated, "during fault 1"},
		{"PUB error during the nsqd's fault", registered().op(50, 60, pubFailed).fault("stop", "nsqd1", "x", 45, 100), id, Holds, ""},
		{"PUB error in a storm", registered().op(50, 60, pubFailed).fault(storm, "n1,n2,n3", "reconnect-storm", 45, 100), id, Holds, ""},
		{"PUB error at an interrupt", registered().op(199_000, 199_010, pubFailed).header(interrupted), id, Holds, ""},
		{"503 for /pub", registered().op(50, 60, publish(Unknown, 503, "WRITE_FAILED")), id, Violated, "WRITE_FAILED"},
		{"slow replica, TCP", registered().op(50, 60, publish(Unknown, 0, "E_PUB_FAILED PUB failed "+notReplicated)), id, Holds, ""},
		{"slow replica, HTTP", registered().op(50, 60, publish(Unknown, 503, "WRITE_FAILED: "+notReplicated)), id, Holds, ""},
		{"publish timeouts", registered().repeat(5, 50, 2_000, 2_000, publish(Unknown, 0, "i/o timeout")), id, Holds, ""},
		{"dial timeouts", registered().repeat(5, 50, 1_000, 1_000, publish(Refused, 0, "i/o timeout")), id, Holds, ""},
		{"three closed connections", registered().repeat(3, 50, 100, 1, pubEOF), id, Violated, "EOF"},
		{"two closed connections", registered().repeat(2, 50, 100, 1, pubEOF), id, Holds, ""},
		{"rare closed connections", registered().repeat(5, 50, 6_000, 1, pubEOF), id, Holds, ""},
		{"one closed connection with a batch", registered().repeat(5, 50, 0, 1, pubEOF), id, Holds, ""},
		{"calls cancelled by nsqdrill", registered().repeat(3, 50, 100, 1, pubEOF).header(interrupted), id, Holds, ""},

		{"500 for a lookup", registered().op(50, 60, lookup(Unknown, 500, "INTERNAL_ERROR")), id, Violated, "refused: lookup at n2"},
		{"503 from a current member", current(20).op(5_040, 5_041, notReady), id, Violated, "NOT_READY"},
		{"503 from a lagging member", current(1_990).op(5_040, 5_041, notReady), id, Holds, ""},
		{"503 from a member of unknown age", current(-1).op(5_040, 5_041, notReady), id, Holds, ""},
		{"503 after a long pause", current(20).op(5_040, 7_500, notReady), id, Holds, ""},
		{"503 from a restarted member", current(20).op(5_500, 5_501, notReady).fault("kill", "n2", "x", 5_010, 6_000), id, Holds, ""},
		{"503 just after a quick restart", current(20).op(5_500, 5_501, notReady).fault("kill", "n2", "x", 5_010, 5_400), id, Holds, ""},
		{"503 for a consistent lookup", current(20).op(5_040, 5_041, noQuorum), id, Violated, "NO_QUORUM"},
		{"503 after a consistent lookup's timeout", current(20).op(5_040, 5_840, noQuorum), id, Holds, ""},
		{"503 for a consistent lookup on a partitioned member", current(20).op(5_040, 5_041, noQuorum).fault("isolate", "n2", "x", 5_010, 9_000), id, Holds, ""},
		{"503 for a write", current(20).op(5_040, 5_041, write(503)), id, Violated, "refused: create_topic at n2"},
		{"503 for a write while a follower is down", current(20).op(5_040, 5_041, write(503)).fault("kill", "n3", "x", 1_000, 9_000), id, Violated, "during fault 1"},
		{"504 for a write", current(20).op(5_040, 5_041, write(504)), id, Violated, "refused: create_topic at n2"},
		{"500 for a write", registered().op(5_040, 6_500, write(500)), id, Violated, "refused: create_topic at n2"},
		{"504 after a write's timeout", current(20).op(5_040, 5_840, write(504)), id, Holds, ""},
		{"503 for a write during an election", current(20).op(5_040, 5_041, write(503)).sample(5_500, Sample{Node: "n3", Role: "leader", Term: 2}), id, Holds, ""},
		{"503 for a write during a write outage", current(20).op(5_040, 5_041, write(503)).session(Register, 2, 5_030, 9_000, Done), id, Holds, ""},
		{"503 for a write without a quorum", current(20).op(5_040, 5_041, write(503)).fault("kill", "n1,n3", "x", 5_010, 9_000), id, Holds, ""},
		{"503 for a write on a lagging member", current(1_990).op(5_040, 5_041, write(503)), id, Holds, ""},
		{"lookup connections refused", registered().fails("n2", 1_000, 1_020), id, Violated, "connection refused"},
		{"lookup timeouts", registered().repeat(50, 1_000, 40, 2_000, timeout), id, Holds, ""},

		{"REGISTER error", registered().op(50, 60, command(Register, Refused, "E_INVALID")), id, Violated, "refused: register at n1"},
		{"IDENTIFY error", registered().op(50, 60, identifyFailed), id, Violated, "refused: connect at n1"},
		{"PENDING", registered().repeat(5, 50, 100, 1, command(Register, Unknown, "PENDING")), id, Holds, ""},
		{"sessions closed", quietRun().closes(3, 5), id, Violated, "refused: lost at n1"},
		{"sessions closed after a commit timeout", quietRun().closes(5, 800), id, Holds, ""},
		{"sessions closed during an election", quietRun().closes(3, 5).sample(12_000, Sample{Node: "n2", Role: "leader", Term: 2}), id, Holds, ""},
		{"sessions closed by a partitioned member", registered().closes(3, 5).fault("isolate", "n1", "x", 10_000, 20_000), id, Holds, ""},

		{"outage of timeouts", registered().repeat(50, 1_000, 40, 2_000, timeout), "available/serves", Missed, "outage: all lookups at n2"},
		{"outage of a lagging member", current(1_990).repeat(50, 5_040, 40, 1, notReady), "available/serves", Missed, "outage: all lookups at n2"},
		{"outage after an outage of timeouts", registered().repeat(50, 1_000, 40, 2_000, timeout).answer("n2", 6_000, 9, 0, 0, "p1:1").fails("n2", 7_000, 8_100), "available/serves", Violated, "from 7.000s on"},
	}
	for _, op := range []Op{command(Register, Unknown, "i/o timeout"), command(Connect, Refused, "i/o timeout"), command(Register, Unknown, "PENDING")} {
		took := int(time.Second/ms) + 6
		all = append(all, smallHistory{fmt.Sprintf("%s: %s for 5.03 s", op.Kind, op.Error), registered().repeat(5, 1_000, took, took, op), "available/registrations", Missed, "to 6.030s"})
	}
	return all
}
