package copies

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"nsqraft/internal/durable"
	"nsqraft/nsqd/internal/lineage"
)

const (
	// spanFile, in the directory of a copy, holds the positions that the copy received.
	spanFile = "span"
	// replacedSuffix follows a primary's ID in the name of the file behind Keeper.Replaced.
	replacedSuffix = ".replaced"
	// syncers is the number of queues that are synced concurrently.
	syncers = 16
)

// advance records that the current copy has received a position.
func (s *shelf) advance(position uint64) error {
	first := s.span.First == 0
	if s.span.Last = position; first {
		s.span.First = position
	}
	// This also fails if the directory was removed, which writes to open files do not notice.
	return lineage.Store(filepath.Join(s.path(s.folder), spanFile), lineage.Spans{s.span}, first)
}

// spanOf returns the positions that a copy received, or the zero Span.
func (s *shelf) spanOf(folder int) lineage.Span {
	if all := lineage.Load(filepath.Join(s.path(folder), spanFile)); len(all) == 1 {
		return all[0]
	}
	return lineage.Span{}
}

// accounted reports whether a message of an older copy must be finished or deleted if the
// current resend omits it. A primary of an earlier version sends no history and is trusted.
func (s *shelf) accounted(folder int) bool {
	span, covered := s.history.Find(s.spanOf(folder))
	return !s.hasHistory || covered && !span.Crashed
}

// end completes a resend. It syncs the new copy, and then deletes each older one or sets it
// aside for Keeper.Salvage.
func (s *shelf) end() error {
	if err := s.sync(); err != nil {
		return fmt.Errorf("sync the new copy: %w", err)
	}
	folders, err := s.folders()
	for _, n := range folders {
		switch {
		case n == s.folder:
		case s.accounted(n):
			err = errors.Join(err, os.RemoveAll(s.path(n)))
		default:
			err = errors.Join(err, s.setAside(n))
		}
	}
	if err != nil {
		return err
	}
	s.syncing = false
	for _, q := range s.queues {
		q.early = newIDSet()
	}
	if len(s.history) == 0 {
		return nil
	}
	return lineage.Store(s.dir+replacedSuffix, s.history, true)
}

// sync makes the current copy and the directories that lead to it durable.
func (s *shelf) sync() error {
	slots := make(chan struct{}, syncers)
	var all sync.WaitGroup
	for _, q := range s.queues {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			if err := q.disk.Sync(); err != nil {
				s.fail(err)
			}
		})
	}
	all.Wait()
	err := s.failure()
	for _, dir := range []string{s.path(s.folder), s.dir, filepath.Dir(s.dir), filepath.Dir(filepath.Dir(s.dir))} {
		err = errors.Join(err, durable.SyncDir(dir))
	}
	return err
}

// fail records that the current copy may be incomplete. It accepts no further records.
func (s *shelf) fail(err error) { s.failed.CompareAndSwap(nil, &err) }

func (s *shelf) failure() error {
	if err := s.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// Spans returns the positions that the stored copies of a primary received. It returns none
// if the primary is of an earlier version, which sends no positions.
func (k *Keeper) Spans(id string) (lineage.Spans, error) {
	s := k.shelf(id)
	if s == nil {
		return nil, ErrNotKept
	}
	folders, err := s.folders()
	var spans lineage.Spans
	numbered := false
	for _, n := range folders {
		span := s.spanOf(n)
		if span.First == 0 {
			if names, err := queueNames(s.path(n)); err == nil && len(names) == 0 {
				continue // a resend that failed at its start
			}
		}
		_, errStat := os.Stat(filepath.Join(s.path(n), spanFile))
		spans, numbered = append(spans, span), numbered || !errors.Is(errStat, os.ErrNotExist)
	}
	if !numbered {
		return nil, err
	}
	return spans, err
}

// Replaced returns the spans that the primary's last complete resend to this replica made
// redundant. The answer outlives restarts, a failover and the copy itself.
func (k *Keeper) Replaced(id string) lineage.Spans {
	if !ValidOwner(id) {
		return nil
	}
	return lineage.Load(filepath.Join(k.dir, id+replacedSuffix))
}
