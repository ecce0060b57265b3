package load

import (
	"context"
	"time"

	"nsqraft/internal/ctxtime"
)

// maxInterval keeps the interval of a tiny rate from overflowing.
const maxInterval = 100 * 365 * 24 * time.Hour

// A Pace limits the message rate. After an idle period it allows a burst of up to one second's
// worth of messages, as upstream's to_nsq does.
type Pace struct {
	interval time.Duration // between two messages; 0 means no limit
	next     time.Time     // when the next message is due
}

// NewPace returns a Pace for rate messages per second. It has no limit unless rate is positive.
func NewPace(rate float64) *Pace {
	if rate > 0 {
		return &Pace{interval: time.Duration(min(float64(time.Second)/rate, float64(maxInterval)))}
	}
	return new(Pace)
}

// Wait blocks until a message may be sent, and returns how many of the available messages may be
// sent now. It returns 0 if ctx is canceled.
func (p *Pace) Wait(ctx context.Context, available int) int {
	if ctx.Err() != nil {
		return 0
	}
	if p.interval == 0 {
		return available
	}

	now := time.Now()
	switch {
	case p.next.IsZero():
		p.next = now
	case p.next.Before(now.Add(-time.Second)):
		p.next = now.Add(-time.Second)
	}
	if early := p.next.Sub(now); early > 0 && !ctxtime.Sleep(ctx, early) {
		return 0
	}
	return int(min(1+int64(time.Since(p.next)/p.interval), int64(available)))
}

// Sent counts n messages against the rate.
func (p *Pace) Sent(n int) { p.next = p.next.Add(time.Duration(n) * p.interval) }
