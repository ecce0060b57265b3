//go:build invariants

package queue

import (
	"runtime"
	"testing"
)

// The pump waits for an I/O lock here, which a synctest bubble permits only with the simulated locks.

func TestTopicDepthOmitsABatchThatAChannelCanDeliver(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		r := newDeliveryRig(l, 0)
		topic := r.c.topic
		_, err := topic.Channel("other")
		r.check(err)
		r.check(topic.SetPaused(true))
		l.Publish("t", "a", "b", "c", "d")
		topic.putting.Lock()
		r.check(topic.SetPaused(false))
		r.sleep(0)
		first, second := topic.destinations[0], topic.destinations[1]
		second.mu.Lock() // stops the pump between the channels
		defer second.mu.Unlock()
		topic.putting.Unlock()
		for first.unfinished() < 4 {
			runtime.Gosched()
		}
		topic.mu.Lock()
		depth := topic.reportedDepthLocked()
		topic.mu.Unlock()
		if n := topic.unfinished(); depth != 0 || n != 4 {
			t.Errorf("the topic has the depth %d and %d unfinished messages, want 0 and 4", depth, n)
		}
	})
}
