package timing

import (
	"testing"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

// TestWellMeanwhile wants no alarm while nothing is wrong: as soon as a cluster is there, while it
// grows and shrinks, and after each step of an upgrade.
func TestWellMeanwhile(t *testing.T) {
	harness.SkipWithoutOurs(t)
	c := harness.StartMemoryCluster(t, harness.ProductionTiming)
	o := &harness.Operator{T: t, Lookupds: harness.HTTPAddrs(c.Nodes), Admin: harness.StartOurAdmin(t, harness.HTTPAddrs(c.Nodes)...)}
	wantWell := func(when string) {
		t.Helper()
		if code, said := o.Status(); code != 0 {
			t.Errorf("%s: nsqctl status exits with %d:\n%s", when, code, said)
		}
	}
	wantWell("as soon as all are ready")
	first := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	wantWell("with a first nsqd")
	first.Publish("orders", "x")
	orders := harness.Consumer(t, "orders", func(*nsq.Message) error { return nil })
	o.Connect(orders, first)
	harness.Eventually(t, harness.SeenTimeout, "the message is finished", first.Empty("orders", "c", 1))
	second := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	wantWell("scaled out")
	for _, n := range c.Nodes {
		n.MustStop()
		n.MustStart()
		c.WaitHealthy()
		wantWell(n.ID + " was upgraded")
	}
	second.MustStop()
	second.MustStart()
	harness.AwaitPing(t, second.Process, second.HTTP)
	wantWell("an nsqd was upgraded")
	o.NSQCtl("nsqd drain " + first.HTTP + " --yes")
	wantWell("an nsqd drains")
	orders.Stop()
	first.WantExit(0)
	wantWell("scaled in")
	o.AwaitHealthy() // in nsqadmin, too, which remembers all of it
}
