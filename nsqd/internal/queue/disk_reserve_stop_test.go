//go:build invariants

package queue

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/testkit"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// A stopRig has a topic on a simulated disk that another program shares, and accounts for its acknowledged messages.
type stopRig struct {
	// Read-only between starts.
	*lab
	disk     *simdisk.Disk
	slots    int64
	channels []*deliveryRig

	mu     sync.Mutex
	serial uint64
	owed   []map[uint64]bool // by channel
}

func newStopRig(t *testing.T, rng *rand.Rand, channels int, slots int64) *stopRig {
	r := &stopRig{
		disk:  simdisk.New(simdisk.Config{Size: 16 << 20, BlockSize: diskspace.BlockSize, Latency: simdisk.Rotating, Rand: rng}),
		slots: slots,
	}
	for range channels {
		r.owed = append(r.owed, make(map[uint64]bool))
	}
	r.start(t)
	return r
}

func (r *stopRig) start(t testing.TB) {
	mount := r.disk.Mount(context.Background()) // the lab closes after the test's context has ended
	r.lab = labWithBroker(testkit.NewLabOn(t, mount, hclog.NewNullLogger(), func(o *options.Options) {
		o.SyncEvery, o.DataPath, o.DiskReserve, o.MemQueueSize = 2500, simdisk.Root, 256<<10, r.slots
	}))
	r.channels = nil
	for i := range r.owed {
		r.channels = append(r.channels, newDeliveryRigOf(r.lab, "t", fmt.Sprint("c", i), 1000))
	}
	r.channels[0].check(r.metadata.Persist())
}

func (r *stopRig) topic() *Topic { return r.channels[0].c.topic }

// publish publishes count messages of size bytes, which is at least 8.
func (r *stopRig) publish(count, size int, delay time.Duration) error {
	bodies := make([][]byte, count)
	r.mu.Lock()
	for i := range bodies {
		r.serial++
		bodies[i] = make([]byte, size)
		binary.BigEndian.PutUint64(bodies[i], r.serial)
	}
	r.mu.Unlock()
	if err := r.topic().Publish(bodies, delay); err != nil {
		return err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	for _, owed := range r.owed {
		for _, body := range bodies {
			owed[binary.BigEndian.Uint64(body)] = true
		}
	}
	return nil
}

// receive takes the queued messages of a channel, which the rig then no longer expects.
func (r *stopRig) receive(channel int) (inFlight []Delivery) {
	r.channels[channel].consume(math.MaxInt, func(d Delivery) {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.owed[channel], binary.BigEndian.Uint64(d.Body))
		inFlight = append(inFlight, d)
	})
	return inFlight
}

// closeOnAFullDisk closes the server. Its positions and nsqd.dat may lack space.
func (r *stopRig) closeOnAFullDisk() error {
	r.T.Helper()
	r.CloseMayFail = true
	err := r.Close()
	if err != nil && !datadir.IsFull(err) {
		r.T.Errorf("the shutdown returned %v", err)
	}
	return err
}

// checkRestart starts the closed server on a disk with space, and checks that it delivers all expected messages.
func (r *stopRig) checkRestart(closeErr error) {
	r.T.Helper()
	r.disk.Unfill()
	r.disk.Resize(64 << 20)
	r.start(r.T)
	r.channels[0].check(r.topic().SetPaused(false))
	for range 5 {
		r.channels[0].sleep(5 * time.Second)
		for i, c := range r.channels {
			for _, d := range r.receive(i) {
				c.fin(d)
			}
		}
	}
	for i, owed := range r.owed {
		if len(owed) > 0 {
			r.T.Errorf("channel %d has lost %d messages; the shutdown returned: %v", i, len(owed), closeErr)
		}
	}
}

func TestPublishDuringAShutdownIsCoveredByTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStopRig(t, seeded.Rand(t, 1, 1), 3, 1000)
		r.Stop()
		r.channels[0].check(r.publish(20, 20_000, 0))
		r.disk.KeepFull()
		r.checkRestart(r.closeOnAFullDisk())
	})
}

// The reserve does not grow for a publish that finds the memory queues full. A consumer empties the second queue while
// nsqd writes the publish to the first.
func TestPublishThatWasAdmittedForTheDiskStaysOutOfMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slots = 30
		r := newStopRig(t, seeded.Pinned(1, 1), 2, slots)
		c := r.channels[1]
		c.check(r.publish(slots, 8, 0))

		var publisher sync.WaitGroup
		publisher.Go(func() { c.check(r.publish(slots, 20_000, 0)) })
		synctest.Wait()
		if n := len(r.receive(1)); n != slots {
			t.Errorf("the consumer received %d messages during the publish, want the first %d", n, slots)
		}
		publisher.Wait()

		r.disk.KeepFull()
		r.checkRestart(r.closeOnAFullDisk())
	})
}

