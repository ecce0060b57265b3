package history

func customHistories() []smallHistory {
	on := func(target string) *script { return quietRun().fault(custom, target, "custom", 1_000, 9_000) }
	lostMessage := func(target string, keptRunning ...string) *script {
		s := on(target).op(1, 2, Op{Kind: CreateChannel, Node: "nsqd1", Topic: "m", Channel: "c"})
		s.Faults[0].KeptRunning = keptRunning
		return s.op(5_000, 5_001, Op{Kind: Publish, Node: "nsqd1", Topic: "m", Message: "a-1"})
	}
	stillListed := func(target string) *script {
		return on(target).session(Register, 1, 10, 20, Done).session(Disconnect, 1, 2_000, 2_001, Unknown).
			see("n2", true, 40_000, 40_010, "p1:1").see("n2", true, 400_000, 400_010)
	}
	exited := func(target string) *script {
		return on(target).header(func(h *Header) { h.Watched, h.Exits = true, []Exit{{At: 2_000 * ms, Node: "n1"}} })
	}
	return []smallHistory{
		{"custom fault loses a registration", on("n1").session(Register, 1, 10, 20, Done).see("n2", true, 100_000, 100_010), "registry/no-lost-registration", Violated, ""},
		{"custom fault delays the end of a target's session", stillListed("n1"), "registry/no-phantom", Holds, ""},
		{"custom fault delays the end of another session", stillListed("n3"), "registry/no-phantom", Missed, ""},
		{"custom fault restarts an nsqd", lostMessage("nsqd1"), "messages/delivered", Holds, ""},
		{"custom fault loses a message without a restart", lostMessage("nsqd1", "nsqd1"), "messages/delivered", Violated, ""},
		{"custom fault of a member loses a message", lostMessage("n1"), "messages/delivered", Violated, ""},
		{"custom fault kills its target", exited("n1"), "cluster/no-process-ends-by-itself", Holds, ""},
		{"custom fault kills another member", exited("n2"), "cluster/no-process-ends-by-itself", Violated, ""},
		{"custom fault fails a lookup", on("n1").op(2_000, 2_001, Op{Kind: Lookup, Node: "n2", Outcome: Refused}), "available/lookups", NotTested, "measured: 1 failure,"},
		{"custom fault has no effect", on("n1").see("n1", false, 500, 501).see("n1", false, 2_000, 2_004), "faults/effective", NotTested, "no effect was observed"},
		{"custom fault slows its target", on("n1").see("n1", false, 500, 501).see("n1", false, 2_000, 2_050), "faults/effective", Holds, ""},
		{"busy machine fails a request during a custom fault", on("n1").contended(2_000, 4_000, 90, 90).op(2_000, 4_000, Op{Kind: Lookup, Node: "n1", Outcome: Unknown}), "faults/effective", NotTested, "no effect"},
		{"custom fault ends its target", exited("n1"), "faults/effective", Holds, ""},
		{"custom fault partitions its target", on("n1").sample(2_000, Sample{Node: "n1"}), "faults/effective", Holds, ""},
	}
}
