package replica

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
)

// awaitFatal waits until n reports a fatal error, and checks that it contains want.
func (c *testCluster) awaitFatal(n *testNode, limit time.Duration, want string) {
	c.t.Helper()
	select {
	case err := <-n.failed:
		if !strings.Contains(err.Error(), want) {
			c.t.Errorf("%s failed with %v, want an error that contains %q", n.id, err, want)
		}
	case <-time.After(limit):
		c.t.Errorf("%s reported no fatal error within %v", n.id, limit)
	}
}

// The test triggers hashicorp/raft#696 by calling Raft directly, with repeated transfers to an
// unreachable server.
func TestStuckTransferIsFatal(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		others := c.followersOf(leader)
		away, follower := others[0], others[1]
		c.net.Isolate(away.id)
		c.must(follower.do(t.Context(), fsm.CreateTopic("ahead")))

		// The member's own transfer rejects an unreachable target.
		time.Sleep(time.Second)
		if err := leader.succession.transferLocally(t.Context(), away.id); err == nil || !strings.Contains(err.Error(), away.id+" does not respond") {
			t.Errorf("transfer to an unreachable server: %v, want an error that it does not respond", err)
		}
		c.must(follower.do(t.Context(), fsm.CreateTopic("writable")))

		for range 3 { // the first is consumed, the second is queued, and the third finds the queue full
			if err := leader.raft.LeadershipTransferToServer(away.quorum.self, raft.ServerAddress(away.opts.address())).Error(); err == nil {
				t.Fatal("transferred leadership to an unreachable server")
			}
			time.Sleep(10 * time.Millisecond) // Raft responds before it has cleaned up
		}
		if _, err := follower.do(t.Context(), fsm.CreateTopic("refused")); err == nil {
			t.Fatal("test setup: writes still succeed")
		}
		c.awaitFatal(leader, 10*time.Second, "#696")
		if leader.raft.State() != raft.Leader {
			t.Error("test setup: the leader has stepped down")
		}
		c.net.Heal() // otherwise Raft's goroutines never exit
		c.writable(leader)
		select {
		case <-leader.failed: // the member reports the error repeatedly
		default:
		}
	})
}

// A transfer that is slow but ends must not be mistaken for a stuck one.
func TestSlowTransferIsNotFatal(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		away := c.followersOf(leader)[0]
		c.net.Isolate(away.id)
		begun := time.Now()
		if err := leader.raft.LeadershipTransferToServer(away.quorum.self, raft.ServerAddress(away.opts.address())).Error(); err == nil {
			t.Fatal("transferred leadership to an unreachable server")
		}
		// The usual timeout of a write would expire at the instant at which the transfer ends.
		early, cancel := context.WithTimeout(t.Context(), RegisterTimeout/2)
		defer cancel()
		if _, err := leader.do(early, fsm.CreateTopic("too early")); err == nil {
			t.Fatal("test setup: writes succeed during the transfer")
		}
		c.writable(leader)
		t.Logf("writes resumed %v after the transfer began", time.Since(begun))
		c.net.Heal()
	})
}

func TestTransferWatchDetectsLastingRefusalsInOneTerm(t *testing.T) {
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

// hashicorp/raft#697: a former leader has uncommitted entries at the end of its log, and its
// successor has compacted the entries that would replace them.
func TestSnapshotThatReplacesALongerLogIsFatal(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		old := c.leader()
		for i := range 3 {
			c.must(old.do(t.Context(), fsm.CreateTopic(fmt.Sprintf("before%d", i))))
		}
		c.net.Isolate(old.id)
		for range 50 { // these entries are never committed, so they need not be valid
			old.raft.Apply([]byte("lost"), time.Second)
		}
		c.kill(old.id)
		c.net.Heal()
		follower := c.followersOf(old)[0]
		for range 10 {
			c.writable(follower)
		}
		leader := c.leader()
		leader.compactLog(t)
		c.start(old.id)
		c.awaitFatal(old, 10*time.Second, "#697")
		c.kill(old.id)

		// The remedy in the error, a restart, works.
		c.start(old.id)
		c.eventually(20*time.Second, "%s has caught up", func() bool { return old.reads.ready.Load() && old.View().Index() >= leader.View().Index() }, old.id)
	})
}
