package queue

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	checks "nsqraft/internal/admin/health"
	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/options"
)

// A serialHandler processes its deliveries in order and finishes each, as go-nsq does.
type serialHandler struct {
	co      *Consumer
	pending []Delivery
	spent   int // seconds, on pending[0]
}

// step simulates one second in which a message needs the given number of seconds.
func (h *serialHandler) step(seconds int) {
	const clientAttempts = 5
	h.pending = append(h.pending, h.co.Take(nil)...)
	for len(h.pending) > 0 && (h.spent >= seconds || h.pending[0].Attempts > clientAttempts) {
		h.co.Finish([]MessageID{h.pending[0].ID}, func(MessageID, error) {})
		h.pending, h.spent = append(h.pending[1:], h.co.Take(nil)...), 0
	}
	if len(h.pending) > 0 {
		h.spent++
	}
	time.Sleep(time.Second)
	synctest.Wait()
}

func TestHandlerThatAlwaysFinishesLateHasASteadyVerdict(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		handler, period int // seconds; the timeout is 10
		maxInFlight     int64
		deadLetters     bool
	}{
		{12, 5, 1, false}, {12, 30, 1, false}, {12, 30, 1, true}, {15, 20, 10, false}, {15, 20, 10, true}, {25, 200, 1, false},
	} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			inLab(t, func(*options.Options) {}, func(l *lab) {
				w := &workload{lab: l, routes: l.Server.Routes()}
				topic, err := l.Topic("t")
				if err != nil {
					l.T.Fatal(err)
				}
				if w.target, err = topic.Channel("c"); err != nil {
					l.T.Fatal(err)
				}
				if tt.deadLetters {
					l.setPolicies(policy.Policy{Selector: policy.Selector{Topic: "t"}, MaxAttempts: 5, DeadLetterTopic: "dead"})
				}
				w.setConsumers(1)
				h := serialHandler{co: w.consumers[0]}
				h.co.SetReady(tt.maxInFlight)

				for second := range 500 {
					if second%tt.period == 0 {
						w.post("m")
					}
					h.step(tt.handler)
					if second < 11 || second%3 != 0 {
						continue
					}
					if got := w.alarms(new(checks.Checker), false); !slices.Equal(got, []string{"time-outs"}) {
						l.T.Fatalf("after %d s, the problems are %q; want time-outs", second, got)
					}
				}
				if !w.exported("time-outs") {
					l.T.Error("/metrics lacks the problem")
				}

				for range 120 {
					w.post("m")
					h.step(0)
				}
				if got := w.alarms(new(checks.Checker), false); got != nil {
					l.T.Errorf("after the repair, the problems are %q", got)
				}
			})
		})
	}
}
