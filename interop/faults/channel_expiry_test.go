package faults

import (
	"testing"

	"nsqraft/interop/internal/harness"
)

func TestCopyIsRemovedWithItsChannelButNotWithItsTopic(t *testing.T) {
	s := newQuorumSite(t, noFailover)
	first, second := s.prepare(), s.prepare()
	first.start()
	second.start()
	second.CreateQueues("orders/billing", "retired/billing")
	first.CreateQueues("orders/instance", "retired/audit")
	exists := func(q harness.Queue) bool { return q.Name != "" }
	second.AwaitQueue("orders/instance", "is copied", exists)
	second.AwaitQueue("retired/audit", "is copied", exists)
	s.awaitReplica(second, first)
	s.fill(second, "retired", 0, 10)

	harness.MustSend(t, "POST", first.HTTP, "/topic/delete?topic=retired", "")
	harness.MustSend(t, "POST", first.HTTP, "/channel/delete?topic=orders&channel=instance", "")
	second.AwaitQueue("orders/instance", "is removed", func(q harness.Queue) bool { return !exists(q) })
	second.AwaitQueue("retired/audit", "keeps its messages", func(q harness.Queue) bool { return q.Depth == 10 })
}
