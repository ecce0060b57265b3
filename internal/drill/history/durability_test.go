package history

import (
	"slices"
	"testing"
)

var (
	inMemory      = Durability{Known: true}
	written       = Durability{Known: true, Written: true}
	syncedOnly    = Durability{Known: true, Written: true, Synced: true}
	replicaWanted = Durability{Known: true, Written: true, Synced: true, Replicated: true}
	unsyncedCopy  = Durability{Known: true, Written: true, Replicated: true, ReplicaRequired: true}
	production    = Durability{Known: true, Written: true, Synced: true, Replicated: true, ReplicaRequired: true}
)

// lostInFault returns a run in which nsqd1 has the guarantee d, reports held, and loses one message in a
// fault of the given kind.
func lostInFault(d Durability, kind, targets string, held Held) *script {
	s := quietRun().op(1, 2, Op{Kind: CreateChannel, Node: "nsqd1", Topic: "m", Channel: "c"}).
		op(3, 4, Op{Kind: Publish, Node: "nsqd1", Topic: "m", Message: "a-1"}).
		fault(kind, targets, "host-drill", 5_000, 6_000)
	held.At, held.Node, held.Topic, held.Channel = 4_990*ms, "nsqd1", "m", "c"
	s.Faults[0].Held = []Held{held}
	return s.header(func(h *Header) {
		h.NSQDs = []string{"nsqd1", "nsqd2"}
		h.Durability = map[string]Durability{"nsqd1": d, "nsqd2": d}
	})
}

func TestLossIsJudgedByTheGuaranteeOfItsNSQD(t *testing.T) {
	const violation = ""
	memory, disk := Held{Messages: 1, Queued: 1}, Held{OnDisk: 1, Queued: 1}
	copied := Held{OnDisk: 1, Queued: 1, InSync: true}
	tests := []struct {
		name          string
		d             Durability
		kind, targets string
		held          Held
		lostData      bool
		from          string
	}{
		{"memory mode, killed", inMemory, "kill", "nsqd1", memory, false, LostMemory},
		{"memory mode, killed with the message on disk", inMemory, "kill", "nsqd1", disk, false, violation},
		{"memory mode, wiped with the message in memory", inMemory, custom, "nsqd1", memory, true, LostMemory},
		{"memory mode, wiped with the message on disk", inMemory, custom, "nsqd1", disk, true, lostDisk},
		{"unknown, killed", Durability{}, "kill", "nsqd1", memory, false, LostMemory},
		{"unknown, killed with the message on disk", Durability{}, "kill", "nsqd1", disk, false, lostUnsynced},
		{"unknown, killed without the message", Durability{}, "kill", "nsqd1", Held{}, false, violation},
		{"unknown, custom fault with the message on disk", Durability{}, custom, "nsqd1", disk, false, lostUnsynced},
		{"written, killed", written, "kill", "nsqd1", memory, false, violation},
		{"written, custom fault", written, custom, "nsqd1", disk, false, lostUnsynced},
		{"synced, killed", syncedOnly, "kill", "nsqd1", disk, false, violation},
		{"synced, custom fault that keeps the disk", syncedOnly, custom, "nsqd1", disk, false, violation},
		{"synced, wiped", syncedOnly, custom, "nsqd1", disk, true, lostDisk},
		{"synced, wiped with the message in flight", syncedOnly, "wipe", "nsqd1", memory, false, lostDisk},
		{"synced, wiped without the message", syncedOnly, custom, "nsqd1", Held{}, true, violation},
		{"optional replica in sync, wiped", replicaWanted, custom, "nsqd1", copied, true, violation},
		{"optional replica missing, wiped", replicaWanted, custom, "nsqd1", disk, true, lostDisk},
		{"unsynced replica, primary wiped", unsyncedCopy, custom, "nsqd1", copied, true, violation},
		{"unsynced replica, both hosts hit", unsyncedCopy, custom, "nsqd1,nsqd2", copied, false, lostUnsynced},
		{"production, killed", production, "kill", "nsqd1", copied, false, violation},
		{"production, wiped with its replica", production, custom, "nsqd1,nsqd2", copied, true, violation},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := lostInFault(tt.d, tt.kind, tt.targets, tt.held)
			if tt.lostData {
				s.Faults[0].LostData = s.Faults[0].Targets()
			}
			status, losses := Holds, []Loss{{From: tt.from, Deliveries: 1}}
			if tt.from == violation {
				status, losses = Violated, nil
			}
			if c := claims(s.done())["messages/delivered"]; c.Status != status || !slices.Equal(c.Losses, losses) || c.Stated != len(losses) {
				t.Errorf("got %+v, want %s with the losses %v", c, status, losses)
			}
		})
	}
}

func TestMessageThatWaitsForAFailoverIsNotLost(t *testing.T) {
	run := lostInFault(production, custom, "nsqd1", Held{OnDisk: 1}).header(func(h *Header) {
		h.Backlog = []Backlog{{Node: "nsqd2", Error: "messages of nsqd1 wait for a failover"}}
	})
	if c := claims(run.done())["messages/delivered"]; c.Status != Inconclusive {
		t.Errorf("got %+v, want %s", c, Inconclusive)
	}
}

func TestKillWithoutABacklogIsNamed(t *testing.T) {
	older := lostInFault(inMemory, "kill", "nsqd1", Held{Messages: 1}).header(func(h *Header) { h.Durability = nil })
	for name, tt := range map[string]struct {
		run   *script
		named bool
	}{
		"queued messages":          {lostInFault(inMemory, "kill", "nsqd1", Held{Messages: 1, Queued: 1}), false},
		"only a message in flight": {lostInFault(inMemory, "kill", "nsqd1", Held{Messages: 1}), true},
		"one of two hosts":         {lostInFault(inMemory, custom, "nsqd1,nsqd2", Held{Messages: 1, Queued: 1}), true},
		"custom fault of a member": {lostInFault(inMemory, custom, "n1", Held{}), true},
		"killed member":            {lostInFault(inMemory, "kill", "n1", Held{}), false},
		"older history":            {older, false},
	} {
		got := claims(tt.run.done())["messages/delivered"].NoBacklog
		if slices.Equal(got, []string{"host-drill"}) != tt.named {
			t.Errorf("%s: the drills without a backlog are %v", name, got)
		}
	}
}

func TestPublishMayFailDuringAFaultOfAPossibleReplica(t *testing.T) {
	for d, want := range map[Durability]Status{production: Holds, syncedOnly: Missed} {
		run := lostInFault(d, "kill", "nsqd2", Held{}).op(5_500, 5_501, Op{Kind: Publish, Node: "nsqd1", Topic: "m", Message: "a-2", Outcome: Unknown})
		if c := claims(run.done())["messages/publishing-goes-on"]; c.Status != want {
			t.Errorf("with %+v: got %+v, want %s", d, c, want)
		}
	}
}

func TestNumberedInflectsItsNoun(t *testing.T) {
	got := []string{numbered(1, "delivery"), numbered(4, "missing delivery"), numbered(0, "time")}
	if want := []string{"1 delivery", "4 missing deliveries", "0 times"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
