//go:build invariants

package queue

import (
	"errors"
	"testing"
	"testing/synctest"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/replication"
)

// A failover finishes the messages in the copy if their import succeeds.
func TestImportFailsOnceAnEmptyTopicIsBeingDeleted(t *testing.T) {
	inLab(t, func(*options.Options) {}, func(l *lab) {
		r := newDeliveryRig(l, 0)
		topic := r.c.topic
		r.check(l.topics.detachIfEmpty(topic))
		part := importPart{to: r.c.Ref(), foreign: true, batches: []replication.Batch{{Frames: (&Message{Body: []byte("m")}).appendFrame(nil)}}}
		if _, err := part.put(); !errors.Is(err, ErrClosing) {
			l.T.Errorf("got %v, want ErrClosing", err)
		}
		r.check(l.topics.discard(topic))
	})
}

func TestDeleteTopicIfEmptyKeepsMessagesThatAreArriving(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startServer(t, nil)
		topic, err := s.Topic("t")
		if err == nil {
			_, err = topic.beginReceive(nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		deleted := make(chan error, 1)
		go func() { deleted <- s.DeleteTopicIfEmpty("t") }()
		synctest.Wait()
		topic.endReceive()
		if err := <-deleted; !errors.Is(err, ErrTopicNotEmpty) {
			t.Fatalf("during a move: got %v, want ErrTopicNotEmpty", err)
		}

		topic.putting.RLock() // as a publish does until it is queued
		go func() { deleted <- s.DeleteTopicIfEmpty("t") }()
		synctest.Wait()
		if s.FindTopic("t") == nil {
			t.Error("the topic was deleted during a publish")
		}
		topic.putting.RUnlock()
		if err := <-deleted; err != nil || s.FindTopic("t") != nil {
			t.Errorf("got %v, want the deletion of the empty topic", err)
		}
	})
}
