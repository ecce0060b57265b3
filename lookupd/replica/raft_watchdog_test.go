package replica

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
)

// gaveUp waits until n says that it cannot go on, and why.
func (c *testCluster) gaveUp(n *testNode, limit time.Duration, want string) {
	c.t.Helper()
	select {
	case err := <-n.failed:
		if !strings.Contains(err.Error(), want) {
			c.t.Errorf("%s gave up: %v; want %q in it", n.id, err, want)
		}
	case <-time.After(limit):
		c.t.Errorf("%s has not given up within %v", n.id, limit)
	}
}

// hashicorp/raft#696, by the way that is open to an operator of Raft alone:
// transfers, again and again, to a server that is away.
func TestStuckTransferEndsTheProcess(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		others := c.followersOf(leader)
		away, follower := others[0], others[1]
		c.net.Isolate(away.id)
		c.must(follower.do(t.Context(), fsm.CreateTopic("ahead")))

		// This node does not take that way.
		time.Sleep(time.Second)
		if err := leader.succession.transferLocally(t.Context(), away.id); err == nil || !strings.Contains(err.Error(), away.id+" does not respond") {
			t.Errorf("transfer to a server that is away: %v, want it refused", err)
		}
		c.must(follower.do(t.Context(), fsm.CreateTopic("writable")))

		for range 3 { // one is taken, one waits, one finds no room
			if err := leader.raft.LeadershipTransferToServer(away.quorum.self, raft.ServerAddress(away.opts.address())).Error(); err == nil {
				t.Fatal("transferred leadership to a server that is away")
			}
			time.Sleep(10 * time.Millisecond) // Raft answers before it has tidied up
		}
		if _, err := follower.do(t.Context(), fsm.CreateTopic("refused")); err == nil {
			t.Fatal("the test is void: writes go on")
		}
		c.gaveUp(leader, 10*time.Second, "#696")
		if leader.raft.State() != raft.Leader {
			t.Error("the test is void: the leader has stepped down")
		}
		c.net.Heal() // or Raft's goroutines would stay for ever
		c.writable(leader)
		select {
		case <-leader.failed: // it has said so more than once
		default:
		}
	})
}

// A transfer that takes long but comes to an end is none of that.
func TestSlowTransferIsBorne(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		away := c.followersOf(leader)[0]
		c.net.Isolate(away.id)
		begun := time.Now()
		if err := leader.raft.LeadershipTransferToServer(away.quorum.self, raft.ServerAddress(away.opts.address())).Error(); err == nil {
			t.Fatal("transferred leadership to a server that is away")
		}
		if _, err := leader.do(t.Context(), fsm.CreateTopic("too early")); err == nil {
			t.Fatal("the test is void: writes go on during the transfer")
		}
		c.writable(leader)
		t.Logf("writes went on %v after the transfer began", time.Since(begun))
		c.net.Heal()
	})
}

func TestTransferWatch(t *testing.T) {
	const limit = 3*150*time.Millisecond + 2*time.Second
	refused := fmt.Errorf("apply: %w", raft.ErrLeadershipTransferInProgress)
	type outcome struct {
		after time.Duration
		term  uint64
		err   error
	}
	tests := []struct {
		name     string
		outcomes []outcome
		want     bool
	}{
		{"one refusal", []outcome{{0, 1, refused}}, false},
		{"within the limit", []outcome{{0, 1, refused}, {limit, 1, refused}}, false},
		{"beyond the limit", []outcome{{0, 1, refused}, {limit + 1, 1, refused}}, true},
		{"a write between", []outcome{{0, 1, refused}, {limit / 2, 1, nil}, {limit, 1, refused}}, false},
		{"another error between", []outcome{{0, 1, refused}, {limit / 2, 1, raft.ErrNotLeader}, {limit, 1, refused}}, false},
		{"another term", []outcome{{0, 1, refused}, {time.Hour, 2, refused}}, false},
		{"another term, stuck", []outcome{{0, 1, refused}, {time.Hour, 2, refused}, {limit + 1, 2, refused}}, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newTransferWatch(150 * time.Millisecond)
			now := time.Now()
			got := false
			for _, o := range tt.outcomes {
				now = now.Add(o.after)
				got = w.record(o.err, o.term, now)
			}
			if got != tt.want {
				t.Errorf("stuck: %t, want %t", got, tt.want)
			}
		})
	}
}

// hashicorp/raft#697: a former leader whose log has a tail that nobody else has,
// and whose successor no longer has the entries to mend it with.
func TestSnapshotThatReplacesALongerLogEndsTheProcess(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		old := c.leader()
		for i := range 3 {
			c.must(old.do(t.Context(), fsm.CreateTopic(fmt.Sprintf("before%d", i))))
		}
		c.net.Isolate(old.id)
		for range 50 { // the tail; it never is committed, so need not be decoded
			old.raft.Apply([]byte("lost"), time.Second)
		}
		c.kill(old.id)
		c.net.Heal()
		follower := c.followersOf(old)[0]
		for range 10 {
			c.writable(follower)
		}
		leader := c.leader()
		leader.snapshotAlone(t)
		c.start(old.id)
		c.gaveUp(old, 10*time.Second, "#697")
		c.kill(old.id)

		// And what it says helps.
		c.start(old.id)
		c.eventually(20*time.Second, "%s is back", func() bool { return old.reads.ready.Load() && old.View().Index() >= leader.View().Index() }, old.id)
	})
}
