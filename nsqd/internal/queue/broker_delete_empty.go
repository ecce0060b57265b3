package queue

import (
	"errors"
	"slices"
)

// ErrTopicNotEmpty is returned by DeleteTopicIfEmpty.
var ErrTopicNotEmpty = errors.New("the topic has messages")

// DeleteTopicIfEmpty is like DeleteTopic, but returns ErrTopicNotEmpty if the topic or one of its channels is durable
// and has unfinished messages. A concurrent publish prevents the deletion, fails, or creates a new topic.
func (b *Broker) DeleteTopicIfEmpty(name string) error {
	t := b.topics.find(name)
	if t == nil {
		return ErrTopicNotFound
	}
	if err := b.topics.detachIfEmpty(t); err != nil {
		return err
	}
	if !t.ephemeral {
		defer t.env.metadata.Persist() // persist logs a failure and retries
	}
	return b.topics.discard(t)
}

// detachIfEmpty marks t as closing and detaches it, unless it returns an error of DeleteTopicIfEmpty.
func (tt *topicTable) detachIfEmpty(t *Topic) error {
	t.putting.Lock() // no message can enter a queue, so the counts only decrease
	defer t.putting.Unlock()
	if t.unfinished() > 0 || slices.ContainsFunc(t.sorted(), func(c *Channel) bool { return c.unfinished() > 0 }) {
		return ErrTopicNotEmpty
	}

	tt.mu.Lock()
	defer tt.mu.Unlock()
	if tt.closing || tt.topics[t.name] != t {
		return ErrTopicNotFound
	}
	t.mu.Lock()
	receiving := t.receiving > 0 // a move that has begun does not check closing again
	t.closing = !receiving
	t.mu.Unlock()
	if receiving {
		return ErrTopicNotEmpty
	}
	tt.detachLocked(t)
	return nil
}
