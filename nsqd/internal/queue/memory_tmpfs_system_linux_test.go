//go:build system

package queue

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/server/pacing"
	"nsqraft/nsqd/internal/datadir"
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
			inLab(t, func(o *options.Options) { o.SyncEvery, o.DataPath, o.MemQueueBytes = 2500, dir, tt.budget }, func(l *lab) {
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

// The test is not parallel, because it sets the gauge of the process.
func TestFilesOnTmpfsTakeAtMostHalfOfTheMemoryLimit(t *testing.T) {
	const limit, channels = 256 << 20, 4
	body := [][]byte{make([]byte, 100_000)}
	for name, size := range map[string]int{"unlimited": 0, "above the limit": 8 * limit} {
		t.Run(name, func(t *testing.T) {
			pacing.SetProcessGauge(pacing.NewGauge(limit, 0))
			defer pacing.SetProcessGauge(nil)
			dir := mountTmpfs(t, size)
			if err := os.WriteFile(filepath.Join(dir, "foreign"), make([]byte, limit/4), 0o600); err != nil {
				t.Fatal(err)
			}
			inLab(t, inDir(dir), func(l *lab) {
				l.useMemory(0)
				var rigs []*deliveryRig
				for i := range channels {
					rigs = append(rigs, newDeliveryRigOf(l, "t", fmt.Sprint("c", i), 10))
				}
				topic := l.FindTopic("t")

				for round := range 2 { // the consumers free the space for the second round
					accepted := 0
					err := topic.Publish(body, 0)
					for ; err == nil && accepted < limit/len(body[0]); err = topic.Publish(body, 0) {
						accepted++
					}
					used := dataPathBytes(t, dir, "*.*")
					if !datadir.IsFull(err) || !strings.Contains(err.Error(), "put --data-path on a disk") || used > limit/2 || used < limit/8*3 {
						t.Fatalf("round %d: with %d bytes of files, a publish returned %v", round, used, err)
					}
					for _, r := range rigs {
						received := 0
						r.consume(math.MaxInt, func(d Delivery) {
							received++
							r.fin(d)
						})
						if received < accepted {
							t.Errorf("round %d: %d of %d messages arrived", round, received, accepted)
						}
					}
					rigs[0].sleep(10 * time.Second)
				}
			})
		})
	}
}
