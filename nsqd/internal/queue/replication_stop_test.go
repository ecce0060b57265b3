package queue

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// The documented limits of a shutdown.
const (
	finishTimeout = 1200 * time.Millisecond
	publishGrace  = 100 * time.Millisecond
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
		"finished":            {2, "c", (*testkit.Peer).Fin, time.Second + publishGrace},
		"requeued":            {2, "c", requeue, time.Second + publishGrace},
		"disconnected":        {2, "c", disconnect, time.Second + publishGrace},
		"hung":                {2, "c", nil, finishTimeout + publishGrace},
		"ephemeral":           {2, "c#ephemeral", nil, 0},
		"without replication": {1, "c", nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			configure := func(o *options.Options) {
				o.Copies, o.CopiesRequired, o.LookupdTCPAddresses = tt.copies, 1, []string{"lookupd:4160"}
			}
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

func TestShutdownAcceptsPublishesLongerThanFinishes(t *testing.T) {
	for name, finishes := range map[string]bool{"finished": true, "hung": false} {
		t.Run(name, func(t *testing.T) {
			configure := func(o *options.Options) {
				o.Copies, o.CopiesRequired, o.LookupdTCPAddresses = 2, 1, []string{"lookupd:4160"}
			}
			testkit.InLab(t, configure, func(l *testkit.Lab) {
				consumer, publisher, web := l.Consumer("t", "c", 1), l.Dial(), l.HTTPClient()
				tail := l.Consumer("results", "tail#ephemeral", 10)
				l.Publish("t", "job")
				m := consumer.Message()

				wantAccepted := func() {
					for _, p := range []*testkit.Peer{publisher, l.Dial()} {
						p.Send(testkit.Pub("results", "result"))
						p.Want("OK")
					}
					for _, request := range []string{"POST /pub?topic=results", "GET /readyz?publish=true", "GET /ping"} {
						if got := web.Call(request, strings.NewReader("result")); !strings.HasPrefix(got, "200") {
							l.T.Errorf("%s returned %s", request, got)
						}
					}
					for range 3 {
						tail.WantMessage("result", 1)
					}
				}

				var closing sync.WaitGroup
				defer closing.Wait()
				closing.Go(func() { l.Close() }) // the lab checks the result
				time.Sleep(time.Second)
				wantAccepted()

				if finishes {
					consumer.Fin(m)
				}
				consumer.WantClosed()
				time.Sleep(publishGrace / 2)
				wantAccepted()
				publisher.WantClosed()
			})
		})
	}
}

func TestShutdownOfADrainingNSQDWaitsForConsumersUnlessItRefusesPublishes(t *testing.T) {
	const stopAt, never = 5 * time.Second, time.Duration(0)
	for name, tt := range map[string]struct {
		refusalAt time.Duration // since the start of the drain
		want      time.Duration // until the consumer is disconnected
	}{
		"no publisher":            {never, finishTimeout},
		"the publisher has left":  {stopAt - 2*time.Second, finishTimeout},
		"a refusal just before":   {stopAt - time.Second, 0},
		"a refusal during a wait": {stopAt + time.Second - time.Millisecond, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			configure := func(o *options.Options) {
				o.Copies, o.CopiesRequired, o.LookupdTCPAddresses = 2, 1, []string{"lookupd:4160"}
			}
			testkit.InLab(t, configure, func(l *testkit.Lab) {
				consumer, web := l.Consumer("t", "c", 1), l.HTTPClient()
				l.Publish("t", "job")
				consumer.Message()
				l.Drain()

				var wg sync.WaitGroup
				defer wg.Wait()
				if tt.refusalAt != never {
					wg.Go(func() {
						time.Sleep(tt.refusalAt)
						if got := web.Call("POST /pub?topic=results", strings.NewReader("result")); !strings.HasPrefix(got, "503") {
							l.T.Errorf("the publish returned %s", got)
						}
					})
				}
				time.Sleep(stopAt)

				began := time.Now()
				wg.Go(func() { l.Close() }) // the lab checks the result
				consumer.WantClosed()
				if took := time.Since(began); took != tt.want {
					l.T.Errorf("nsqd accepted FIN for %v, want %v", took, tt.want)
				}
			})
		})
	}
}

// beginStop starts the shutdown of the primary, and returns when it waits for its consumers.
func (r *replicationRig) beginStop() {
	var closing sync.WaitGroup
	r.t.Cleanup(closing.Wait)
	s := r.primary
	closing.Go(func() { s.Close() }) // a second call returns the result
	r.await("the shutdown waits", func() bool { return strings.Contains(r.log.String(), "waiting for consumers") })
}

func TestStoppingPrimaryWithoutReplicaAcceptsNoFinishAfterAFailedPublish(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicationRig(t)
		r.replica = r.start(withReplica)
		r.primary = r.start(withReplica, func(o *options.Options) { o.CopiesRequired = 2 })
		r.awaitSync()
		r.queue(r.primary, "t", "c")
		publisher := r.primary.dial(testkit.Pub("t", "0"))
		publisher.Want("OK")
		consumer := r.primary.dial(testkit.Sub("t", "c"), "RDY 1\n")
		consumer.Want("OK")
		m := consumer.Message()

		r.beginStop()
		r.must(r.replica.Close())
		io.WriteString(publisher.Conn, testkit.Pub("results", "0")) // the connection may be closed
		if _, response, err := publisher.Frame(); err == nil && string(response) == "OK" {
			t.Fatal("a publish succeeded without a replica")
		}
		fmt.Fprintf(consumer.Conn, "FIN %s\n", m.ID) // the connection should be closed
		r.must(r.primary.Close())

		r.replica = r.start(withReplica, inDir(r.replica.opts.DataPath))
		r.primary = r.start(withReplica, inDir(r.primary.opts.DataPath))
		r.wantDelivered(r.primary, "t", "c", []string{"0"})
	})
}

