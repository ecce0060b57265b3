package logline

import (
	"fmt"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// Fatal is the level of a message that explains why the process exits:
//
//	log.Log(logline.Fatal, "failed to listen", "err", err)
//
// hclog has no such level. A Fatal message is always written. Logging it does not exit the
// process.
const Fatal = hclog.Off

// A Level is the minimum severity to log, as set by --log-level. Its text form is debug, info,
// warn, error or fatal, and is case-insensitive.
type Level hclog.Level

// UnmarshalText implements encoding.TextUnmarshaler.
func (l *Level) UnmarshalText(text []byte) error {
	switch strings.ToLower(string(text)) {
	case "debug":
		*l = Level(hclog.Debug)
	case "info":
		*l = Level(hclog.Info)
	case "warn":
		*l = Level(hclog.Warn)
	case "error":
		*l = Level(hclog.Error)
	case "fatal":
		*l = Level(Fatal)
	default:
		return fmt.Errorf("invalid log level %q (debug, info, warn, error, fatal)", text)
	}
	return nil
}

// String returns the text of l.
func (l Level) String() string {
	switch hclog.Level(l) {
	case hclog.Trace, hclog.Debug:
		return "debug"
	case hclog.NoLevel, hclog.Info:
		return "info"
	case hclog.Warn:
		return "warn"
	case hclog.Error:
		return "error"
	default:
		return "fatal"
	}
}
