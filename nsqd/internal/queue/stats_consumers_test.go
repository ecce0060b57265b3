package queue

import (
	"slices"
	"testing"
	"time"

	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/stats"
	"nsqraft/internal/testing/seeded"
)

// subscribeFor is subscribe with the given message timeout, for a test that reads the consumers' statistics.
func (l *lab) subscribeFor(timeout time.Duration) *Consumer {
	l.T.Helper()
	co, err := l.Subscribe("t", "c", ConsumerConfig{Timeout: timeout, Evict: func() {}, Describe: func() stats.Client { return stats.Client{} }})
	if err != nil {
		l.T.Fatal(err)
	}
	return co
}

// deliver publishes n messages, and has co take as many.
func (l *lab) deliver(co *Consumer, n int) []Delivery {
	l.T.Helper()
	l.Publish("t", slices.Repeat([]string{"m"}, n)...)
	co.SetReady(co.inFlight + int64(n))
	taken := takeAll(co)
	co.SetReady(0)
	return taken
}

// oldestInFlight returns that age for each consumer of t/c, or -1 if it is not reported.
func (l *lab) oldestInFlight() (ages []float64) {
	for _, client := range l.Channel("t", "c").Clients {
		ages = append(ages, -1)
		if client.OldestInFlight != nil {
			ages[len(ages)-1] = *client.OldestInFlight
		}
	}
	return ages
}

func TestOldestInFlightOfEachConsumerMatchesAllItsMessages(t *testing.T) {
	for seed, touchLimit := range []time.Duration{time.Hour, 30 * time.Second, 20 * time.Second, 15 * time.Second} {
		r := seeded.Rand(t, 1, uint64(seed))
		inLab(t, unsyncedWith(10_000), func(l *lab) {
			consumers := []*Consumer{l.subscribeFor(20 * time.Second), l.subscribeFor(20 * time.Second), l.subscribeFor(7 * time.Second)}
			c := consumers[0].channel
			for step := range 400 {
				i := r.IntN(len(consumers))
				co := consumers[i]
				c.mu.Lock()
				own := slices.DeleteFunc(c.flights.all(), func(m *Message) bool { return m.consumer != co })
				c.mu.Unlock()

				var err error
				switch action := r.IntN(20); {
				case action == 0:
					co.Unsubscribe(false)
					consumers = append(slices.Delete(consumers, i, i+1), l.subscribeFor(time.Duration(co.timeout)))
				case action < 5 || len(own) == 0:
					l.deliver(co, 1+r.IntN(3))
				case action < 13:
					err = co.Touch(own[r.IntN(len(own))].ID, touchLimit)
				case action < 15:
					err = co.Requeue(own[r.IntN(len(own))].ID, 0)
				default:
					finishOne(co, Delivery{ID: own[r.IntN(len(own))].ID})
				}
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Duration(r.IntN(3)) * 250 * time.Millisecond)

				got, want := l.oldestInFlight(), make([]float64, len(consumers))
				c.mu.Lock()
				for _, m := range c.flights.all() {
					if i := slices.Index(consumers, m.consumer); i >= 0 {
						want[i] = max(want[i], progress.Seconds(time.Duration(c.env.clock()-m.sent)))
					}
				}
				c.mu.Unlock()
				if !slices.Equal(got, want) {
					t.Fatalf("TOUCH limit %v, step %d: got the ages %v, want %v", touchLimit, step, got, want)
				}
			}
		})
	}
}

func TestOldestInFlightIsExactOrOmittedBeyondTheScanLimit(t *testing.T) {
	inLab(t, unsyncedWith(2*flightsScanned), func(l *lab) {
		var consumers []*Consumer
		for range 5 {
			consumers = append(consumers, l.subscribeFor(time.Minute))
		}
		touchesOld, hoards, young, touchesYoung := consumers[0], consumers[1], consumers[2], consumers[3]

		old := l.deliver(touchesOld, 1)
		time.Sleep(time.Second)
		hoard := l.deliver(hoards, flightsScanned+10*flightsScannedPerConsumer)
		time.Sleep(time.Second)
		l.deliver(young, 1)
		l.deliver(touchesYoung, 1)
		time.Sleep(time.Second)
		for co, d := range map[*Consumer]Delivery{touchesOld: old[0], touchesYoung: l.deliver(touchesYoung, 1)[0]} {
			if err := co.Touch(d.ID, time.Hour); err != nil {
				t.Fatal(err)
			}
		}
		if got, want := l.oldestInFlight(), []float64{3, 2, -1, -1, 0}; !slices.Equal(got, want) {
			t.Errorf("beyond the limit: got the ages %v, want %v", got, want)
		}

		for _, d := range hoard[:10*flightsScannedPerConsumer] {
			finishOne(hoards, d)
		}
		if got, want := l.oldestInFlight(), []float64{3, 2, 1, 1, 0}; !slices.Equal(got, want) {
			t.Errorf("within the limit: got the ages %v, want %v", got, want)
		}
	})
}

func TestTouchedDeliveriesStayBoundedWithoutStats(t *testing.T) {
	inLab(t, unsyncedWith(100), func(l *lab) {
		co := l.subscribeFor(time.Minute)
		stuck := l.deliver(co, 1)[0]
		for range 50 {
			d := l.deliver(co, 1)[0]
			for _, id := range []MessageID{stuck.ID, d.ID, d.ID} {
				if err := co.Touch(id, time.Hour); err != nil {
					t.Fatal(err)
				}
			}
			finishOne(co, d)
		}
		if n := len(co.touched); n > 5 {
			t.Errorf("got %d touched deliveries for at most 2 in-flight messages, want at most 5", n)
		}
	})
}

func TestFinishRateOfAConsumerCoversTheLastSeconds(t *testing.T) {
	inLab(t, unsyncedWith(100), func(l *lab) {
		co := l.subscribeFor(time.Minute)
		for _, phase := range []struct {
			seconds, perSecond int
			want               float64
		}{{0, 0, 0}, {3, 4, 4}, {22, 4, 4}, {5, 0, 2}, {10, 0, 0}, {20, 1, 1}, {35, 0, 0}, {5, 2, 1}} {
			for range phase.seconds {
				for range phase.perSecond {
					finishOne(co, l.deliver(co, 1)[0])
				}
				time.Sleep(time.Second)
			}
			if got := *l.Channel("t", "c").Clients[0].FinishRate; got != phase.want {
				t.Errorf("after %d s at %d finishes/s: got the rate %v, want %v", phase.seconds, phase.perSecond, got, phase.want)
			}
		}
	})
}
