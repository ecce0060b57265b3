package queue

import (
	"runtime"
	"slices"
	"testing"

	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

func TestBatchInThePumpIsUnfinished(t *testing.T) {
	s := startServer(t, nil)
	topic, err := s.Topic("t")
	if err != nil {
		t.Fatal(err)
	}
	if err := topic.Publish(slices.Repeat([][]byte{[]byte("m")}, 5), 0); err != nil {
		t.Fatal(err)
	}
	topic.putting.Lock() // stops the pump between the topic and the channel
	defer topic.putting.Unlock()
	testkit.Dial(t, s.Server, testkit.Sub("t", "c")).Want("OK")
	testkit.Eventually(t, "the pump has taken the batch", func() bool { return topic.backlogDepth() == 0 })
	if got := s.topics.unfinishedCount(); got != 5 {
		t.Errorf("%d unfinished messages, want 5", got)
	}
	if got := s.Stats(stats.Filter{}).Topics[0].Depth; got != 5 {
		t.Errorf("the topic's depth is %d, want 5", got)
	}
	if s.drain.idle() {
		t.Error("a drain would end before the consumer has received the batch")
	}
}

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

func TestMovingMessageIsAlwaysUnfinished(t *testing.T) {
	s := startServer(t, func(o *options.Options) { o.MemQueueSize = 0 })
	var queues [2]*Channel
	for i, name := range []string{"a", "z"} {
		topic, err := s.Topic(name)
		if err == nil {
			queues[i], err = topic.Channel("c")
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := queues[0].topic.Publish([][]byte{[]byte("m")}, 0); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := range 50 {
			to := queues[(i+1)%2]
			if moved := queues[i%2].Ref().redrive(t.Context(), destination{topic: to.topic, channel: to}, 1); moved.Moved != 1 {
				t.Errorf("redrive %d: %+v, want one moved message", i, moved)
			}
		}
	}()
	for missed := 0; ; {
		select {
		case <-done:
			if missed > 0 {
				t.Errorf("%d counts missed the message", missed)
			}
			return
		default:
		}
		if s.topics.unfinishedCount() == 0 {
			missed++
		}
	}
}
