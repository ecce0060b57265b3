package copies

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Queues returns the sorted names of the queues in the copy of primary id, or none if there is no
// copy.
func (k *Keeper) Queues(id string) ([]string, error) {
	s := k.shelf(id)
	if s == nil {
		return nil, nil
	}
	return s.queueNames()
}

// Export passes the unfinished messages of primary id to give, calls commit, and then deletes the
// copy. Unlike Take, it changes nothing before commit has succeeded, and does not list the messages
// in Taken. A message may be passed twice, and is valid only during the call.
func (k *Keeper) Export(id string, give func(queue string, m Message) error, commit func() error) error {
	_, err := k.with(id, func(s *shelf) (int, error) {
		err := s.export(give)
		if err == nil {
			err = commit()
		}
		if err == nil {
			err = s.forget()
		}
		return 0, err
	})
	return err
}

func (s *shelf) export(give func(queue string, m Message) error) error {
	s.turn.Lock()
	defer s.turn.Unlock()
	if err := s.close(); err != nil {
		return err
	}
	folders, err := s.folders()
	if err != nil {
		return err
	}
	for _, n := range folders {
		queues, err := reopen(s.path(n), s.options)
		for _, name := range slices.Sorted(maps.Keys(queues)) {
			if err == nil {
				err = queues[name].export(give)
			}
			err = errors.Join(err, queues[name].disk.Close())
		}
		if err != nil {
			return fmt.Errorf("read the copy in %s: %w", s.path(n), err)
		}
	}
	return nil
}

func (q *queue) export(give func(queue string, m Message) error) error {
	snapshot := q.disk.Snapshot()
	defer snapshot.Close()
	_, err := snapshot.Read(func(frames []byte, _ int) error { // as in take, damaged messages are skipped
		for r := (reader{rest: frames}); len(r.rest) > 0; {
			m := q.current(decode(r.take(int(r.number(4)))))
			if q.unfinished != nil && !q.unfinished.has(m.ID) {
				continue
			}
			if err := give(q.name, m); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}
