package storage

import (
	"fmt"
	"sync/atomic"

	"nsqraft/internal/fsutil"
)

// A CommitMark stores the highest index that this member has applied. After a restart without a
// leader, the member therefore serves nothing older than it served before.
type CommitMark interface {
	Load() (uint64, error)
	Store(index uint64) error
	Sync() error // makes the stored index survive a power failure
}

func openMark(path string) (*fsutil.Mark, error) {
	m, err := fsutil.OpenMark(path)
	if err != nil {
		return nil, fmt.Errorf("open commit mark: %w", err)
	}
	return m, nil
}

type memoryMark struct{ index atomic.Uint64 }

func (m *memoryMark) Load() (uint64, error)    { return m.index.Load(), nil }
func (m *memoryMark) Store(index uint64) error { m.index.Store(index); return nil }
func (m *memoryMark) Sync() error              { return nil }
