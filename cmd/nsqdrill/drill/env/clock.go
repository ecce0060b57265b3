package env

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// clockOf returns by how much the clock of a node is ahead of ours, to the second.
func clockOf(ctx context.Context, n Node) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	a, err := ask(ctx, askWithin, http.MethodGet, n, "/ping")
	if err != nil {
		return 0, err
	}
	date, err := http.ParseTime(a.header.Get("Date"))
	if err != nil {
		return 0, fmt.Errorf("parse the Date header from %s: %w", n.Name, err)
	}
	return time.Until(date), nil
}

// isOff says whether the clock of a node, which may be about to start, is ahead of ours by d.
func isOff(ctx context.Context, n Node, d time.Duration) bool {
	for begun := time.Now(); time.Since(begun) < answersWithin && ctx.Err() == nil; time.Sleep(readyPause) {
		if off, err := clockOf(ctx, n); err == nil {
			return (off - d).Abs() < 5*time.Second
		}
	}
	return false
}

// answersWithin bounds how long a process that was started may take until it answers.
const answersWithin = 10 * time.Second
