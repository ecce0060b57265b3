package timelimit

import (
	"testing"
	"time"
)

func TestMinimumRaisesOnlyShorterTimeouts(t *testing.T) {
	if got := Of(t.Context(), time.Second); got != time.Second {
		t.Errorf("without a minimum, 1s became %v", got)
	}
	ctx := WithMinimum(t.Context(), time.Minute)
	for timeout, want := range map[time.Duration]time.Duration{time.Second: time.Minute, time.Hour: time.Hour} {
		if got := Of(ctx, timeout); got != want {
			t.Errorf("with a minimum of 1m, %v became %v, want %v", timeout, got, want)
		}
	}
}
