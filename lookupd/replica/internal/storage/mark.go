package storage

import (
	"fmt"
	"sync/atomic"

	"nsqraft/internal/defect"
	"nsqraft/internal/durable"
)

// A CommitMark stores the highest index that this member has applied. After a restart without a
// leader, the member therefore serves nothing older than it served before.
type CommitMark interface {
	Load() (uint64, error)
	Store(index uint64) error
	Sync() error // makes the stored index survive a power failure
}

// fileMark is a commitMark in a file.
type fileMark struct{ *durable.Mark }

func openMark(path string) (*fileMark, error) {
	m, err := durable.OpenMark(path)
	if err != nil {
		return nil, fmt.Errorf("open commit mark: %w", err)
	}
	return &fileMark{m}, nil
}

func (m *fileMark) Sync() error {
	if defect.Seeded && defect.On(defect.NoSync) {
		return nil
	}
	return m.Mark.Sync()
}

type memoryMark struct{ index atomic.Uint64 }

func (m *memoryMark) Load() (uint64, error)    { return m.index.Load(), nil }
func (m *memoryMark) Store(index uint64) error { m.index.Store(index); return nil }
func (m *memoryMark) Sync() error              { return nil }
