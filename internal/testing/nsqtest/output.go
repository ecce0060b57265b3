package nsqtest

import (
	"bytes"
	"regexp"
	"sync"
	"testing"
	"time"
)

// Output captures the output of a program under test, which may keep writing after the test
// ends. The zero value is empty.
type Output struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

// Write implements io.Writer.
func (o *Output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.Write(p)
}

func (o *Output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.String()
}

// Await waits until the output matches pattern. It returns the last submatch, or the whole
// match if there is no group. It fails the test after Timeout.
func (o *Output) Await(t testing.TB, pattern string) string {
	t.Helper()
	re := regexp.MustCompile(pattern)
	var m []string
	poll := Poll{Timeout: Timeout, Interval: 5 * time.Millisecond}
	if !poll.Try(func() bool { m = re.FindStringSubmatch(o.String()); return m != nil }) {
		t.Fatalf("timed out waiting for %q in:\n%s", pattern, o)
	}
	return m[len(m)-1]
}

// ShowIfFailed logs the output at the end of a test that failed.
func (o *Output) ShowIfFailed(t testing.TB) {
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("output:\n%s", o)
		}
	})
}
