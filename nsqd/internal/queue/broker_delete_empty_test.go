//go:build invariants

package queue

import (
	"errors"
	"testing"
	"testing/synctest"

	"nsqraft/nsqd/internal/replication"
)

// A failover finishes the messages in the copy if their import succeeds.
func TestImportFailsOnceAnEmptyTopicIsBeingDeleted(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startServer(t, nil)
		topic, err := s.Topic("t")
		if err == nil {
			err = s.topics.detachIfEmpty(topic)
		}
		if err != nil {
			t.Fatal(err)
		}
		frames := (&Message{Body: []byte("m")}).appendFrame(nil)
		part := importPart{to: topic.Ref(), foreign: true, batches: []replication.Batch{{Frames: frames}}}
		if _, err := part.put(); !errors.Is(err, ErrClosing) {
			t.Errorf("got %v, want ErrClosing", err)
		}
		if err := s.topics.discard(topic); err != nil {
			t.Error(err)
		}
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
