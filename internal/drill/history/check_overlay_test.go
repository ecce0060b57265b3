package history

// pending adds a command of session 1 that n1 answers with PENDING.
func (s *script) pending(kind Kind, at int) *script {
	s.session(kind, 1, at, at+10, Unknown)
	s.Ops[len(s.Ops)-1].Pending = true
	return s
}

// marked sets X-Nsq-Uncommitted on the last lookup.
func (s *script) marked(channels ...string) *script {
	a := s.Ops[len(s.Ops)-1].Answer
	a.Uncommitted, a.Channels = true, channels
	return s
}

// stale adds a default lookup at n1, at index 7 and of unknown age.
func (s *script) stale(at int, producers ...string) *script {
	return s.answer("n1", at, 7, -1, -1, producers...)
}

func overlayHistories() []smallHistory {
	// n1 is partitioned from 1 s to 9 s, so its PENDING commands are due at 11 s.
	partitioned := func() *script { return quietRun().fault("isolate", "n1", "leader-isolated", 1_000, 9_000) }
	added := func() *script { return partitioned().pending(Register, 2_000) }
	removed := func() *script { return partitioned().session(Register, 1, 10, 20, Done).pending(Unregister, 2_000) }
	atBoth := func() *script {
		return partitioned().session(Register, 1, 10, 20, Done).op(5, 8, Op{Kind: Register, Node: "n2", Topic: "t", Session: 2, Producer: "p1:1"}).answer("n1", 500, 7, 0, 0, "p1:1")
	}
	absent := Op{Kind: Lookup, Node: "n2", Topic: "t", Consistent: true, Answer: &Answer{}}
	channel := func(kind Kind) Op {
		return Op{Kind: kind, Node: "n1", Topic: "t", Channel: "c", Session: 1, Producer: "p1:1", Outcome: Unknown, Pending: true}
	}
	unanswered := func() *script { return quietRun().session(Register, 1, 10, 20, Done).pingUnanswered(1, 1_000, 2_000) }
	transient := func() *script {
		s := partitioned()
		for id := range int64(40) {
			s.session(Register, id+1, 2_000, 2_010, Unknown).Ops[2*id].Pending = true
			s.session(Disconnect, id+1, 3_000, 3_001, Unknown)
		}
		return s
	}
	afterDeletion := func() *script { return added().op(900, 910, Op{Kind: DeleteTopic, Node: "n2", Topic: "t"}) }
	slowAndLost := func(deleted bool) *script {
		s := quietRun().fault("delay", "n1,n2,n3", "x", 1_000, 9_000).session(Register, 1, 10, 20, Done).pending(Register, 2_000)
		if deleted {
			s.op(2_100, 2_400, Op{Kind: DeleteTopic, Node: "n2", Topic: "t"})
		}
		return s.session(Lost, 1, 3_000, 4_000, Unknown)
	}
	slowDiskAndLost := func(member string) *script {
		return quietRun().sample(1, Sample{Node: "n2", Role: "leader", Term: 2}).fault("slow_fsync", member, "x", 1_000, 9_000).
			session(Register, 1, 10, 20, Done).pending(Register, 6_000).op(6_100, 6_400, Op{Kind: DeleteTopic, Node: "n2", Topic: "t"}).
			session(Lost, 1, 7_000, 8_000, Unknown)
	}
	closed := func(s *script) *script { return s.session(Disconnect, 1, 12_000, 12_001, Unknown) }
	deleted := func(at int, outcome Outcome) *script {
		return added().op(at, at+10, Op{Kind: DeleteTopic, Node: "n2", Topic: "t", Outcome: outcome})
	}
	returnsInUpgradeFrom := func(version string) *script {
		return deleted(3_000, Done).see("n2", true, 12_000, 12_010).fault("upgrade", "n3", "rolling-upgrade", 13_000, 13_500).
			header(func(h *Header) { h.Versions = map[string]string{"n1": version, "n2": version, "n3": version} })
	}
	channelDeleted := func(listed ...string) *script {
		return partitioned().op(2_000, 2_010, channel(Register)).op(3_000, 3_010, Op{Kind: DeleteChannel, Node: "n2", Topic: "t", Channel: "c"}).
			op(12_000, 12_010, Op{Kind: Lookup, Node: "n2", Topic: "t", Consistent: true, Answer: &Answer{Known: true, Channels: listed}})
	}
	return []smallHistory{
		{"pending topic stays deleted", deleted(3_000, Done).op(12_000, 12_010, absent), "overlay/stays-deleted", Holds, ""},
		{"pending topic returns", deleted(3_000, Done).see("n2", true, 12_000, 12_010), "overlay/stays-deleted", Violated, "deletion undone"},
		{"pending topic returns in an upgrade", returnsInUpgradeFrom("1.3.0+raft.0.12.0"), "overlay/stays-deleted", Violated, "deletion undone"},
		{"pending topic returns in an upgrade from 0.5.0", returnsInUpgradeFrom("1.3.0+raft.0.5.0"), "overlay/stays-deleted", NotTested, ""},
		{"pending topic returns in an upgrade from an unknown version", returnsInUpgradeFrom(""), "overlay/stays-deleted", NotTested, ""},
		{"pending topic outlasts a concurrent deletion", deleted(2_005, Done).see("n2", true, 12_000, 12_010), "overlay/stays-deleted", NotTested, ""},
		{"pending topic outlasts an unanswered deletion", deleted(3_000, Unknown).see("n2", true, 12_000, 12_010), "overlay/stays-deleted", NotTested, ""},
		{"deleted topic is registered again", deleted(3_000, Done).pending(Register, 4_000).see("n2", true, 12_000, 12_010), "overlay/stays-deleted", NotTested, ""},
		{"pending channel stays deleted", channelDeleted(), "overlay/stays-deleted", Holds, ""},
		{"pending channel returns", channelDeleted("c"), "overlay/stays-deleted", Violated, "deletion undone"},
		{"an applied deletion excuses no lost registration", afterDeletion().answer("n1", 950, 7, 10, 0).op(14_100, 14_110, absent), "overlay/committed", Violated, "not reflected"},
		{"a deletion within the data age excuses it", afterDeletion().answer("n1", 950, 7, 100, 0).op(14_100, 14_110, absent), "overlay/committed", NotTested, ""},
		{"pending registration discarded after a deletion", afterDeletion().op(14_100, 14_110, absent), "overlay/committed", NotTested, ""},
		{"not discarded if a later one got OK", afterDeletion().op(14_100, 14_110, absent).op(10_000, 10_010, Op{Kind: Register, Node: "n1", Topic: "u", Session: 1, Producer: "p1:1"}), "overlay/committed", Missed, "late commit"},
		{"session of a discarded registration within the grace", closed(afterDeletion()).see("n2", true, 40_000, 40_010, "p1:1").see("n2", true, 70_000, 70_010), "registry/no-phantom", Holds, ""},
		{"session of a discarded registration after the grace", closed(afterDeletion()).see("n2", true, 70_000, 70_010, "p1:1"), "registry/no-phantom", Violated, ""},
		{"session lost after a delayed registration met a deletion", slowAndLost(true), "deadline/sessions", Holds, ""},
		{"session lost after a slow leader's registration met a deletion", slowDiskAndLost("n2"), "deadline/sessions", Holds, ""},
		{"session lost after a deletion, with a slow follower", slowDiskAndLost("n3"), "deadline/sessions", Missed, "lost: session 1"},
		{"session lost after a delayed registration without a deletion", slowAndLost(false), "deadline/sessions", Missed, "lost: session 1"},
		{"closed session without a deletion", closed(added()).see("n2", true, 40_000, 40_010, "p1:1"), "registry/no-phantom", Violated, ""},
		{"transient nsqds leave their topic", transient().op(8_000, 8_010, absent).see("n2", true, 20_000, 20_010), "linear/topic", Holds, ""},
		{"the topic of transient nsqds disappears", transient().see("n2", true, 9_500, 9_510).op(20_000, 20_010, absent), "linear/topic", Violated, ""},
		{"unanswered session within the grace", unanswered().see("n2", true, 40_000, 40_010, "p1:1").see("n2", true, 50_000, 50_010), "registry/no-phantom", Holds, ""},
		{"unanswered session after the grace", unanswered().see("n2", true, 53_000, 53_010, "p1:1"), "registry/no-phantom", Violated, ""},
		{"pending channel cancels out", partitioned().op(2_000, 2_010, channel(Register)).op(3_000, 3_010, channel(Unregister)).see("n2", true, 20_000, 20_010, "p1:1"), "linear/topic", Holds, ""},
		{"pending channel is dropped", partitioned().op(2_000, 2_010, channel(Register)).see("n2", true, 20_000, 20_010, "p1:1"), "linear/topic", Violated, ""},

		{"no overlay", registered(), "overlay/visible", NotTested, "no member answered"},
		{"pending and listed", added().stale(2_100, "p1:1").marked(), "overlay/visible", Holds, ""},
		{"pending and not listed", added().stale(2_100), "overlay/visible", Violated, "not reflected"},
		{"pending and not listed by another member", added().see("n2", false, 2_100, 2_110), "overlay/visible", NotTested, ""},
		{"pending and lost with its member", added().fault("kill", "n1", "leader-kill", 2_050, 2_060).stale(2_100), "overlay/visible", NotTested, ""},
		{"pending removal and not listed", removed().stale(2_100).marked(), "overlay/visible", Holds, ""},
		{"pending removal and listed", removed().stale(2_100, "p1:1"), "overlay/visible", Violated, "unregister"},
		{"pending removal reversed", removed().pending(Register, 2_050).stale(2_100, "p1:1"), "overlay/visible", Holds, ""},

		{"listed while the quorum returns", added().stale(2_100, "p1:1").stale(9_100, "p1:1"), "overlay/keeps-connected", Holds, ""},
		{"omitted while the quorum returns", added().stale(2_100, "p1:1").stale(9_100), "overlay/keeps-connected", Violated, "omitted"},
		{"committed nsqd omitted by the overlay", atBoth().stale(3_000).marked(), "overlay/keeps-connected", Violated, "omitted"},
		{"marked answer omits a connected nsqd", atBoth().stale(3_000).marked(), "available/never-loses-live-nsqd", Violated, ""},
		{"marked answer omits an nsqd that left the member", atBoth().session(Disconnect, 1, 2_000, 2_001, Unknown).stale(3_000).marked(), "available/never-loses-live-nsqd", Holds, ""},
		{"unmarked answer omits an nsqd that left the member", atBoth().session(Disconnect, 1, 2_000, 2_001, Unknown).stale(3_000), "available/never-loses-live-nsqd", Violated, ""},

		{"genuine overlay", added().stale(2_100, "p1:1").marked(), "overlay/nothing-invented", Holds, ""},
		{"invented nsqd", added().stale(2_100, "p1:1", "p2:1").marked(), "overlay/nothing-invented", Violated, "p2:1"},
		{"invented channel", added().stale(2_100, "p1:1").marked("c"), "overlay/nothing-invented", Violated, "no client has created"},
		{"invented topic", added().stale(1_500).marked(), "overlay/nothing-invented", Violated, "no client has created"},

		{"pending committed in time", added().op(10_900, 10_910, absent).see("n2", true, 11_100, 11_110, "p1:1"), "overlay/committed", Holds, ""},
		{"pending never committed", added().op(14_100, 14_110, absent), "overlay/committed", Violated, "not reflected"},
		{"pending removal never committed", removed().see("n2", true, 14_100, 14_110, "p1:1"), "overlay/committed", Violated, "unregister"},
		{"pending lost with its member", added().fault("kill", "n1", "soup", 3_000, 4_000).session(Lost, 1, 2_010, 3_001, Unknown).op(11_100, 11_110, absent), "overlay/committed", NotTested, ""},
		{"overlay never empties", added().stale(20_000, "p1:1").marked(), "overlay/committed", Violated, "never emptied"},

		{"consistent and unmarked", added().op(3_000, 3_010, absent), "overlay/consistent-unmarked", Holds, ""},
		{"consistent and marked", added().see("n1", true, 3_000, 3_010, "p1:1").marked(), "overlay/consistent-unmarked", Violated, "marked"},

		{"pending commits late", added().op(8_000, 8_010, absent).see("n2", true, 9_100, 9_110, "p1:1"), "linear/topic", Holds, ""},
		{"pending leaks into a consistent read", added().see("n1", true, 3_000, 3_010, "p1:1").op(8_000, 8_010, absent), "linear/topic", Violated, ""},
		{"pending commands cancel out", added().pending(Unregister, 3_000).op(20_000, 20_010, absent), "linear/topic", Holds, ""},
		{"marked answer differs at an index", added().stale(1_500).stale(1_600).stale(2_100, "p1:1").marked(), "reads/equal-index", Holds, ""},
		{"unmarked answer differs at an index", added().stale(1_500).stale(2_100, "p1:1"), "reads/equal-index", Violated, ""},
	}
}
