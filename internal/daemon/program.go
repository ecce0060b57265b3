package daemon

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/config"
	"nsqraft/internal/logline"
	"nsqraft/internal/mask"
)

// ErrRestart is what a Server cannot go on with if it is to be closed and made anew.
var ErrRestart = errors.New("the server must restart")

// A Server is what a Program runs.
type Server interface {
	Open() error
	Close() error         // stops in good order
	Failed() <-chan error // what it cannot go on with; ErrRestart
	Reload() error        // reads certificates and the like anew; after an error nothing has changed
}

// A Drainer is a Server that may go on for a while when it is to end.
type Drainer interface {
	Server
	BeginDrain() bool         // on SIGTERM; false: it is to be closed at once
	Drained() <-chan struct{} // it is to be closed now, also if somebody else began it
}

// Options are a pointer to the struct of a program's options, for config.Load.
type Options interface {
	Check() (warnings []string, err error)
	Common() Common
}

// Common are the options that a Program itself looks at.
type Common struct {
	LogPrefix   string
	LogLevel    logline.Level
	LogFormat   string
	CheckHealth string       // a URL: ask it and end; empty: run
	Instead     func() error // done before the program ends; nil: run
}

// A Program is a daemon: flags, signals and exit codes around a Server. SIGINT and SIGTERM
// stop it, SIGHUP reloads, SIGPIPE is ignored.
type Program struct {
	Name, Version string
	Defaults      func() Options
	New           func(Options, hclog.Logger) Server
	Keeps         bool // the server is closed in good order after a failure too
}

// configExitVariable names the variable with the exit code for a configuration that is refused.
// Without it the codes are stock's, which other failures have too: 1, and 2 for wrong flags. A
// supervisor that sets it can tell what a new start may mend from what it cannot.
const configExitVariable = "NSQ_CONFIG_EXIT_CODE"

// refusal returns the exit code for a configuration that is refused, for which stock has another.
func refusal(env func(string) (string, bool), stocks int) int {
	value, _ := env(configExitVariable)
	if code, err := strconv.ParseUint(value, 10, 8); err == nil && code > 0 {
		return int(code)
	}
	return stocks
}

// Run is the whole program. It returns the exit code: 0 after SIGINT or SIGTERM, 1 if it
// cannot start, must not go on or could not stop in good order, 2 for wrong flags; for those and
// other options that make no sense what refusal says.
func (p *Program) Run(args []string, env func(string) (string, bool), stdout, stderr io.Writer) int {
	// By default, writing to a closed log pipe kills the process before it can save its data.
	signal.Ignore(syscall.SIGPIPE)
	opts, remarks, err := p.load(args, env, stderr)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case errors.Is(err, config.ErrVersion):
		fmt.Fprintln(stdout, Version(p.Name, p.Version))
		return 0
	case errors.Is(err, config.ErrUsage):
		return refusal(env, 2)
	}
	common := opts.Common()
	lines := logline.NewQueue(stderr)
	defer lines.Close()
	log, logErr := logline.New(logline.Options{Prefix: common.LogPrefix, Level: common.LogLevel, Format: common.LogFormat, Output: lines})
	if logErr != nil {
		log, _ = logline.New(logline.Options{Prefix: common.LogPrefix, Output: lines})
		err = errors.Join(err, fmt.Errorf("--log-format: %w", logErr))
	}
	if err != nil {
		log.Log(logline.Fatal, err.Error())
		return refusal(env, 1)
	}
	if common.CheckHealth != "" {
		return CheckHealth(common.CheckHealth, stderr)
	}
	if common.Instead != nil {
		if err := common.Instead(); err != nil {
			log.Log(logline.Fatal, err.Error())
			return 1
		}
		return 0
	}
	remarks.Log(log)
	// Before Open: a signal that comes meanwhile stops what Open has begun.
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer signal.Stop(signals)
	failed := func(err error) { log.Log(logline.Fatal, "failed to instantiate "+p.Name+" - "+mask.Text(err.Error())) } // stock's words
	warnings, err := opts.Check()
	if err != nil {
		failed(err)
		return refusal(env, 1)
	}
	config.Remarks{Warnings: warnings}.Log(log)
	for {
		server, err := p.open(opts, log)
		if err != nil {
			failed(err)
			return 1
		}
		code, again := p.serve(server, signals, log, func() error { return p.reload(args, env, stderr, server, log) })
		if !again {
			return code
		}
	}
}

func (p *Program) load(args []string, env func(string) (string, bool), stderr io.Writer) (Options, config.Remarks, error) {
	opts := p.Defaults()
	remarks, err := config.Load(p.Name, opts, args, env, stderr)
	return opts, remarks, err
}

func (p *Program) open(opts Options, log hclog.Logger) (Server, error) {
	log.Info(Version(p.Name, p.Version))
	server := p.New(opts, log)
	return server, server.Open()
}

// serve waits for a signal, for the end of a drain, or for the server to give up. It returns
// the exit code, or that another server is to take the place of this one, which is closed.
func (p *Program) serve(s Server, signals <-chan os.Signal, log hclog.Logger, reload func() error) (code int, again bool) {
	var drained <-chan struct{}
	drainer, drains := s.(Drainer)
	if drains {
		drained = drainer.Drained()
	}
	for {
		select {
		case sig := <-signals:
			if sig == syscall.SIGHUP {
				if err := reload(); err != nil {
					log.Error("reload failed, nothing was changed", "err", err)
				}
				continue
			}
			if drains && sig == syscall.SIGTERM && drainer.BeginDrain() {
				continue
			}
			return stop(s, log), false
		case <-drained:
			return stop(s, log), false
		case err := <-s.Failed():
			if errors.Is(err, ErrRestart) {
				code := stop(s, log)
				return code, code == 0
			}
			log.Log(logline.Fatal, "stopped", "err", err)
			if p.Keeps {
				stop(s, log)
			}
			return 1, false
		}
	}
}

func stop(s Server, log hclog.Logger) int {
	if err := s.Close(); err != nil {
		log.Error("stopped with an error", "err", err)
		return 1
	}
	return 0
}

// reload takes over what may change in a running server: the log level, and what the
// server reads anew.
func (p *Program) reload(args []string, env func(string) (string, bool), stderr io.Writer, s Server, log hclog.Logger) error {
	opts, remarks, err := p.load(args, env, stderr)
	if err != nil {
		return err
	}
	remarks.Log(log)
	if err := s.Reload(); err != nil {
		return err
	}
	level := opts.Common().LogLevel
	log.SetLevel(hclog.Level(level))
	log.Info("reloaded", "log_level", level.String())
	return nil
}
