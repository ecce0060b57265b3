//go:build system

package queue

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// loseReserveSlack leaves the state after another program has won all the space that a shutdown may free.
func (l *lab) loseReserveSlack() {
	l.reserve.BeginSpending() // stops the monitor from growing the file
	l.reserve.Spend(sharedVolumeSize, func() error { return syscall.ENOSPC })
	takeFreeSpace(l.T, l.opts.DataPath)
}

func TestShutdownRescuesMessagesWhenFreedSpaceIsTaken(t *testing.T) {
	for name, tt := range map[string]struct {
		freed  bool
		budget options.Size // after the first shutdown
	}{
		"still full":                  {},
		"still full, and over budget": {budget: 1},
		"space has returned":          {freed: true},
	} {
		t.Run(name, func(t *testing.T) {
			volume := onSharedVolume(t)
			var budget options.Size
			small := func(o *options.Options) {
				volume(o)
				o.SyncEvery, o.MemQueueSize, o.MemQueueBytes = 2500, 100, budget
			}
			inLab(t, small, func(l *lab) {
				dir := l.opts.DataPath
				r := newDeliveryRig(l, 50)
				l.Publish("t", numbers(0, 50)...)
				r.consume(50, func(Delivery) {}) // in flight
				l.Publish("t", numbers(50, 150)...)
				r.put(1, 'd', 1, time.Hour)
				l.Publish("alone", "kept")
				for range 2 {
					l.loseReserveSlack()
					l.Shutdown()
					if _, err := os.Stat(filepath.Join(dir, "nsqd.rescued.dat")); err != nil {
						t.Fatal(err)
					}
					budget = tt.budget
					if tt.freed {
						os.Remove(filepath.Join(dir, "other"))
						l = newLab(l.T, small).killed()
						break
					}
					l = newLab(l.T, small)
				}
				if _, err := os.Stat(filepath.Join(dir, "nsqd.rescued.dat")); !errors.Is(err, fs.ErrNotExist) {
					t.Errorf("after the start, the rescue file gives %v, want it removed", err)
				}
				os.Remove(filepath.Join(dir, "other"))
				if got, want := slices.Sorted(slices.Values(l.bodies("t", "c"))), slices.Sorted(slices.Values(numbers(0, 150))); !slices.Equal(got, want) {
					t.Errorf("delivered %q, want %q", got, want)
				}
				if got := l.Channel("t", "c").DeferredCount; got != 1 {
					t.Errorf("%d deferred messages, want 1", got)
				}
				if got := l.bodies("alone", "c"); !slices.Equal(got, []string{"kept"}) {
					t.Errorf("the topic without a channel delivered %q, want kept", got)
				}
			})
		})
	}
}

// A start can be interrupted after it has written the rescued messages, and before it has removed their file.
func TestRescuedMessagesThatAreAlsoOnDiskCanAllBeFinished(t *testing.T) {
	volume := onSharedVolume(t)
	inLab(t, volume, func(l *lab) {
		const count = 50
		other, rescued := filepath.Join(l.opts.DataPath, "other"), filepath.Join(l.opts.DataPath, "nsqd.rescued.dat")
		r := newDeliveryRig(l, 0)
		r.put(count, 'm', 10_000, 0)
		l.loseReserveSlack()
		l.Shutdown()

		r.check(errors.Join(os.Remove(other), os.Link(rescued, rescued+".kept")))
		newLab(l.T, volume).Shutdown()
		r.check(os.Rename(rescued+".kept", rescued))
		takeFreeSpace(l.T, l.opts.DataPath)
		time.Sleep(time.Second) // IDs come from the clock

		r = newDeliveryRig(newLab(l.T, volume), 2*count)
		var inFlight []Delivery
		r.consume(2*count, func(d Delivery) { inFlight = append(inFlight, d) })
		for _, d := range inFlight {
			r.fin(d)
		}
		if left := r.counts(); len(inFlight) < count || left.InFlightCount != 0 || left.Depth != 0 {
			l.T.Errorf("after %d deliveries, %d messages are in flight and %d are queued", len(inFlight), left.InFlightCount, left.Depth)
		}
		r.check(os.Remove(other))
	})
}

func TestShutdownLosesNothingWhileAnotherProgramKeepsWriting(t *testing.T) {
	volume := onSharedVolume(t)
	o := testkit.Options(t)
	volume(o)
	s := newMachine(t).newNSQD(o, nil)
	if err := s.Open(); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	const topics, each = 20, 60
	for i := range topics {
		topic, err := s.Topic(fmt.Sprint("t", i))
		if err == nil {
			err = topic.Publish(slices.Repeat([][]byte{make([]byte, 10_000)}, each), 0)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	takeFreeSpace(t, s.opts.DataPath)
	other, err := os.OpenFile(filepath.Join(s.opts.DataPath, "other"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	var stop atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for block := make([]byte, 64<<10); !stop.Load(); {
			other.Write(block)
		}
	})
	err = s.Close()
	stop.Store(true)
	writer.Wait()
	other.Close()
	if err != nil && !datadir.IsFull(err) { // the queues' positions may lack space
		t.Error(err)
	}
	if got := startServer(t, volume).topics.unfinishedCount(); got != topics*each {
		t.Errorf("%d messages after the restart, want %d; the shutdown returned: %v", got, topics*each, err)
	}
	os.Remove(other.Name()) // the reserve may be gone, and the final shutdown writes the positions
}
