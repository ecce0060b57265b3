package queue

import (
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

func TestShutdownWaitsOnlyForMessagesThatConsumersCanFinish(t *testing.T) {
	const handler = 999 * time.Millisecond
	disconnect := func(p *testkit.Peer, _ *testkit.Message) { p.Conn.Close() }
	requeue := func(p *testkit.Peer, m *testkit.Message) { p.Send("REQ " + string(m.ID[:]) + " 0\n") }

	for name, tt := range map[string]struct {
		copies  int
		channel string
		respond func(*testkit.Peer, *testkit.Message) // nil if the consumer hangs
		want    time.Duration
	}{
		"finished":            {2, "c", (*testkit.Peer).Fin, time.Second},
		"requeued":            {2, "c", requeue, time.Second},
		"disconnected":        {2, "c", disconnect, time.Second},
		"hung":                {2, "c", nil, 1200 * time.Millisecond},
		"ephemeral":           {2, "c#ephemeral", nil, 0},
		"without replication": {1, "c", nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			configure := func(o *options.Options) { o.Copies, o.LookupdTCPAddresses = tt.copies, []string{"lookupd:4160"} }
			testkit.InLab(t, configure, func(l *testkit.Lab) {
				consumer := l.Consumer("t", tt.channel, 1)
				l.Publish("t", "in flight", "queued")
				m := consumer.Message()

				began, took := time.Now(), make(chan time.Duration, 1)
				go func() {
					l.Close() // the lab checks the result
					took <- time.Since(began)
				}()
				time.Sleep(handler)
				synctest.Wait()
				if tt.respond != nil {
					tt.respond(consumer, m)
				}

				if got := <-took; got != tt.want {
					l.T.Errorf("the shutdown took %v, want %v", got, tt.want)
				}
			})
		})
	}
}

func TestStoppingPrimaryReplicatesLateFinishesAndDelaysNoPublisher(t *testing.T) {
	r := newReplicationRig(t)
	r.replica = r.start(withReplica, func(o *options.Options) { o.CopiesRequired = 2 })
	r.primary = r.start(withReplica)
	r.awaitSync()
	r.await("each nsqd is the replica of the other", func() bool { return r.replica.Replication.Status().Complete })
	other, _ := r.queue(r.replica, "other", "c")
	r.publish(other, 0, 1, 0)

	r.queue(r.primary, "t", "c")
	publisher := testkit.Dial(t, r.primary.Server, testkit.MPub("t", "0", "1"))
	publisher.Want("OK")
	consumer := testkit.Dial(t, r.primary.Server, testkit.Sub("t", "c"), "RDY 1\n")
	consumer.Want("OK")
	m := consumer.WantMessage("0", 1)

	var closing sync.WaitGroup
	defer closing.Wait()
	closing.Go(func() { r.primary.Close() })
	publisher.WantClosed()
	for _, address := range []net.Addr{r.primary.TCPAddr(), r.primary.HTTPAddr()} {
		r.await("the listener is closed", func() bool {
			conn, err := net.Dial("tcp", address.String())
			if err == nil {
				conn.Close()
			}
			return err != nil
		})
	}
	r.publish(other, 1, 2, 0) // requires the stopping nsqd as its replica

	consumer.Fin(m)
	consumer.WantClosed()
	r.must(r.primary.Close())
	r.awaitHeld(1)

	r.primary = r.start(withReplica, inDir(r.primary.opts.DataPath))
	if attempts := r.wantDelivered(r.primary, "t", "c", []string{"1"}); attempts != 1 {
		t.Errorf("the queued message has %d attempts, want 1", attempts)
	}
}
