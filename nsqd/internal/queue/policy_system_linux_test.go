//go:build system

package queue

import (
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/testkit"
)

func TestExpiryOnAFullDiskFreesSpaceOrWaits(t *testing.T) {
	for name, deadLetters := range map[string]string{"expiry frees it": "", "dead letters wait": "dead"} {
		for _, memory := range []int64{0, 1000} {
			t.Run(name, func(t *testing.T) {
				inLab(t, onVolume(t, smallVolumeSize, memory), func(l *lab) {
					queueOf(t, l.Broker, "t", "c")
					queueOf(t, l.Broker, "dead", "")
					time.Sleep(time.Second)
					n := int64(l.fillDisk(0))
					l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxAge: policy.Duration(time.Second), DeadLetterTopic: deadLetters})
					time.Sleep(3 * diskspace.ProbeInterval)
					if s := l.status("t", "c"); deadLetters != "" {
						if s.Blocked == "" || s.Depth+int64(s.ExpiredMoved) != n {
							t.Errorf("with %d messages on a full disk, the status is %+v; want a blocked move and no loss", n, s)
						}
						enlargeVolume(l.T, l.opts.DataPath)
						time.Sleep(3 * diskspace.ProbeInterval)
						if moved := l.Stats(stats.Filter{Topic: "dead"}).Topics[0].Depth; moved != n {
							t.Errorf("%d of %d messages were moved", moved, n)
						}
					}
					if s, err := l.status("t", "c"), l.Health(); s.Depth != 0 || s.Expired.Total != uint64(n) || err != nil {
						t.Errorf("after %d messages expired, health is %v and the status %+v; want no error and an empty queue", n, err, s)
					}
					if err := os.WriteFile(filepath.Join(l.opts.DataPath, "filler"), make([]byte, smallVolumeSize/2), 0o600); err != nil {
						t.Error(err)
					}
				})
			})
		}
	}
}

// The space for a move comes from the source's files or from the reserve, so the first moves must be small.
func TestDeadLettersWithAConsumerLeaveAFullDisk(t *testing.T) {
	for name, memory := range map[string]int64{"on disk": 0, "in memory": 10_000} {
		t.Run(name, func(t *testing.T) {
			volume := onVolume(t, smallVolumeSize, memory)
			inLab(t, func(o *options.Options) { volume(o); o.MaxBytesPerFile, o.DiskReserve = 256<<10, 256<<10 }, func(l *lab) {
				dead := &deliveryRig{lab: l, co: &Consumer{timeout: int64(rigTimeout), wake: make(chan struct{}, 1)}}
				dead.c = queueOf(t, l.Broker, "dead", "c").channel
				dead.check(dead.c.subscribe(dead.co, 0))
				dead.c.setReady(dead.co, 100)
				source := newDeliveryRig(l, 100)
				time.Sleep(time.Second)
				spare := filepath.Join(l.opts.DataPath, "spare") // room for a part of a batch
				source.check(os.WriteFile(spare, make([]byte, 100<<10), 0o600))
				n := l.fillDisk(0)
				source.check(os.Remove(spare))
				if memory > 0 { // leaves the reserve with a surplus, and no free space
					takeFreeSpace(t, l.opts.DataPath)
					source.consume(n/2, func(d Delivery) { source.fin(d); n-- })
				}
				l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxAge: policy.Duration(time.Second), DeadLetterTopic: "dead"})
				for range 600 {
					dead.sleep(time.Second)
					dead.consume(math.MaxInt, func(d Delivery) { dead.fin(d); n-- })
				}
				if n != 0 {
					t.Errorf("%d messages were not moved: %+v", n, l.status("t", "c"))
				}
			})
		})
	}
}
