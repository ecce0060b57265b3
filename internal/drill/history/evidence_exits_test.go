package history

// mistakenExitHistories separate a session that a member may have ended early from a stale read.
func mistakenExitHistories() []smallHistory {
	const id, omitted = "registry/no-stale-consistent-read", "omitted p1:1"
	// connected opens session 7 on n3 first, so that it replaces no other session of p1:1.
	connected := func() *script {
		return quietRun().op(1, 2, Op{Kind: Connect, Node: "n3", Session: 7, Producer: "p1:1"})
	}
	// failed registers p1:1 on n1, and injects a fault from 20 s to 30 s.
	failed := func(kind, target string) *script {
		s := connected().session(Register, 1, 10, 20, Done).see("n2", true, 30, 40, "p1:1").fault(kind, target, "x", 20_000, 30_000)
		if kind == "kill" && target == "n1" {
			s.session(Lost, 1, 20, 21_000, Unknown)
		}
		return s
	}
	killed := func() *script { return failed("kill", "n1") }
	ping := Op{Kind: Ping, Node: "n3", Session: 7, Producer: "p1:1", Outcome: Unknown}
	connect, pending, answered, otherNSQD, own := ping, ping, ping, ping, ping
	connect.Kind, connect.Session = Connect, 9
	pending.Pending = true
	answered.Outcome = Done
	own.Node, own.Session = "n1", 1
	otherNSQD.Producer, otherNSQD.Session = "p2:1", 9
	slow := func(s *script, at int, call Op) *script { return s.op(at, at+1_000, call) }
	omits := func(s *script, at int) *script { return s.see("n2", true, at, at+10) }
	opensAt := func(at int, kind string) *script {
		return connected().fault(kind, "n1", "x", 20_000, 30_000).session(Register, 1, at, at+10, Done)
	}

	return []smallHistory{
		{"omitted after a kill and a timeout", omits(slow(killed(), 35_000, ping), 37_000), id, Holds, ""},
		{"omitted after a timeout of IDENTIFY shortly before a kill", omits(slow(killed(), 12_000, connect), 25_000), id, Holds, ""},
		{"omitted after a timeout shortly before a kill", omits(slow(killed(), 12_000, ping), 25_000), id, Holds, ""},
		{"omitted after a timeout during a partition", omits(slow(failed("isolate", "n1"), 24_000, ping), 26_000), id, Holds, ""},

		{"omitted before the timeout", omits(slow(killed(), 35_000, ping), 35_500), id, Violated, omitted},
		{"omitted between a timeout and a kill", omits(slow(killed(), 12_000, ping), 15_000), id, Violated, omitted},
		{"omitted after a timeout long before a kill", omits(slow(killed(), 2_000, ping), 25_000), id, Violated, omitted},
		{"omitted after a timeout after a partition", omits(slow(failed("isolate", "n1"), 35_000, ping), 37_000), id, Violated, omitted},
		{"omitted after a slow PENDING", omits(slow(killed(), 35_000, pending), 37_000), id, Violated, omitted},
		{"omitted after a slow OK", omits(slow(killed(), 35_000, answered), 37_000), id, Violated, omitted},
		{"omitted after a call failed at once", omits(killed().op(35_000, 35_010, ping), 37_000), id, Violated, omitted},
		{"omitted after a timeout of another nsqd", omits(slow(killed(), 35_000, otherNSQD), 37_000), id, Violated, omitted},
		{"omitted after a timeout while another member is down", omits(slow(failed("kill", "n3"), 24_000, ping), 26_000), id, Violated, omitted},
		{"omitted after a timeout while its member is only slow", omits(slow(failed("delay", "n1"), 24_000, ping), 26_000), id, Violated, omitted},
		{"omitted after a timeout of the killed session", omits(slow(killed(), 20_000, own), 25_000), id, Violated, omitted},
		{"session on the restarted member omitted after a timeout", omits(slow(opensAt(31_000, "kill"), 35_000, ping), 37_000), id, Violated, omitted},
		{"session opened after a partition omitted after a timeout", omits(slow(opensAt(31_000, "isolate"), 24_000, ping), 37_000), id, Violated, omitted},
		{"omitted after a timeout despite a session on a surviving member",
			omits(slow(killed().op(50, 60, Op{Kind: Register, Node: "n2", Topic: "t", Session: 8, Producer: "p1:1"}), 35_000, ping), 37_000), id, Violated, omitted},
	}
}

// pausedAnswerHistories separate a session that a paused member keeps for the grace period from a phantom.
func pausedAnswerHistories() []smallHistory {
	const id, overdue = "registry/no-phantom", "after its removal deadline"
	// The registration returns at the given time. The nsqd leaves during the fault, and is listed until listedAt.
	run := func(answered int, kind, target string, listedAt int) *script {
		return quietRun().session(Register, 1, answered-10, answered, Done).fault(kind, target, "x", 20_000, 25_000).
			session(Disconnect, 1, 22_000, 22_001, Unknown).see("n3", true, listedAt, listedAt+10, "p1:1")
	}
	omitted := func(s *script) *script { return s.see("n3", true, 90_000, 90_010) }
	return []smallHistory{
		{"listed after an answer just before a pause", omitted(run(19_990, "pause", "n1", 40_000)), id, Holds, ""},
		{"listed after an answer that arrived in a pause", omitted(run(20_050, "pause", "n1", 40_000)), id, Holds, ""},
		{"listed beyond the grace period after such an answer", run(19_990, "pause", "n1", 80_000), id, Violated, overdue},
		{"listed after an answer long before a pause", run(19_000, "pause", "n1", 40_000), id, Violated, overdue},
		{"listed after an answer late in a pause", run(21_000, "pause", "n1", 40_000), id, Violated, overdue},
		{"listed after an answer just before another member's pause", run(19_990, "pause", "n2", 40_000), id, Violated, overdue},
		{"listed after an answer just before a delay", run(19_990, "delay", "n1", 40_000), id, Violated, overdue},
	}
}
