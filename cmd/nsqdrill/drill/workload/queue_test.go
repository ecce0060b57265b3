package workload

import (
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

// Who publishes seldom is not cut off in between, for which the nsqd would be blamed.
func TestSeldomPublisherStaysConnected(t *testing.T) {
	t.Parallel()
	n := nsqdtest.Start(t)
	q, err := dialQueue(t.Context(), n.TCP, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer q.close()
	time.Sleep(3 * heartbeat) // an nsqd gives up after two
	if err := q.do(nsq.Publish("t", []byte("late"))); err != nil {
		t.Error(err)
	}
}
