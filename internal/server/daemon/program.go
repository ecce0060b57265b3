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

	"nsqraft/internal/cli/mask"
	"nsqraft/internal/fsutil"
	"nsqraft/internal/server/config"
	"nsqraft/internal/server/logline"
)

// ErrRestart, when sent on Server.Failed, makes the Program close the server and create a new
// one.
var ErrRestart = errors.New("the server must restart")

// A Server is the service that a Program runs.
type Server interface {
	Open() error
	Close() error         // shuts down gracefully
	Failed() <-chan error // delivers a fatal error or ErrRestart
	Reload() error        // reloads certificates and similar files; one that fails keeps its previous content

	// ConfigReloaded reports why the configuration file is not fully in effect, or nil if it is.
	ConfigReloaded(file string, err error)
}

// A Drainer is a Server that can keep running for a while before it shuts down.
type Drainer interface {
	Server
	BeginDrain() bool         // called on SIGTERM; false requests an immediate Close
	Drained() <-chan struct{} // signals the end of a drain, however it was started
}

// A flagReporter is a Server whose API lists the flags that had no effect.
type flagReporter interface {
	// FlagsIgnored receives config.Remarks.Ignored before Open.
	FlagsIgnored(names []string)
}

// Options is a pointer to a program's options struct, as config.Load requires.
type Options interface {
	Check() (warnings []string, err error)
	Common() Common
}

// Common holds the options that Program itself uses.
type Common struct {
	LogPrefix   string
	LogLevel    logline.Level
	LogFormat   string
	CheckHealth string // if set, check this URL and exit
}

// A Program runs a Server as a daemon, with flags, signals and exit codes. SIGINT and SIGTERM
// stop it, SIGHUP reloads it, and SIGPIPE is ignored.
type Program struct {
	Name, Version string
	Defaults      func() Options
	New           func(Options, hclog.Logger) Server
	Keeps         bool // close the server gracefully after a fatal error too
}

// configExitVariable names the environment variable that sets the exit code for an invalid
// configuration. The default codes are upstream NSQ's: 2 for invalid flags and otherwise 1, as
// for other failures. A supervisor sets the variable to recognize failures that a restart
// cannot fix.
const configExitVariable = "NSQ_CONFIG_EXIT_CODE"

// refusal returns the exit code for an invalid configuration: the value of configExitVariable
// if that is valid, and otherwise stocks, upstream NSQ's code.
func refusal(env func(string) (string, bool), stocks int) int {
	value, _ := env(configExitVariable)
	if code, err := strconv.ParseUint(value, 10, 8); err == nil && code > 0 {
		return int(code)
	}
	return stocks
}

// Run runs the daemon and returns its exit code. The code is 0 after SIGINT or SIGTERM, 2 for
// invalid flags, and 1 if the server fails to start, fails while running or fails to shut down
// gracefully. configExitVariable overrides the code for invalid flags and options.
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
		log.Log(logline.Fatal, explain(err))
		return refusal(env, 1)
	}
	if common.CheckHealth != "" {
		return CheckHealth(common.CheckHealth, stderr)
	}
	remarks.Log(log)
	// Subscribe before Open, so that a signal during startup causes a graceful shutdown.
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer signal.Stop(signals)
	failed := func(err error) {
		log.Log(logline.Fatal, "failed to instantiate "+p.Name+" - "+mask.Text(explain(err))) // upstream NSQ's wording
	}
	reloader := &configReloader{
		load: func() (Options, config.Remarks, error) { return p.load(args, env, stderr) },
		file: remarks.File, running: config.ValuesOf(opts), log: log,
	}
	warnings, err := opts.Check()
	if err != nil {
		failed(err)
		return refusal(env, 1)
	}
	config.Remarks{Warnings: warnings}.Log(log)
	for {
		server, err := p.open(opts, remarks.Ignored, log)
		if err != nil {
			failed(err)
			return 1
		}
		reloader.report(server) // after ErrRestart, the new server still has the options of the first
		code, again := p.serve(server, signals, log, func() error { return reloader.reload(server) })
		if !again {
			return code
		}
	}
}

// explain returns the text of err, with a remedy if it is a permission error.
func explain(err error) string { return fsutil.ExplainPermission(err, "").Error() }

func (p *Program) load(args []string, env func(string) (string, bool), stderr io.Writer) (Options, config.Remarks, error) {
	opts := p.Defaults()
	remarks, err := config.Load(p.Name, opts, args, env, stderr)
	return opts, remarks, err
}

func (p *Program) open(opts Options, ignored []string, log hclog.Logger) (Server, error) {
	log.Info(Version(p.Name, p.Version))
	server := p.New(opts, log)
	if reporter, ok := server.(flagReporter); ok {
		reporter.FlagsIgnored(ignored)
	}
	return server, server.Open()
}

// serve runs until a signal, the end of a drain or a server failure, and returns the exit
// code. If again is true, it has closed s and the caller must start a new server.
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
					log.Error("reload failed; the previous content of the file remains in use", "err", mask.Text(explain(err)))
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
