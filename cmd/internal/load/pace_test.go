package load

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestPaceLimitsTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPace(10)
		send := func(n int) time.Duration {
			begun := time.Now()
			for n > 0 {
				due := p.Wait(t.Context(), n)
				if due == 0 {
					t.Fatal("Wait = 0 before cancellation")
				}
				p.Sent(due)
				n -= due
			}
			return time.Since(begun)
		}
		if took := send(21); took != 2*time.Second {
			t.Errorf("21 messages at 10 per second took %v, want 2s", took)
		}
		time.Sleep(time.Hour)
		if took := send(21); took != time.Second {
			t.Errorf("21 messages after a pause took %v, want 1s", took)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if due := p.Wait(ctx, 1); due != 0 {
			t.Errorf("Wait = %d after cancellation, want 0", due)
		}
	})
}

func TestPaceAllowsOnlyTheMessagesThatAreDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPace(4)
		start := time.Now()
		for _, step := range []struct {
			idle, at time.Duration
			due      int
		}{{0, 0, 1}, {0, 250 * time.Millisecond, 1}, {time.Second, 1250 * time.Millisecond, 4}} {
			time.Sleep(step.idle)
			due := p.Wait(t.Context(), 100)
			if at := time.Since(start); due != step.due || at != step.at {
				t.Errorf("%d messages are due after %v, want %d after %v", due, at, step.due, step.at)
			}
			p.Sent(due)
		}
	})
}
