package queue

import (
	"io"
	"syscall"
	"testing"
	"time"

	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/testkit"
)

func TestWriteFailureShowsInProbesAndStats(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := openServer(t, testkit.Options(t))
		c := s.httpClient()
		s.health.FailedUntilSuccess("t", io.ErrShortWrite)
		defer s.health.Succeeded("t")
		for request, want := range map[string]string{
			"GET /ping":   "500 NOK - short write",
			"GET /livez":  "200 OK",
			"GET /readyz": "503 NOK - disk: short write",
		} {
			if got := c.Call(request, nil); got != want {
				t.Errorf("%s: got %s, want %s", request, got, want)
			}
		}
		if got := c.Stats("").Health; got != "NOK - short write" {
			t.Errorf("health is %q, want %q", got, "NOK - short write")
		}
	})
}

// An unhealthy nsqd receives no publishes and no copies, so no write to the failed queue would follow.
func TestHealthRecoversFromAnIOErrorWithoutAPublish(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.health.Failed("t", syscall.EIO)
		time.Sleep(2 * diskspace.ProbeInterval)
		if err := l.Health(); err != nil {
			t.Errorf("the server is still unhealthy: %v", err)
		}
	})
}
