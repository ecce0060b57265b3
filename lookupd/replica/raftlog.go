package replica

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	// calmFor is how long repetitions of a log message are suppressed. A peer that is down causes
	// a dozen identical messages per second.
	calmFor = 30 * time.Second
	// maxCalm limits the tracked messages. When it is reached, all are forgotten.
	maxCalm = 256
)

// calmLogger rate-limits Raft's log. It writes the first occurrence of a message immediately, and
// repetitions within calmFor at debug level. The next occurrence after that includes their count.
// Messages with errVacated are dropped.
type calmLogger struct {
	hclog.Logger
	seen *seenLines
}

func newCalmLogger(log hclog.Logger) hclog.Logger {
	return &calmLogger{log, &seenLines{lines: make(map[string]*seenLine)}}
}

func (l *calmLogger) Info(msg string, args ...any)  { l.Log(hclog.Info, msg, args...) }
func (l *calmLogger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l *calmLogger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *calmLogger) Log(level hclog.Level, msg string, args ...any) {
	for _, arg := range args {
		if err, ok := arg.(error); ok && errors.Is(err, errVacated) {
			return
		}
	}
	repeated, pass := l.seen.note(lineKey(msg, args), time.Now())
	switch {
	case !pass:
		l.Logger.Log(hclog.Debug, msg, args...)
	case repeated > 0:
		l.Logger.Log(level, msg, append(args[:len(args):len(args)], "repeated", repeated)...)
	default:
		l.Logger.Log(level, msg, args...)
	}
}

func (l *calmLogger) With(args ...any) hclog.Logger {
	return &calmLogger{l.Logger.With(args...), l.seen}
}
func (l *calmLogger) Named(name string) hclog.Logger {
	return &calmLogger{l.Logger.Named(name), l.seen}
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

// note reports whether a message may be written now, and how often it was suppressed since it was
// last written.
func (s *seenLines) note(key string, now time.Time) (repeated int, pass bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	line, ok := s.lines[key]
	if ok && now.Sub(line.written) < calmFor {
		line.repeated++
		return 0, false
	}
	if !ok {
		if len(s.lines) >= maxCalm {
			clear(s.lines)
		}
		line = new(seenLine)
		s.lines[key] = line
	}
	repeated = line.repeated
	line.written, line.repeated = now, 0
	return repeated, true
}
