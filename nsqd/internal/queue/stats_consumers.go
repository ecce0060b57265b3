package queue

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"time"

	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/stats"
)

const (
	// rateStep is how often a consumer's finish count is sampled. Its rate covers one to two steps.
	rateStep = int64(10 * time.Second)

	// The search for the consumers' oldest messages holds the channel's mutex. It visits at most
	// flightsScanned messages of a flightList, and flightsScannedPerConsumer more for each consumer.
	flightsScanned            = 1 << 15
	flightsScannedPerConsumer = 32
)

// consumerStatsLocked returns the statistics of the channel's consumers.
func (c *Channel) consumerStatsLocked() []stats.Client {
	now := c.env.clock()
	oldest := c.oldestDeliveriesLocked()
	clients := make([]stats.Client, len(c.consumers))
	for i, co := range c.consumers {
		client := &clients[i]
		*client = co.describe()
		co.countLocked(client, c.env.started)
		client.FinishRate = new(co.finishRate(now))
		if sent, known := oldest[co]; known {
			client.OldestInFlight = new(progress.Seconds(time.Duration(now - sent)))
		}
	}
	return clients
}

// finishSamples holds a consumer's finish counts at the start of the current rateStep and of the previous one.
// The steps are counted from the subscription.
type finishSamples struct {
	step              int64
	previous, current uint64
}

// sampleFinishes updates co.finishes for now, by queueEnv.clock. It must be called before co.finished rises.
func (co *Consumer) sampleFinishes(now int64) {
	switch s, step := &co.finishes, (now-co.subscribed)/rateStep; {
	case step == s.step+1:
		*s = finishSamples{step, s.current, co.finished}
	case step > s.step:
		*s = finishSamples{step, co.finished, co.finished}
	}
}

// finishRate returns the consumer's finishes per second since the start of the previous rateStep.
func (co *Consumer) finishRate(now int64) float64 {
	co.sampleFinishes(now)
	since := co.subscribed + max(0, co.finishes.step-1)*rateStep
	seconds := max(time.Second, time.Duration(now-since)).Seconds()
	return math.Round(float64(co.finished-co.finishes.previous)/seconds*100) / 100
}

// oldestDeliveriesLocked returns when each consumer received its oldest in-flight message, by queueEnv.clock.
// The time is math.MaxInt64 if it has none. A consumer is missing if too many older messages are in flight.
//
// A flightList is in the order of delivery, except for touched messages, which Consumer.touched covers.
func (c *Channel) oldestDeliveriesLocked() map[*Consumer]int64 {
	busy := make(map[*flightList]int) // consumers with messages in flight
	for _, co := range c.consumers {
		if co.inFlight > 0 {
			busy[co.flightList]++
		}
	}

	first := make(map[*Consumer]int64, len(c.consumers))
	horizon := make(map[*flightList]int64) // the untouched messages that were not visited are no older
	for l, missing := range busy {
		m := l.first
		for n := flightsScanned + flightsScannedPerConsumer*missing; m != nil && missing > 0 && n > 0; m, n = m.next, n-1 {
			movedForward := m.due < m.sent+l.timeout // by a TOUCH, if --max-msg-timeout is less than the timeout
			if _, seen := first[m.consumer]; !seen && !movedForward && !m.consumer.unsubscribed {
				first[m.consumer] = m.sent
				missing--
			}
		}
		horizon[l] = math.MaxInt64
		if m != nil {
			horizon[l] = m.due - l.timeout
		}
	}

	for _, co := range c.consumers {
		touched := c.oldestTouchedLocked(co)
		if sent, seen := first[co]; seen {
			first[co] = min(sent, touched)
		} else if co.inFlight == 0 || touched <= horizon[co.flightList] {
			first[co] = touched
		}
	}
	return first
}

// A touchedDelivery identifies a delivery for which the consumer has sent TOUCH.
type touchedDelivery struct {
	sent int64 // by queueEnv.clock
	id   MessageID
}

func (d touchedDelivery) compare(other touchedDelivery) int {
	return cmp.Or(cmp.Compare(d.sent, other.sent), bytes.Compare(d.id[:], other.id[:]))
}

// noteTouchLocked adds the in-flight message m to the touched deliveries of its consumer. Ended deliveries are
// removed here and by oldestTouchedLocked, so that FIN and REQ have no work to do.
func (c *Channel) noteTouchLocked(m *Message) {
	co := m.consumer
	if int64(len(co.touched)) > 2*co.inFlight {
		co.touched = slices.DeleteFunc(co.touched, func(d touchedDelivery) bool { return c.endedLocked(co, d) })
	}
	d := touchedDelivery{m.sent, m.ID}
	if i, found := slices.BinarySearchFunc(co.touched, d, touchedDelivery.compare); !found {
		co.touched = slices.Insert(co.touched, i, d)
	}
}

// oldestTouchedLocked returns when co received its oldest touched in-flight message, or math.MaxInt64.
func (c *Channel) oldestTouchedLocked(co *Consumer) int64 {
	for ; len(co.touched) > 0; co.touched = co.touched[1:] {
		if d := co.touched[0]; !c.endedLocked(co, d) {
			return d.sent
		}
	}
	return math.MaxInt64
}

// endedLocked reports whether the delivery d to co is no longer in flight.
func (c *Channel) endedLocked(co *Consumer, d touchedDelivery) bool {
	m, err := c.inFlightLocked(co, d.id)
	return err != nil || m.sent != d.sent
}
