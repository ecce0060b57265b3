package replica

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoffRequiresLeaderChangesAndRepeatedDelays(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name      string
		wait, gap time.Duration
		waits     int
		stable    bool
		want      time.Duration
	}{
		{name: "short waits", wait: 100 * ms, waits: 50},
		{name: "stable leader", wait: 230 * ms, waits: 50, stable: true},
		{name: "one pause", wait: 3000 * ms, waits: 1},
		{name: "separate pauses", wait: 500 * ms, gap: 600 * ms, waits: 50},
		{name: "first step", wait: 900 * ms, gap: 20 * ms, waits: 2, want: 800 * ms},
		{name: "one election counts once", wait: 900 * ms, gap: 20 * ms, waits: 3, want: 800 * ms},
		{name: "second step", wait: 900 * ms, gap: 20 * ms, waits: 4, want: 1600 * ms},
		{name: "limited by the delays", wait: 230 * ms, gap: 20 * ms, waits: 50, want: 920 * ms},
		{name: "maximum", wait: 5000 * ms, waits: 50, want: maxBackoff},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &backoff{base: 200 * ms}
				var got time.Duration
				for range tt.waits {
					began := time.Now()
					time.Sleep(tt.wait)
					b.recordWait(began)
					b.recordWait(began) // the same pause
					got = b.update(tt.stable)
					time.Sleep(tt.gap)
				}
				if got != tt.want {
					t.Errorf("the backoff is %v, want %v", got, tt.want)
				}
				time.Sleep(backoffReset + ms)
				if got := b.update(false); got != 0 {
					t.Errorf("the backoff is %v after the delays have ended, want 0", got)
				}
			})
		})
	}
}
