// Package ctxtime provides a sleep that a context can cancel.
package ctxtime

import (
	"context"
	"time"
)

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool { return SleepOrStop(ctx.Done(), d) }

// SleepOrStop waits for d. It returns false if stop is closed first.
func SleepOrStop(stop <-chan struct{}, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-stop:
		return false
	}
}
