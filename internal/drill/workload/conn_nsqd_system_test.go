//go:build system

package workload

import (
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

// A publisher's connection stays open while it is idle. A timeout would be blamed on the nsqd.
func TestIdlePublisherStaysConnected(t *testing.T) {
	t.Parallel()
	n := nsqdtest.Start(t)
	q, err := new(Workload).dialQueue(t.Context(), n.TCP, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer q.close()
	time.Sleep(3 * heartbeat) // nsqd disconnects after two missed heartbeats
	if err := q.do(nsq.Publish("t", []byte("late"))); err != nil {
		t.Error(err)
	}
}
