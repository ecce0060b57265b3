package replica

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/lookupd/internal/replica/internal/peernet"
)

const (
	// repeatWindow is how long repetitions of a log message are suppressed. A peer that is down causes
	// a dozen identical messages per second.
	repeatWindow = 30 * time.Second
	// maxTrackedLines limits the tracked messages. When it is reached, all are forgotten.
	maxTrackedLines = 256
)

// rateLimitedLogger rate-limits Raft's log. It writes the first occurrence of a message
// immediately, and repetitions within repeatWindow at debug level. The next occurrence after that
// includes their count. Messages with peernet.ErrVacated are dropped.
type rateLimitedLogger struct {
	hclog.Logger
	seen *seenLines
}

func newRateLimitedLogger(log hclog.Logger) hclog.Logger {
	return &rateLimitedLogger{log, &seenLines{lines: make(map[string]*seenLine)}}
}

func (l *rateLimitedLogger) Info(msg string, args ...any)  { l.Log(hclog.Info, msg, args...) }
func (l *rateLimitedLogger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l *rateLimitedLogger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *rateLimitedLogger) Log(level hclog.Level, msg string, args ...any) {
	for _, arg := range args {
		if err, ok := arg.(error); ok && errors.Is(err, peernet.ErrVacated) {
			return
		}
	}
	if level <= hclog.Debug { // must not suppress the same message at a higher level
		l.Logger.Log(level, msg, args...)
		return
	}
	repeated, pass := l.seen.record(lineKey(msg, args), time.Now())
	switch {
	case !pass:
		l.Logger.Log(hclog.Debug, msg, args...)
	case repeated > 0:
		l.Logger.Log(level, msg, append(args[:len(args):len(args)], "repeated", repeated)...)
	default:
		l.Logger.Log(level, msg, args...)
	}
}

func (l *rateLimitedLogger) With(args ...any) hclog.Logger {
	return &rateLimitedLogger{l.Logger.With(args...), l.seen}
}
func (l *rateLimitedLogger) Named(name string) hclog.Logger {
	return &rateLimitedLogger{l.Logger.Named(name), l.seen}
}

// lineKey returns the key that identifies repetitions: the message and the peer that it concerns.
func lineKey(msg string, args []any) string {
	for i := 0; i+1 < len(args); i += 2 {
		switch args[i] {
		case "peer", "server-id", "target":
			return fmt.Sprint(msg, " ", args[i+1])
		}
	}
	return msg
}

type seenLines struct {
	mu    sync.Mutex
	lines map[string]*seenLine
}

type seenLine struct {
	written  time.Time
	repeated int // suppressed since written
}

// record reports whether a message may be written now, and how often it was suppressed since it was
// last written.
func (s *seenLines) record(key string, now time.Time) (repeated int, pass bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	line, ok := s.lines[key]
	if ok && now.Sub(line.written) < repeatWindow {
		line.repeated++
		return 0, false
	}
	if !ok {
		if len(s.lines) >= maxTrackedLines {
			clear(s.lines)
		}
		line = new(seenLine)
		s.lines[key] = line
	}
	repeated = line.repeated
	line.written = now
	line.repeated = 0
	return repeated, true
}
