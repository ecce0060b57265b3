package nsqd

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/testkit"
)

// A logRecorder collects log output.
type logRecorder struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logRecorder) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

// await waits until one line of the log contains all of the words.
func (l *logRecorder) await(t *testing.T, words ...string) {
	t.Helper()
	var text string
	for deadline := time.Now().Add(nsqtest.Timeout); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		l.mu.Lock()
		text = l.b.String()
		l.mu.Unlock()
		for line := range strings.Lines(text) {
			has := true
			for _, w := range words {
				has = has && strings.Contains(line, w)
			}
			if has {
				return
			}
		}
	}
	t.Errorf("no line with %q in\n%s", words, text)
}

// Misconfigurations and protocol errors of clients appear in nsqd's log.
func TestConfigurationAndClientErrorsAreLogged(t *testing.T) {
	web := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(web.Close)
	logs := new(logRecorder)
	o := testkit.Options(t)
	o.LookupdTCPAddresses = []string{strings.TrimPrefix(web.URL, "http://")}
	s := testkit.New(o, hclog.New(&hclog.LoggerOptions{Output: logs}))
	if err := s.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	logs.await(t, "this address is an HTTP port; set --lookupd-tcp-address to nsqlookupd's --tcp-address")

	c := testkit.Dial(t, s, testkit.Sub("t", "c"), strings.Repeat("FIN 0123456789abcdef\n", 3))
	c.Want("OK")
	logs.await(t, "[ERROR]", "E_FIN_FAILED FIN 0123456789abcdef failed ID not in flight")
	testkit.Dial(t, s, "WHAT\n")
	logs.await(t, "[ERROR]", "exiting ioloop", "E_INVALID")
}
