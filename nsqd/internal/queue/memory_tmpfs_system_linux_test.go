//go:build system

package queue

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/internal/server/pacing"
	"nsqraft/nsqd/internal/options"
)

// The test is not parallel, because it sets the gauge of the process.
func TestBacklogOnTmpfsIsNotWrittenToFiles(t *testing.T) {
	const limit, messages, bodySize = 128 << 20, 10, 100_000
	pacing.SetProcessGauge(pacing.NewGauge(limit, 0))
	defer pacing.SetProcessGauge(nil)

	for name, tt := range map[string]struct {
		size    int
		budget  options.Size
		reserve bool
		onDisk  bool
	}{
		"unlimited":          {size: 0},
		"above the limit":    {size: 8 * limit},
		"within the limit":   {size: limit / 8},
		"small":              {size: limit / 32, reserve: true},
		"with a byte budget": {size: limit, budget: 2 * bodySize, onDisk: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := mountTmpfs(t, tt.size)
			inLab(t, func(o *options.Options) { o.DataPath, o.MemQueueBytes = dir, tt.budget }, func(l *lab) {
				l.useMemory(fullUse)
				r := newDeliveryRigOf(l, "t", "c", 0)
				for range messages {
					l.Publish("t", strings.Repeat("x", bodySize))
				}

				if s := r.counts(); s.Depth != messages || (s.BackendDepth > 0) != tt.onDisk {
					t.Errorf("%d of %d messages are in files; want %d messages, in files: %t", s.BackendDepth, s.Depth, messages, tt.onDisk)
				}
				_, err := os.Stat(filepath.Join(dir, "nsqd.reserve"))
				if reserve := err == nil; reserve != tt.reserve {
					t.Errorf("the disk reserve exists: %t, want %t", reserve, tt.reserve)
				}
			})
		})
	}
}

// The test is not parallel, because it sets the gauge of the process.
func TestMemoryHighSetsNoBudgetOnTmpfs(t *testing.T) {
	memoryHighCase{channel: "c", high: highMemoryLimit}.check(t, mountTmpfs(t, hardMemoryLimit))
}
