package queue

import (
	"slices"
	"testing"

	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/testkit"
)

func TestBatchInThePumpIsUnfinished(t *testing.T) {
	simulate(t, func(t *testing.T) {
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
		s.dial(testkit.Sub("t", "c")).Want("OK")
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
	})
}

func TestMovingMessageIsAlwaysUnfinished(t *testing.T) {
	s := startServer(t, unsyncedWith(0))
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
