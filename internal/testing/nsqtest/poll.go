package nsqtest

import (
	"testing"
	"time"
)

// Timeout is the limit for a wait on the real clock, and the value for a timeout of a daemon or
// client that must not expire in a test. Only a test that fails waits this long.
const Timeout = 2 * time.Minute

// A Poll repeats a check until it succeeds, and fails the test if the timeout expires first.
// Inside a testing/synctest bubble, it uses the bubble's clock.
type Poll struct {
	Timeout  time.Duration
	Interval time.Duration // pause between two checks
}

// Until waits until ok returns true. what describes the condition in the failure message.
func (p Poll) Until(t testing.TB, what string, ok func() bool) {
	t.Helper()
	if !p.Try(ok) {
		t.Fatalf("not within %v: %s", p.Timeout, what)
	}
}

// NoError waits until check returns nil. The failure message contains the last error.
func (p Poll) NoError(t testing.TB, check func() error) {
	t.Helper()
	var err error
	if !p.Try(func() bool { err = check(); return err == nil }) {
		t.Fatalf("not within %v: %v", p.Timeout, err)
	}
}

// Try reports whether ok returned true within the timeout, for callers that report the failure
// themselves. It calls ok at least once.
func (p Poll) Try(ok func() bool) bool {
	for deadline := time.Now().Add(p.Timeout); !ok(); time.Sleep(p.Interval) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}
