package env

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// clockOf returns how far n's clock is ahead of the local clock, with a resolution of one
// second.
func clockOf(ctx context.Context, n Node) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	a, err := ask(ctx, askWithin, http.MethodGet, n, "/ping")
	if err != nil {
		return 0, err
	}
	date, err := http.ParseTime(a.Header.Get("Date"))
	if err != nil {
		return 0, fmt.Errorf("parse the Date header from %s: %w", n.Name, err)
	}
	return time.Until(date), nil
}

// clockIsOffset reports whether n's clock is ahead of the local clock by about d. It waits up to
// answersWithin for n to start.
func clockIsOffset(ctx context.Context, n Node, d time.Duration) bool {
	for begun := time.Now(); time.Since(begun) < answersWithin && ctx.Err() == nil; time.Sleep(readyPause) {
		if off, err := clockOf(ctx, n); err == nil {
			return (off - d).Abs() < 5*time.Second
		}
	}
	return false
}

// answersWithin is the timeout for a new process to respond.
const answersWithin = 10 * time.Second
