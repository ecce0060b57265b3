//go:build invariants

package queue

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// A worker that ignores the error would otherwise finish its message, although the result has no second copy. The test
// needs simulated time, so that the replica refuses the publish and not a heartbeat.
func TestStoppingPrimaryAcceptsNoFinishAfterAStoredPublishLosesItsReplica(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t, func(o *options.Options) { o.CopiesRequired = 2 })
		topic, jobs := r.queue(r.primary, "t", "c")
		_, results := r.queue(r.primary, "results", "c")
		r.publish(topic, 0, 1, 0)
		publisher, consumer := r.primary.dial(), r.primary.dial(testkit.Sub("t", "c"), "RDY 1\n")
		consumer.Want("OK")
		m := consumer.Message()

		r.beginStop()
		time.Sleep(time.Millisecond) // the worker acts between two checks of the shutdown
		r.replica.Node().Replica.Drain(false)
		publisher.Send(testkit.Pub("results", "0"))
		if _, response, err := publisher.Frame(); err != nil || !strings.HasPrefix(string(response), "E_PUB_FAILED") {
			t.Fatalf("the publish returned %q, %v; want E_PUB_FAILED", response, err)
		}
		fmt.Fprintf(consumer.Conn, "FIN %s\n", m.ID) // the connection should be closed
		consumer.WantClosed()

		if n := results.unfinished(); n != 1 {
			t.Fatalf("%d results were stored, want 1", n)
		}
		if jobs.unfinished() != 1 {
			t.Error("nsqd accepted a FIN after the failed publish")
		}
	})
}
