package queue

import (
	"cmp"

	"nsqraft/nsqd/internal/datadir"
)

// A releaser gives up the held records of a store, and frees their disk space.
type releaser interface {
	Release(n int64)
	Trim()
	GiveBack() bool
}

// empty drops all messages.
func (s *store) empty() error {
	if err := s.deadlines.Empty(s.queue.Empty); !datadir.IsFull(err) { // the messages are gone, and only the positions lack space
		return err
	}
	return nil
}

// remove drops all messages and the files.
func (s *store) remove() error {
	s.health.Succeeded(s.name) // a deleted store must not keep the server unhealthy
	s.stopRecount()
	err := s.deadlines.Empty(s.queue.Delete)
	s.mark.Reset(0)
	s.reserve.List(s.name, -1)
	return cmp.Or(err, s.deadlines.Close(nil))
}

// close closes the files, and stores the deadlines of the messages in memory that keep their records.
func (s *store) close(unmoved ...*Message) error {
	s.stopRecount()
	err := s.queue.Close()
	if err == nil && s.queue.Drained() {
		s.deadlines.BeginSync()() // no record can return
	}
	return cmp.Or(err, s.deadlines.Close(s.deadlinesOf(singles(unmoved))))
}
