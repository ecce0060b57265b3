package history

func delayedHistories() []smallHistory {
	const id = "registry/no-late-deletion"
	deletion := func(channel string, outcome Outcome, status int) Op {
		op := Op{Kind: DeleteTopic, Node: "n1", Topic: "t", Channel: channel, Outcome: outcome, Status: status}
		if channel != "" {
			op.Kind = DeleteChannel
		}
		return op
	}
	// recreated has a deletion of unknown outcome that ends at 4 s, and a creation of t/c.
	recreated := func(channel string, status, at int) *script {
		return quietRun().op(1_000, 4_000, deletion(channel, Unknown, status)).
			op(at, at+10, Op{Kind: CreateChannel, Node: "n2", Topic: "t", Channel: "c"})
	}
	sees := func(s *script, known bool, channels ...string) *script {
		return s.op(9_000, 9_010, Op{Kind: Lookup, Node: "n2", Topic: "t", Consistent: true, Answer: &Answer{Known: known, Channels: channels}})
	}
	return []smallHistory{
		{"recreated topic stays", sees(recreated("", 504, 5_000), true, "c"), id, Holds, ""},
		{"recreated channel stays", sees(recreated("c", 504, 5_000), true, "c"), id, Holds, ""},
		{"recreated topic vanishes", sees(recreated("", 504, 5_000), false), id, Violated, "creation undone"},
		{"recreated channel vanishes", sees(recreated("c", 504, 5_000), true), id, Violated, "creation undone"},
		{"topic vanishes after a repeated deletion", sees(recreated("", 504, 5_000).op(4_500, 4_510, deletion("", Done, 200)), false), id, Violated, "creation undone"},
		{"topic vanishes after a refused deletion", sees(recreated("", 504, 5_000).op(6_000, 6_010, deletion("", Refused, 503)), false), id, Violated, "creation undone"},
		{"recreated topic is deleted again", sees(recreated("", 504, 5_000).op(6_000, 6_010, deletion("", Done, 200)), false), id, NotTested, ""},
		{"creation during the deletion", sees(recreated("", 504, 3_000), false), id, NotTested, ""},
		{"creation of another channel", sees(recreated("d", 504, 5_000), true, "c"), id, NotTested, ""},
		{"deletion without a response", sees(recreated("", 0, 5_000), false), id, NotTested, ""},
		{"topic vanishes in an upgrade", sees(recreated("", 504, 5_000), false).fault("upgrade", "n3", "rolling-upgrade", 13_000, 13_500), id, NotTested, ""},
	}
}
