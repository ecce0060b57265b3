package timing

import (
	"testing"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

// TestStatusStaysHealthyDuringRoutineOperations checks that nsqctl status reports no problem after
// the start of a cluster, while nsqds are added and removed, and after each step of an upgrade.
func TestStatusStaysHealthyDuringRoutineOperations(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	c := harness.StartMemoryCluster(t, harness.ProductionTiming)
	o := &harness.Operator{T: t, Lookupds: harness.HTTPAddrs(c.Nodes), Admin: harness.StartNSQRaftAdmin(t, harness.HTTPAddrs(c.Nodes)...)}
	wantHealthy := func(when string) {
		t.Helper()
		if code, output := o.Status(); code != 0 {
			t.Errorf("%s: nsqctl status exited with %d, want 0:\n%s", when, code, output)
		}
	}
	wantHealthy("after the start")
	first := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	wantHealthy("with a first nsqd")
	first.Publish("orders", "x")
	orders := harness.Consumer(t, "orders", func(*nsq.Message) error { return nil })
	o.Connect(orders, first)
	harness.Eventually(t, harness.PropagationTimeout, "the message is finished", first.Empty("orders", "c", 1))
	second := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	wantHealthy("after adding an nsqd")
	for _, n := range c.Nodes {
		n.MustStop()
		n.MustStart()
		c.WaitHealthy()
		wantHealthy(n.ID + " was upgraded")
	}
	second.MustStop()
	second.MustStart()
	harness.AwaitPing(t, second.Process, second.HTTP)
	wantHealthy("an nsqd was upgraded")
	o.NSQCtl("nsqd drain " + first.HTTP + " --yes")
	wantHealthy("while an nsqd drains")
	orders.Stop()
	first.WantExit(0)
	wantHealthy("after removing an nsqd")
	o.AwaitHealthy() // also checks nsqadmin, which has observed all steps
}
