package queue

import (
	"bytes"
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"nsqraft/nsqd/internal/options"
)

// newParkingRig is newDeliveryRig for a channel that parks from the given weight on.
func newParkingRig(l *lab, threshold int) *deliveryRig {
	r := newDeliveryRig(l, 100)
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	r.c.backlog.parkThreshold = threshold
	return r
}

func (r *deliveryRig) unexpected(d Delivery) { r.T.Errorf("message %s is delivered early", d.ID) }

// resident returns the number of ready and deferred messages in memory.
func (r *deliveryRig) resident() int {
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	return r.c.backlog.memory.len() + len(r.c.deferred.heap)
}

func TestDeferredBodiesStayOnDisk(t *testing.T) {
	const total, size, threshold = 10_000, 1000, 100
	for name, tt := range map[string]struct {
		delay    time.Duration // of the publish; otherwise the consumer requeues
		restart  bool
		attempts uint16
	}{
		"DPUB":            {time.Hour, false, 1},
		"REQ":             {0, false, 2},
		"REQ and restart": {0, true, 2},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, withoutMemoryQueue, func(l *lab) {
				r := newParkingRig(l, threshold)
				before := liveHeapBytes()
				r.put(total, 'd', size, tt.delay)
				r.consume(total, func(d Delivery) { r.req(d, time.Hour) })
				if grown, n := liveHeapBytes()-before, r.counts().DeferredCount; grown > total*size/5 || n != total {
					l.T.Errorf("%d messages are deferred in %d bytes, want %d in at most %d", n, grown, total, total*size/5)
				}
				if tt.restart {
					l.Shutdown()
					r = newParkingRig(newLab(l.T, func(o *options.Options) { *o = *l.opts }), threshold)
				}
				r.sleep(time.Hour - time.Second)
				r.consume(1, r.unexpected)
				r.sleep(2 * time.Second)
				if n, s := r.resident(), r.counts(); n > 3*threshold || s.Depth != total || s.DeferredCount != 0 {
					l.T.Errorf("when all are due: %d in memory, depth %d, %d deferred; want at most %d, %d, 0", n, s.Depth, s.DeferredCount, 3*threshold, total)
				}
				seen, body := make(map[MessageID]bool), bytes.Repeat([]byte{'d'}, size)
				r.consume(math.MaxInt, func(d Delivery) {
					if seen[d.ID] || d.Attempts != tt.attempts || !bytes.Equal(d.Body, body) {
						l.T.Fatalf("message %s: duplicate %v, attempts %d, body %.10q", d.ID, seen[d.ID], d.Attempts, d.Body)
					}
					seen[d.ID] = true
					r.fin(d)
				})
				if len(seen) != total {
					l.T.Errorf("%d of %d messages were delivered", len(seen), total)
				}
			})
		})
	}
}

func TestParkedMessagesAreListedByDeadline(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		r := newParkingRig(l, 2)
		for _, minutes := range []byte("31524") {
			r.put(1, minutes, 1, time.Duration(minutes)*time.Minute)
		}
		listed, err := r.c.Messages(4)
		r.check(err)
		var got []byte
		for _, m := range listed {
			got = append(got, m.Body...)
		}
		if string(got) != "1234" || r.resident() != 2 {
			l.T.Errorf("listed %q with %d messages in memory, want 1234 and 2", got, r.resident())
		}
	})
}

func TestHurriedMessagesStayReadyAfterARestart(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		r := newParkingRig(l, 1)
		r.put(1, 'd', 1, time.Hour)
		r.put(1, 'r', 1, 0)
		r.consume(1, func(d Delivery) { r.req(d, time.Hour) })
		listed, err := r.c.Messages(2)
		r.check(err)
		_, err = r.c.change(l.T.Context(), []MessageID{listed[0].ID, listed[1].ID}, r.c.hurrying())
		r.check(err)
		l.Shutdown()
		r = newDeliveryRig(newLab(l.T, func(o *options.Options) { *o = *l.opts }), 2)
		r.consume(2, r.fin)
		if r.counts().FinishCount != 2 {
			l.T.Errorf("%d of 2 hurried messages were delivered", r.counts().FinishCount)
		}
	})
}

func TestDamageLosesOnlyTheDamagedParkedMessage(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		r := newParkingRig(l, 0)
		r.put(3, 'd', 10, time.Minute)
		r.consume(1, r.unexpected)
		path := filepath.Join(l.opts.DataPath, "t:c.diskqueue.000000.dat")
		content, err := os.ReadFile(path)
		r.check(err)
		content[frameHeader+10] = 0xff // the length of the second message
		r.check(os.WriteFile(path, content, 0o600))
		r.sleep(time.Minute + time.Second)
		r.consume(3, r.fin)
		_, err = os.Stat(path + ".bad")
		if s := r.counts(); s.FinishCount != 2 || s.DeferredCount != 0 || s.Progress.DiskBytes != 0 || err != nil {
			l.T.Errorf("%d finished, %d deferred, %d bytes retained, preserved file: %v; want 2, 0, 0 and a .bad file", s.FinishCount, s.DeferredCount, s.Progress.DiskBytes, err)
		}
	})
}
