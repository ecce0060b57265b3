package replica

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestQuorumCountsVotersThatRespondedRecently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeRaft()
		q := f.quorum()
		for _, tt := range []struct {
			after   time.Duration
			answers bool
			live    int
		}{{0, true, 3}, {500 * time.Millisecond, false, 3}, {time.Second, false, 1}} {
			time.Sleep(tt.after)
			if _, ok := q.responding(f.members[1]); ok != tt.answers {
				t.Errorf("%v later: n2 responds: %t, want %t", tt.after, ok, tt.answers)
			}
			if got := q.liveVoters(); got != tt.live {
				t.Errorf("%v later: %d live voters, want %d", tt.after, got, tt.live)
			}
		}
	})
}

func TestMemberThatSteppedDownIsNotAKnownLeader(t *testing.T) {
	f := newFakeRaft()
	q := f.quorum()
	for _, tt := range []struct {
		state  raft.RaftState
		leader raft.ServerID
		want   bool
	}{{raft.Leader, "n1/a", true}, {raft.Follower, "n1/a", false}, {raft.Follower, "n2/b", true}, {raft.Candidate, "", false}} {
		f.state, f.leader = tt.state, tt.leader
		if known, _ := q.knownLeader(); known != tt.want {
			t.Errorf("%v, and Raft names %q: known %t, want %t", tt.state, tt.leader, known, tt.want)
		}
	}
}

func TestLeadershipIsConfirmedForOneTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeRaft()
		q := f.quorum()
		if err := q.confirmLeadership(t.Context(), 7, time.Now()); err != nil {
			t.Errorf("the leader of term 7: %v", err)
		}
		f.onWait = func() { f.term = 9 } // it loses leadership and regains it
		if err := q.confirmLeadership(t.Context(), 7, time.Now()); !errors.Is(err, ErrNotLeader) {
			t.Errorf("confirm term 7 in term 9: %v, want ErrNotLeader", err)
		}
	})
}
