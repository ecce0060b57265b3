package queue

import (
	"math"
	"testing"
	"time"
)

func TestOnlyManyDeferredMessagesShareWakeUps(t *testing.T) {
	const messages = 100 // one is due in each millisecond
	for name, tt := range map[string]struct {
		others, parkFrom int
		wakeUps          int
		late             time.Duration
	}{
		"few":         {0, parkThreshold, messages, 0},
		"many":        {coalesceDeferred, parkThreshold, 5, deferredInterval},
		"many parked": {coalesceDeferred, 0, 5, deferredInterval},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, withoutMemoryQueue, func(l *lab) {
				r := newParkingRig(l, tt.parkFrom)
				first := time.Now().Add(time.Second)
				for i := range messages {
					r.put(1, byte(i), 1, time.Second+time.Duration(i)*time.Millisecond)
				}
				for range tt.others {
					r.put(1, math.MaxUint8, 1, time.Hour)
				}
				r.consume(1, r.unexpected)
				r.sleep(time.Second - time.Millisecond)
				wakeUps := make(map[int]bool)
				for step := range 2 * messages {
					r.consume(math.MaxInt, func(d Delivery) {
						if late := time.Since(first) - time.Duration(d.Body[0])*time.Millisecond; late < 0 || late > tt.late {
							l.T.Errorf("message %d is %v late, want 0 to %v", d.Body[0], late, tt.late)
						}
						wakeUps[step] = true
						r.fin(d)
					})
					r.sleep(time.Millisecond)
				}
				if finished := r.counts().FinishCount; finished != messages || len(wakeUps) != tt.wakeUps {
					l.T.Errorf("%d messages were delivered in %d wake-ups, want %d in %d", finished, len(wakeUps), messages, tt.wakeUps)
				}
			})
		})
	}
}
