package replica

import (
	"fmt"
	"testing"
	"time"

	"nsqraft/fsm"
)

func TestWriteToAnIdleClusterIsVisibleOnAllMembersPromptly(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		for i := range 12 {
			time.Sleep(time.Duration(i) * 37 * time.Millisecond)
			through := c.nodes[c.ids[i%len(c.ids)]]
			c.must(through.do(t.Context(), fsm.CreateTopic(fmt.Sprint("topic", i))))
			index := through.proposer.writer.acked.Load()
			time.Sleep(10 * time.Millisecond)
			for _, n := range c.nodes {
				if got := n.View().Index(); got < index {
					t.Fatalf("10ms after write %d, %s has applied index %d, want %d", i, n.id, got, index)
				}
			}
		}
	})
}

// A restarted member has forgotten the commit index that it acknowledged, and heartbeats carry none.
func TestRestartedFollowerOfAnIdleLeaderLearnsTheCommitIndexPromptly(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, id := c.leader(), c.followers()[0].id
		time.Sleep(time.Second)
		c.kill(id)
		n := c.start(id)
		c.eventually(150*time.Millisecond, "%s has the commit index", func() bool { return n.raft.CommitIndex() == leader.raft.CommitIndex() }, id)
	})
}
