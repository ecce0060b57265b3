package testkit

import (
	"bytes"
	"io"
	"os"
	"sync"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/logline"
)

// A LogBuffer collects log output. It is safe for concurrent use.
type LogBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *LogBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *LogBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

// A Test is the part of testing.TB that Log needs. A *rapid.T also implements it.
type Test interface {
	Fatal(...any)
	Output() io.Writer
}

// Log returns a logger that writes errors to the output of t, which is shown if the test fails. If
// NSQD_LOG is set, it writes all levels to stderr instead.
func Log(t Test) hclog.Logger {
	level, out := hclog.Error, t.Output()
	if os.Getenv("NSQD_LOG") != "" {
		level, out = hclog.Debug, os.Stderr
	}
	log, err := logline.New(logline.Options{Level: logline.Level(level), Output: out})
	if err != nil {
		t.Fatal(err)
	}
	return log
}
