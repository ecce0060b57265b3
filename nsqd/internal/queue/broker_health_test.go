package queue

import (
	"io"
	"testing"

	"nsqraft/nsqd/internal/testkit"
)

func TestHTTPUnhealthy(t *testing.T) {
	s := openServer(t, testkit.Options(t))
	c := testkit.NewHTTPClient(t, s.Server)
	s.health.failed("t", io.ErrShortWrite)
	defer s.health.succeeded("t")
	for request, want := range map[string]string{
		"GET /ping":   "500 NOK - short write",
		"GET /livez":  "200 OK",
		"GET /readyz": "503 NOK - disk: short write",
	} {
		if got := c.Ask(request, nil); got != want {
			t.Errorf("%s: got %s, want %s", request, got, want)
		}
	}
	if got := c.Stats("").Health; got != "NOK - short write" {
		t.Errorf("health: got %s", got)
	}
}
