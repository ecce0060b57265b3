package compat

import (
	"fmt"
	"path/filepath"
	"testing"

	"nsqraft/interop/internal/harness"
)

// A storedPair is the data of a primary and of its replica with format 1 of the replication files, in the
// directories "primary" and "replica". The replica has no messages of its own.
type storedPair struct {
	Primary storedQueues
	Replica storedQueues // after it has queued its copy, which has no pauses and no empty channels
}

// open starts each nsqd alone, so that its data is the last copy of the messages.
func (want *storedPair) open(t *testing.T, name string) {
	t.Run("primary", func(t *testing.T) {
		want.Primary.open(t, func(t *testing.T) string { return filepath.Join(harness.Unpack(t, name), "primary") }, nil)
	})
	t.Run("replica", func(t *testing.T) {
		want.Replica.open(t, func(t *testing.T) string {
			data := filepath.Join(harness.Unpack(t, name), "replica")
			d := harness.StartNSQDIn(t, "ours", data, want.Replica.Flags...)
			awaitMigratedCopies(t, data)
			d.MustStop()
			return data
		}, nil)
	})
}

// awaitMigratedCopies waits until an nsqd has removed the copies of format 1 from its data path.
func awaitMigratedCopies(t *testing.T, data string) {
	t.Helper()
	harness.Eventually(t, harness.ReadyTimeout, "the copies of format 1 are migrated", func() error {
		left, err := filepath.Glob(filepath.Join(data, "copies", "*"))
		if len(left) > 0 {
			return fmt.Errorf("the data path has %q", left)
		}
		return err
	})
}
