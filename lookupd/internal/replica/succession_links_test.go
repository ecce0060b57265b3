package replica

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestChooseMovePrefersTheBestConnectedVoter(t *testing.T) {
	exactly := func(n int) connectivity { return connectivity{n, n} }
	current := func(id raft.ServerID, c connectivity, lastLog uint64) rival {
		return rival{server: raft.Server{ID: id}, connectivity: c, reported: time.Now(), responds: true, replicates: true, lastLog: lastLog}
	}
	behind := func(id raft.ServerID, c connectivity, lastLog uint64) rival {
		r := current(id, c, lastLog)
		r.replicates = false
		return r
	}
	old := current("a", connectivity{0, 3}, 9)
	old.reported = time.Time{}
	silent := current("a", exactly(3), 9)
	silent.responds = false
	for _, tt := range []struct {
		name       string
		voters     int
		own        connectivity
		rivals     []rival
		to         raft.ServerID // "": the leader stays
		forced     bool
		outmatched bool
	}{
		{name: "all links work", voters: 3, own: exactly(3), rivals: []rival{current("a", exactly(3), 9), current("b", exactly(3), 9)}},
		{name: "a member is down", voters: 3, own: exactly(2), rivals: []rival{current("a", exactly(2), 9)}},
		{name: "chain", voters: 3, own: exactly(2), rivals: []rival{current("a", exactly(3), 8), current("b", exactly(2), 9)}, to: "a"},
		{name: "the leader's links are only in doubt", voters: 3, own: connectivity{1, 3}, rivals: []rival{current("a", exactly(3), 9)}},
		{name: "the rival's links are in doubt", voters: 3, own: exactly(2), rivals: []rival{current("a", connectivity{2, 3}, 9)}},
		{name: "the rivals have not reported", voters: 3, own: exactly(1), rivals: []rival{old, old}},
		{name: "an unfit leader waits for a rival's links to be confirmed", voters: 3, own: exactly(1), rivals: []rival{current("a", connectivity{1, 2}, 9)}, outmatched: true},
		{name: "the better member does not respond", voters: 3, own: exactly(2), rivals: []rival{silent}},
		{name: "a working leader waits for the better member to catch up", voters: 3, own: exactly(2), rivals: []rival{behind("a", exactly(3), 1)}},
		{name: "no member can dial the leader", voters: 3, own: exactly(1), rivals: []rival{current("a", exactly(2), 8), current("b", exactly(2), 9)}, to: "b", outmatched: true},
		{name: "the log cannot be replicated", voters: 3, own: exactly(1), rivals: []rival{behind("a", exactly(2), 8), behind("b", exactly(2), 7)}, to: "a", forced: true, outmatched: true},
		{name: "no member is connected to a quorum", voters: 5, own: exactly(1), rivals: []rival{current("a", exactly(2), 9)}},
		{name: "the best of several", voters: 5, own: exactly(3), rivals: []rival{current("a", exactly(4), 9), current("b", exactly(5), 8)}, to: "b"},
		{name: "a transfer is preferred to an election", voters: 5, own: exactly(2), rivals: []rival{current("a", exactly(3), 9), behind("b", exactly(4), 5)}, to: "a", outmatched: true},
		{name: "an election needs the longest log", voters: 5, own: exactly(1), rivals: []rival{behind("a", exactly(3), 6), behind("b", exactly(4), 5)}, to: "a", forced: true, outmatched: true},
	} {
		m, ok := chooseMove(tt.voters, tt.own, tt.rivals)
		if ok != (tt.to != "") || m.to.server.ID != tt.to || m.forced != tt.forced {
			t.Errorf("%s: got the move (%q, forced %t, %t), want (%q, forced %t)", tt.name, m.to.server.ID, m.forced, ok, tt.to, tt.forced)
		}
		if got := outmatched(tt.voters, tt.own, tt.rivals); got != tt.outmatched {
			t.Errorf("%s: outmatched is %t, want %t", tt.name, got, tt.outmatched)
		}
	}
}

func TestMovePacerNeedsALastingReasonAndANewReport(t *testing.T) {
	var p movePacer
	now := time.Now()
	if p.allow(now, now, 0) {
		t.Error("a move was allowed immediately")
	}
	if p.allow(now.Add(moveDelay), now, 0) {
		t.Error("a move was allowed without a new report")
	}
	p.withdraw()
	now = now.Add(moveDelay)
	if p.allow(now, now, 0) {
		t.Error("a move was allowed after its reason was interrupted")
	}
	now = now.Add(moveDelay)
	if !p.allow(now, now, 0) {
		t.Error("a move with a lasting reason was not allowed")
	}
}

func TestMovePacerBacksOffAndForgets(t *testing.T) {
	var p movePacer
	now := time.Now()
	attempts := func(within time.Duration) (n int) {
		for end := now.Add(within); now.Before(end); now = now.Add(linkTick) {
			if p.allow(now, now, 0) {
				n++
			}
		}
		return n
	}
	attempts(2 * maxMovePause)
	if got := attempts(10 * maxMovePause); got != 10 {
		t.Errorf("%d attempts in %v, want 10", got, 10*maxMovePause)
	}
	now = now.Add(maxMovePause + moveMemory + time.Second)
	if got := attempts(minMovePause + linkTick); got != 2 {
		t.Errorf("%d attempts in the first %v after a quiet period, want 2", got, minMovePause+linkTick)
	}
}

func TestOverloadDelaysAMove(t *testing.T) {
	var p movePacer
	began := time.Now()
	for _, step := range []struct {
		after time.Duration
		want  bool
	}{{0, false}, {moveDelay + time.Second, false}, {moveDelay + overloadDelays*time.Second, true}} {
		if now := began.Add(step.after); p.allow(now, now, time.Second) != step.want {
			t.Errorf("after %v, a move is allowed: %v, want %v", step.after, !step.want, step.want)
		}
	}
}