func TestFinishDuringADrainReleasesItsReserveOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStopRig(t, seeded.Pinned(1, 1), 1, 1000)
		c := r.channels[0]
		c.check(r.publish(20, 20_000, 0))
		inFlight := r.receive(0)
		c.check(r.publish(20, 20_000, 0))

		var drain sync.WaitGroup
		before := r.reserve.Reserved()
		drain.Go(r.Drain)
		for i := 0; i < 100_000 && r.reserve.Reserved() == before; i++ { // until the in-flight messages are on disk
			time.Sleep(10 * time.Microsecond)
		}
		r.disk.KeepFull()
		for _, d := range inFlight {
			c.fin(d)
		}
		drain.Wait()
		r.checkRestart(r.closeOnAFullDisk())
	})
}

func TestStartReportsAShutdownThatLostMessagesAsACrash(t *testing.T) {
	for _, tt := range []struct {
		name    string
		fault   func(*stopRig)
		crashes int
	}{
		{"rescued messages", func(r *stopRig) { r.disk.KeepFull() }, 0},
		{"full disk without the reserve", func(r *stopRig) {
			r.disk.KeepFull()
			r.disk.RemoveFiles(func(path string) bool { return path == "nsqd.reserve" })
		}, 1},
		{"failing fsyncs of the rescue file", func(r *stopRig) {
			r.disk.KeepFull()
			r.disk.SetCondition(simdisk.LosingWrites)
		}, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newStopRig(t, seeded.Rand(t, 1, 1), 1, 1000)
				r.channels[0].check(r.publish(20, 20_000, 0))
				tt.fault(r)
				r.CloseMayFail = true
				err := r.Close()

				r.disk.Unfill()
				r.disk.SetCondition(simdisk.Working)
				r.start(t)
				if got := r.env.dir.Crashes().Count; got != tt.crashes {
					t.Errorf("%d crashes, want %d; the shutdown returned: %v", got, tt.crashes, err)
				}
			})
		})
	}
}

// Publishers, a topic's backlog, another program and a drain or shutdown overlap at random.
func TestShutdownAtAnyMomentLosesNothingToAnotherProgram(t *testing.T) {
	for n := range uint64(60) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { stopAtRandom(t, seeded.Rand(t, n, 0)) })
		})
	}
}

func stopAtRandom(t *testing.T, rng *rand.Rand) {
	fork := func() *rand.Rand { return seeded.Pinned(rng.Uint64(), 0) }
	pause := func(ctx context.Context, rng *rand.Rand, longest time.Duration) bool {
		return ctxtime.Sleep(ctx, time.Duration(rng.Int64N(int64(longest))))
	}

	r := newStopRig(t, fork(), 1+rng.IntN(3), []int64{10, 1000, 1000}[rng.IntN(3)])
	r.channels[0].check(r.publish(10, 20_000, 0))
	inFlight := r.receive(0)
	r.channels[0].check(r.topic().SetPaused(rng.IntN(3) == 0))

	running, stop := context.WithCancel(t.Context())
	var actors sync.WaitGroup
	act := func(run func(*rand.Rand)) {
		rng := fork()
		actors.Go(func() { run(rng) })
	}
	for range 1 + rng.IntN(3) {
		act(func(rng *rand.Rand) {
			for pause(running, rng, 60*time.Millisecond) {
				count, size, delay := 1+rng.IntN(12), 8+rng.IntN(20_000), time.Duration(0)
				if rng.IntN(4) == 0 {
					count, size, delay = 1, 10*size, 3*time.Second
				}
				if err := r.publish(count, size, delay); errors.Is(err, ErrClosing) {
					return
				} else if err != nil && !datadir.IsFull(err) {
					t.Error(err)
				}
			}
		})
	}
	act(func(rng *rand.Rand) {
		if pause(running, rng, 300*time.Millisecond) {
			r.topic().SetPaused(false) // takes effect even if nsqd.dat cannot be written
		}
	})
	connected, disconnect := context.WithCancel(running)
	var consumer sync.WaitGroup
	consumerRNG := fork()
	consumer.Go(func() {
		if pause(connected, consumerRNG, 600*time.Millisecond) {
			for _, d := range inFlight {
				r.channels[0].fin(d)
			}
		}
	})
	act(func(rng *rand.Rand) {
		for range rng.IntN(3) {
			r.disk.Fill(rng.Int64N(2) * rng.Int64N(1<<20))
			pause(running, rng, 150*time.Millisecond)
			r.disk.Unfill()
		}
		pause(running, rng, time.Second)
		r.disk.KeepFull()
	})

	pause(running, rng, 400*time.Millisecond)
	if rng.IntN(3) == 0 {
		r.Drain()
	}

	// nsqd stops its background work, answers the publishes that it has received, and disconnects the consumers.
	r.Stop()
	pause(running, rng, 100*time.Millisecond)
	disconnect()
	consumer.Wait()
	if rng.IntN(2) == 0 {
		r.disk.KeepFull()
	}
	err := r.closeOnAFullDisk()
	stop()
	actors.Wait()
	r.checkRestart(err)
}
