package copies

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"

	"nsqraft/internal/fsutil"
)

// syncers is the number of queues that are synced concurrently.
const syncers = 16

// end completes a resend. It syncs the new copy, and then sets each older one aside for
// Keeper.Salvage, because the primary may have lost a message that it did not send again.
func (s *shelf) end() error {
	if err := s.sync(); err != nil {
		return fmt.Errorf("sync the new copy: %w", err)
	}
	folders, err := s.folders()
	for _, n := range folders {
		if n != s.folder {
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
	return nil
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
		err = errors.Join(err, fsutil.SyncDir(dir))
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
