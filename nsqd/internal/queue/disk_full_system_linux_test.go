//go:build system

package queue

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"testing"

	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

func TestCopiedChannelReceivesEveryAcknowledgedMessageOnAFullDisk(t *testing.T) {
	inLab(t, onSharedVolume(t), func(l *lab) {
		r := newDeliveryRig(l, 500)
		copied, _, err := r.c.topic.channel("remote", false, savedCopy)
		r.check(err)
		takeFreeSpace(t, l.opts.DataPath)
		r.sleep(2 * diskspace.WatchInterval)

		var acknowledged int64
		for ; acknowledged < 20_000; acknowledged++ {
			if err = r.c.topic.Publish([][]byte{make([]byte, 1000)}, 0); err != nil {
				break
			}
			r.consume(math.MaxInt, r.fin)
		}
		if !errors.Is(err, diskspace.ErrReserved) {
			t.Errorf("the last publish returned %v, want a refusal for lack of space", err)
		}
		if got := copied.stats(stats.Filter{}, newStream(l.opts)); got.Depth != acknowledged || got.Progress.Dropped != 0 {
			t.Errorf("the copy has %d messages and dropped %d, want %d and 0", got.Depth, got.Progress.Dropped, acknowledged)
		}

		os.Remove(filepath.Join(l.opts.DataPath, "other"))
		r.sleep(2 * diskspace.WatchInterval)
		r.put(5, 'm', 1000, 0)
	})
}

func TestQueuesCanBePausedAndEmptiedOnAFullDisk(t *testing.T) {
	volume := onSharedVolume(t)
	inLab(t, volume, func(l *lab) {
		r := newDeliveryRig(l, 0)
		r.put(10, 'm', 1000, 0)
		r.sleep(diskspace.WatchInterval)
		takeFreeSpace(t, l.opts.DataPath)
		r.check(errors.Join(r.c.SetPaused(true), r.c.topic.SetPaused(true), r.c.topic.SetPaused(false), r.c.Empty(), r.c.topic.Empty()))
		l.Shutdown()
		if got := newLab(l.T, volume).Channel("t", "c"); !got.Paused || got.Depth != 0 {
			t.Errorf("after a restart, paused is %t and the depth %d, want true and 0", got.Paused, got.Depth)
		}
	})
}