// A handler that does not wait for the response to its publish would otherwise finish its message without a result.
func TestStoppingPrimaryStopsWaitingWhenItRefusesPublishes(t *testing.T) {
	t.Parallel()
	for name, handsOver := range map[string]bool{"replica stops": false, "hand-over begins": true} {
		simulateSubtest(t, name, func(t *testing.T) {
			r := newReplicationRig(t)
			r.replica = r.start(withReplica)
			r.primary = r.start(withReplica, func(o *options.Options) { o.CopiesRequired = 2 })
			r.awaitSync()
			topic, _ := r.queue(r.primary, "t", "c")
			r.publish(topic, 0, 1, 0)
			consumer := r.primary.dial(testkit.Sub("t", "c"), "RDY 1\n")
			consumer.Want("OK")
			consumer.Message()

			r.beginStop()
			if handsOver {
				r.primary.HandOver()
				handler := r.primary.dial(testkit.Pub("results", "result"))
				handler.Want("E_PUB_FAILED PUB failed exiting")
			} else {
				r.must(r.replica.Close())
			}
			consumer.WantClosed()
			r.must(r.primary.Close())

			if !strings.Contains(r.log.String(), "publishes are refused, so the messages in flight") {
				t.Error("the shutdown kept waiting for the consumer")
			}
			if handsOver {
				r.wantDelivered(r.replica, "t", "c", []string{"0"})
			}
		})
	}
}

func TestStoppingPrimaryReplicatesLateFinishesAndPublishes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicationRig(t)
		r.replica = r.start(withReplica, func(o *options.Options) { o.CopiesRequired = 2 })
		r.primary = r.start(withReplica)
		r.awaitSync()
		r.await("each nsqd is the replica of the other", func() bool { return r.replica.Replication.Status().Complete })
		other, _ := r.queue(r.replica, "other", "c")
		r.publish(other, 0, 1, 0)

		r.queue(r.primary, "t", "c")
		publisher := r.primary.dial(testkit.MPub("t", "0", "1"))
		publisher.Want("OK")
		consumer := r.primary.dial(testkit.Sub("t", "c"), "RDY 1\n")
		consumer.Want("OK")
		m := consumer.WantMessage("0", 1)

		r.beginStop()
		if !r.primary.Replication.Status().Stopping {
			t.Error("the status hides the stop, so a rollout could stop a second nsqd")
		}
		r.publish(other, 1, 2, 0) // requires the stopping nsqd as its replica
		publisher.Send(testkit.Pub("t", "2"))
		publisher.Want("OK")

		consumer.Fin(m)
		consumer.WantClosed()
		r.must(r.primary.Close())
		r.awaitHeld(2)

		r.primary = r.start(withReplica, inDir(r.primary.opts.DataPath))
		if attempts := r.wantDelivered(r.primary, "t", "c", []string{"1", "2"}); attempts != 1 {
			t.Errorf("the queued message has %d attempts, want 1", attempts)
		}
	})
}
