package main

import (
	"sync"

	"github.com/nsqio/go-nsq"
)

// maxExhausted bounds an exhaustedSet. A message does not return if another consumer receives it, or
// if it becomes a dead letter.
const maxExhausted = 100_000

// An exhaustedSet remembers the messages whose last allowed attempt has failed. A message that it has
// forgotten gets one more attempt. The zero value is empty, and is safe for concurrent use.
type exhaustedSet struct {
	mu       sync.Mutex
	failures map[messageKey]error
}

// A messageKey identifies a message. IDs are unique only within an nsqd.
type messageKey struct {
	nsqd string
	id   nsq.MessageID
}

// add records the failure of the last attempt of m.
func (s *exhaustedSet) add(m *nsq.Message, failure error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failures == nil || len(s.failures) >= maxExhausted {
		s.failures = make(map[messageKey]error)
	}
	s.failures[messageKey{m.NSQDAddress, m.ID}] = failure
}

// take removes m and returns its failure, or nil if the set does not contain m.
func (s *exhaustedSet) take(m *nsq.Message) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := messageKey{m.NSQDAddress, m.ID}
	failure := s.failures[key]
	delete(s.failures, key)
	return failure
}
