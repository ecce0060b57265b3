package logline

import (
	"fmt"
	"io"
	"log"
	"os"
	"slices"

	"github.com/hashicorp/go-hclog"
)

// Options configure a logger.
type Options struct {
	Prefix string    // --log-prefix, put before each stock line; "" for none
	Level  Level     // --log-level; 0 is info
	Format string    // --log-format: "stock" or "json"; "" is stock
	Output io.Writer // nil is os.Stderr; each line is one Write, one at a time
}

// New returns a logger that writes messages of opts.Level and above.
//
// The "stock" format is "<prefix>2006/01/02 15:04:05.000000 LEVEL: name: message key=value
// ...", with local time and upstream NSQ's levels DEBUG, INFO, WARNING, ERROR and FATAL.
// Ambiguous values are quoted, and control characters are escaped everywhere, so that a
// message cannot forge a line. The "json" format is hclog's; a Fatal message has level error
// and "fatal": true.
//
// SetLevel on the logger, or on any logger derived from it, changes all of them. A call at a
// disabled level costs one comparison. New fails only for an unknown Format.
func New(opts Options) (hclog.Logger, error) {
	out := opts.Output
	if out == nil {
		out = os.Stderr
	}
	var sink hclog.SinkAdapter
	switch opts.Format {
	case "", "stock":
		sink = &stockSink{prefix: opts.Prefix, out: out}
	case "json":
		sink = jsonSink{hclog.NewSinkAdapter(&hclog.LoggerOptions{Output: out, JSONFormat: true, Level: hclog.Trace})}
	default:
		return nil, fmt.Errorf("invalid log format %q (stock, json)", opts.Format)
	}
	base := hclog.New(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Level(opts.Level)})
	return &logger{base, sink}, nil
}

// A logger passes messages to its sink. The embedded Logger only stores the name, the implied
// arguments and the level; it writes nothing.
type logger struct {
	hclog.Logger
	sink hclog.SinkAdapter
}

func (l *logger) Log(level hclog.Level, msg string, args ...any) {
	if level < l.GetLevel() {
		return
	}
	l.sink.Accept(l.Name(), level, msg, slices.Concat(l.ImpliedArgs(), args)...)
}

func (l *logger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }
func (l *logger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }
func (l *logger) Info(msg string, args ...any)  { l.Log(hclog.Info, msg, args...) }
func (l *logger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l *logger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *logger) With(args ...any) hclog.Logger {
	return &logger{l.Logger.With(args...), l.sink}
}

func (l *logger) Named(name string) hclog.Logger {
	return &logger{l.Logger.Named(name), l.sink}
}

func (l *logger) ResetNamed(name string) hclog.Logger {
	return &logger{l.Logger.ResetNamed(name), l.sink}
}

func (l *logger) StandardLogger(opts *hclog.StandardLoggerOptions) *log.Logger {
	return log.New(l.StandardWriter(opts), "", 0)
}

// StandardWriter reuses the level detection of hclog's writer. That writer requires a logger
// created by hclog, so it gets a disabled one that forwards every message to l.
func (l *logger) StandardWriter(opts *hclog.StandardLoggerOptions) io.Writer {
	if opts == nil {
		opts = &hclog.StandardLoggerOptions{}
	}
	pass := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Off})
	pass.RegisterSink(passTo{l})
	return pass.StandardWriter(opts)
}

// passTo is a sink that forwards messages to a logger.
type passTo struct{ *logger }

func (p passTo) Accept(_ string, level hclog.Level, msg string, args ...any) {
	p.Log(level, msg, args...)
}

// jsonSink adds the Fatal level to hclog's JSON sink.
type jsonSink struct{ hclog.SinkAdapter }

func (s jsonSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	if level == Fatal {
		level = hclog.Error
		args = append(args, "fatal", true)
	}
	s.SinkAdapter.Accept(name, level, msg, args...)
}
