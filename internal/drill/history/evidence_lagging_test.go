package history

// laggingHistories separate a lagging member's 503 for an unknown topic from other failed lookups.
func laggingHistories() []smallHistory {
	const id = "available/lookups"
	failure := func(topic string, status int, text string) Op {
		return Op{Kind: Lookup, Node: "n2", Topic: topic, Outcome: Refused, Status: status, Error: text}
	}
	unknown, known := failure("new", 503, `{"message":"NOT_READY"}`), failure("t", 503, `{"message":"NOT_READY"}`)
	aged := func(stale int64) *script { return quietRun().answer("n2", 5_000, 9, stale, 0) }
	leaderless := aged(3_000)
	leaderless.Ops[0].Answer.KnownLeader = false
	return []smallHistory{
		{"lagging member, unknown topic", aged(3_000).op(5_040, 5_041, unknown), id, Holds, "503 for an unknown topic 1 time"},
		{"lagging member, deleted topic", aged(3_000).op(900, 910, Op{Kind: DeleteTopic, Node: "n1", Topic: "t"}).op(5_040, 5_041, known), id, Holds, ""},
		{"lagging member, known topic", aged(3_000).op(5_040, 5_041, known), id, Missed, "NOT_READY"},
		{"lagging member, other error", aged(3_000).op(5_040, 5_041, failure("new", 503, "NO_QUORUM")), id, Missed, "NO_QUORUM"},
		{"lagging member that stops serving", aged(3_000).repeat(100, 5_040, 40, 1, unknown), "available/serves", Missed, "outage: all lookups at n2"},
		{"slightly stale member, unknown topic", aged(1_500).op(5_040, 5_041, unknown), id, Missed, "NOT_READY"},
		{"member without a leader, unknown topic", leaderless.op(5_040, 5_041, unknown), id, Missed, "NOT_READY"},
	}
}
