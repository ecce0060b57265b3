package testkit

import (
	"bytes"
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

// Log returns a logger that writes errors to stderr, or all levels if NSQD_LOG is set.
func Log(t interface{ Fatal(...any) }) hclog.Logger {
	level := hclog.Error
	if os.Getenv("NSQD_LOG") != "" {
		level = hclog.Debug
	}
	log, err := logline.New(logline.Options{Level: logline.Level(level), Output: os.Stderr})
	if err != nil {
		t.Fatal(err)
	}
	return log
}
