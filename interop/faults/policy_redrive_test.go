package faults

import (
	"testing"

	"nsqraft/interop/internal/harness"
)

// A bad deploy fails the messages of two channels. The operator inspects them and returns them.
func TestPolicyRedriveReturnsEachDeadLetterToItsChannel(t *testing.T) {
	s, b := newPolicySite(t, "orders --max-attempts=2 --dead-letter-topic=orders.dead")
	b.CreateQueues("orders/billing", "orders/email", "orders/audit", "orders.dead")
	fail := func(queue string, deadLetters int) {
		stop := s.failAll(b, queue)
		b.AwaitQueue("orders.dead", "has the dead letters of "+queue, hasDepth(deadLetters))
		stop()
		b.AwaitQueue(queue, "has no consumer", func(q harness.Queue) bool { return q.Clients == 0 })
	}
	orders := s.fill(b, "orders", 0, 4)
	fail("orders/billing", 4)
	orders = append(orders, s.fill(b, "orders", 4, 46)...)
	fail("orders/email", 54)
	s.await("the topic is registered", harness.Listed(harness.HTTPAddrs(s.registry.Nodes), "orders.dead", b.HTTP))

	s.wantNSQCtl("dead-letter count orders.dead -o csv", 0, "orders/billing,attempts,4,", "orders/email,attempts,50,")
	s.wantNSQCtl("dead-letter ls orders.dead --source=orders/billing -o csv", 0, ",orders/billing,attempts,2,")
	s.wantNSQCtl("redrive orders.dead", 0, "moved 54 messages from orders.dead to orders/billing (4) and orders/email (50)")
	s.wantNSQCtl("redrive orders.dead", 0, "moved 0 messages")
	for _, queue := range []string{"orders/billing", "orders/email", "orders/audit"} {
		b.AwaitQueue(queue, "has each order once", hasDepth(50))
		if duplicates := s.wantDelivered(b, queue, orders); duplicates > 0 {
			t.Errorf("%s has delivered %d duplicates", queue, duplicates)
		}
	}
	b.AwaitQueue("orders.dead", "is empty", hasDepth(0))
}
