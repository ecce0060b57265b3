//go:build system

package queue

import (
	"fmt"
	"math"
	"testing"
	"time"

	"nsqraft/nsqd/internal/options"
)

// No time passes, so the periodic sync cannot free the space.
func TestFinishedMessagesDoNotFillTheDisk(t *testing.T) {
	for name, tt := range map[string]struct {
		channels, size int
		deferred       bool
	}{
		"one channel":               {1, 100_000, false},
		"many channels":             {100, 40_000, false},
		"behind a deferred message": {10, 100_000, true},
	} {
		t.Run(name, func(t *testing.T) {
			volume := onSharedVolume(t)
			inLab(t, func(o *options.Options) { volume(o); o.SyncEvery = 1 }, func(l *lab) {
				rigs := make([]*deliveryRig, tt.channels)
				for i := range rigs {
					rigs[i] = newDeliveryRigOf(l, "t", fmt.Sprint("c", i), 2)
				}
				first, unfinished := rigs[0], tt.channels
				if tt.deferred {
					first.put(1, 'd', 1, time.Hour)
					unfinished *= 2
				}
				inFlight := make(map[*deliveryRig]Delivery)
				for written := 0; written < sharedVolumeSize; written += tt.channels * tt.size {
					first.put(1, 'm', tt.size, 0)
					for _, r := range rigs {
						r.consume(math.MaxInt, func(d Delivery) {
							if written > 0 {
								r.fin(inFlight[r])
							}
							inFlight[r] = d
						})
					}
					first.sleep(0)
					if used := dataPathBytes(t, l.opts.DataPath, "*.diskqueue.*"); used > sharedVolumeSize/2 {
						l.T.Fatalf("%d unfinished messages occupy %d bytes", unfinished, used)
					}
				}
				l.Shutdown()
				if got := newLab(l.T, volume).topics.unfinishedCount(); got != unfinished {
					t.Errorf("%d messages remain after a restart, want %d", got, unfinished)
				}
			})
		})
	}
}
