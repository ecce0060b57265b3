//go:build system

package queue

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/testkit"
)

var failOnce = policy.Policy{Selector: testkit.On("t", "c"), MaxAttempts: 1, DeadLetterTopic: "dead"}

// onFullDisk runs a scenario whose channel t/c has the policy failOnce, and n messages that fill the disk.
func onFullDisk(t *testing.T, scenario func(t *testing.T, r *deliveryRig, n int)) {
	for name, memory := range map[string]int64{"without a memory queue": 0, "with a memory queue": 10} {
		t.Run(name, func(t *testing.T) {
			volume := onVolume(t, smallVolumeSize, memory)
			inLab(t, func(o *options.Options) { volume(o); o.MaxBytesPerFile, o.DiskReserve = 1<<20, 256<<10 }, func(l *lab) {
				r := newDeliveryRig(l, math.MaxInt32)
				l.setPolicies(failOnce)
				time.Sleep(2 * diskspace.WatchInterval)
				n := l.fillDisk(0)
				takeFreeSpace(l.T, l.opts.DataPath)
				scenario(t, r, n)
			})
		})
	}
}

// failEvery consumes the channel, requeues one in the given number of messages, and returns how many.
func (r *deliveryRig) failEvery(every int) (failed int) {
	i := 0
	r.consume(math.MaxInt, func(d Delivery) {
		i++
		if (i-1)%every == 0 {
			r.req(d, 0)
			failed++
		} else {
			r.fin(d)
		}
	})
	return failed
}

func TestDeadLettersLeaveACompletelyFullDisk(t *testing.T) {
	onFullDisk(t, func(t *testing.T, r *deliveryRig, _ int) {
		failed := r.failEvery(50)
		r.sleep(time.Minute)
		if s := r.status("t", "c"); s.Pending != 0 || s.DeadLettered.Total != uint64(failed) || r.Health() != nil {
			t.Errorf("after %d failures, the status is %+v and the health %v", failed, s, r.Health())
		}
		if size := dataPathBytes(t, r.opts.DataPath, "nsqd.moves.reserve"); size != 256<<10 {
			t.Errorf("the reserve has %d bytes, want all of them again", size)
		}
		r.put(1000, 'a', 1000, 0)
	})
}

func TestRedriveProceedsOnADiskFullOfDeadLetters(t *testing.T) {
	onFullDisk(t, func(t *testing.T, r *deliveryRig, n int) {
		r.failEvery(1)
		r.sleep(time.Minute)
		if s := r.status("t", "c"); s.Pending == 0 || !strings.Contains(s.Blocked, syscall.ENOSPC.Error()) {
			t.Fatalf("the status is %+v, want dead letters that wait for disk space", s)
		}
		dead := queueOf(t, r.Broker, "dead", "")
		first := wire.DeadLetterFilter{IDs: []string{r.listed("dead", "")[0].ID}}
		pending := r.status("t", "c").Pending
		removeAll(t, dead, Removal{Filter: first, Limit: n})
		if r.status("t", "c").Pending != pending {
			t.Errorf("the redrive of one stored dead letter has returned pending ones: %+v", r.status("t", "c"))
		}
		for range 20 {
			removeAll(t, dead, Removal{Limit: n, Deadline: time.Now().Add(time.Hour)})
			r.consume(math.MaxInt, func(d Delivery) {
				r.fin(d)
				if d.Attempts != 1 {
					t.Errorf("message %s has %d attempts", d.ID, d.Attempts)
				}
				n--
			})
			r.sleep(5 * time.Second)
		}
		if n != 0 || r.Unfinished() != 0 || r.Health() != nil {
			t.Errorf("%d messages were not delivered, %d are unfinished, and the health is %v", n, r.Unfinished(), r.Health())
		}
	})
}

func TestUnloadedDeadLettersStayOnAFullDisk(t *testing.T) {
	inLab(t, onVolume(t, 48<<20, 0), func(l *lab) {
		l.useMemory(fullUse)
		r, before := newDeliveryRig(l, batchMessages), liveHeapBytes()
		ids := r.takeFullBatch()
		takeFreeSpace(t, l.opts.DataPath)
		l.setPolicies(failOnce)
		for _, id := range ids {
			r.req(Delivery{ID: id}, 0)
		}

		r.consume(1, r.unexpected)
		r.sleep(time.Minute)
		if s := r.status("t", "c"); s.Blocked == "" {
			t.Errorf("the status is %+v, want dead letters that wait for disk space", s)
		}
		if grown := liveHeapBytes() - before; grown > 3<<20 {
			t.Errorf("12 MB of blocked dead letters take %d KiB of the heap", grown>>10)
		}

		r.check(os.Remove(filepath.Join(l.opts.DataPath, "other")))
		dead := newDeliveryRigOf(l, "dead", "c", 1)
		r.sleep(time.Minute)
		dead.finishFullBatch(1)
	})
}

func TestPublishesLeaveFreedSpaceToTheMoveReserve(t *testing.T) {
	inLab(t, onVolume(t, smallVolumeSize, 0), func(l *lab) {
		r := newDeliveryRig(l, 0)
		spare := filepath.Join(l.opts.DataPath, "spare")
		r.check(os.WriteFile(spare, make([]byte, 64<<10), 0o600))
		takeFreeSpace(t, l.opts.DataPath)
		l.setPolicies(failOnce)
		r.sleep(2 * diskspace.WatchInterval)
		r.check(os.Remove(spare))
		if err := r.c.topic.Publish([][]byte{{1}}, 0); !errors.Is(err, diskspace.ErrMoveReserved) || l.Health() == nil {
			t.Errorf("the publish returns %v, and the health is %v", err, l.Health())
		}
		l.setPolicies()
		r.put(1, 'a', 1, 0)
		if size := dataPathBytes(t, l.opts.DataPath, "nsqd.moves.reserve"); size != 0 {
			t.Errorf("without a dead-letter topic, the reserve has %d bytes", size)
		}
	})
}

func TestFirstDeadLetterMovesOnceOnAFullDisk(t *testing.T) {
	for name, channels := range map[string][]string{"new topic": nil, "three channels": {"a", "b", "c"}} {
		t.Run(name, func(t *testing.T) {
			volume := onVolume(t, 2*smallVolumeSize, 0)
			inLab(t, func(o *options.Options) { volume(o); o.SyncEvery, o.DiskReserve = 1, 1<<20 }, func(l *lab) {
				r := newDeliveryRig(l, 1)
				l.setPolicies(failOnce)
				for _, channel := range channels {
					queueOf(t, l.Broker, "dead", channel)
				}
				r.put(2, 'm', 10_000, 0)
				r.sleep(2 * l.opts.SyncTimeout)
				takeFreeSpace(t, l.opts.DataPath)
				r.consume(1, func(d Delivery) { r.req(d, 0) })
				r.sleep(10 * time.Second)
				want := 1 + max(1, len(channels))
				if s := r.status("t", "c"); s.DeadLettered.Total != 1 || l.topics.unfinishedCount() != want {
					t.Errorf("%d messages are unfinished and the status is %+v, want %d and one dead letter", l.topics.unfinishedCount(), s, want)
				}
				enlargeVolume(l.T, l.opts.DataPath) // for the positions
			})
		})
	}
}
