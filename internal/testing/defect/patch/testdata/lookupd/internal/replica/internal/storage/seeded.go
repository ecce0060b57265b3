package storage

import "nsqraft/internal/testing/defect"

// A seededMark is a CommitMark that is not synced if no-sync is selected.
type seededMark struct{ CommitMark }

func (m seededMark) Sync() error {
	if defect.On(defect.NoSync) {
		return nil
	}
	return m.CommitMark.Sync()
}
