package daemon

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"regexp"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/logline"
	"nsqraft/internal/server/reload"
	"nsqraft/internal/testing/nsqtest"
)

// fakeServer records which of its methods were called.
type fakeServer struct {
	drained   chan struct{}
	failed    chan error
	draining  bool
	quiet     bool // a drain completes immediately
	closed    bool
	closeErr  error
	openErr   error
	reloadErr error // returned by Reload
	drains    bool
	reloads   int
	status    reload.Status
}

func newFakeServer() *fakeServer {
	return &fakeServer{drained: make(chan struct{}), failed: make(chan error, 1)}
}

func (s *fakeServer) Close() error             { s.closed = true; return s.closeErr }
func (s *fakeServer) Failed() <-chan error     { return s.failed }
func (s *fakeServer) Open() error              { return s.openErr }
func (s *fakeServer) Reload() error            { s.reloads++; return s.reloadErr }
func (s *fakeServer) Drained() <-chan struct{} { return s.drained }

func (s *fakeServer) ConfigReloaded(file string, err error) { s.status.ConfigReloaded(file, err) }

func (s *fakeServer) BeginDrain() bool {
	if !s.drains || s.draining {
		return false
	}
	s.draining = true
	if s.quiet {
		close(s.drained)
	}
	return true
}

func TestSignals(t *testing.T) {
	const hup, intr, term = syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM
	tests := []struct {
		name    string
		signals []os.Signal
		drain   bool
		prepare func(*fakeServer)
		code    int
		drained bool
		reloads int
	}{
		{"SIGINT", []os.Signal{intr}, false, nil, 0, false, 0},
		{"SIGTERM", []os.Signal{term}, false, nil, 0, false, 0},
		{"SIGHUP only reloads", []os.Signal{hup, hup, term}, false, nil, 0, false, 2},
		{"drain, and a second signal", []os.Signal{term, hup, term}, true, nil, 0, true, 1},
		{"drain, and SIGINT", []os.Signal{term, intr}, true, nil, 0, true, 0},
		{"drain completes", []os.Signal{term}, true, func(s *fakeServer) { s.quiet = true }, 0, true, 0},
		{"SIGINT does not drain", []os.Signal{intr}, true, nil, 0, false, 0},
		{"drain requested through the API", nil, false, func(s *fakeServer) { close(s.drained) }, 0, false, 0},
		{"server fails", nil, false, func(s *fakeServer) { s.failed <- errors.New("x") }, 1, false, 0},
		{"Close fails", []os.Signal{term}, false, func(s *fakeServer) { s.closeErr = errors.New("disk full") }, 1, false, 0},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := newFakeServer()
			s.drains = tt.drain
			signals := make(chan os.Signal, len(tt.signals))
			for _, sig := range tt.signals {
				signals <- sig
			}
			if tt.prepare != nil {
				tt.prepare(s)
			}
			reloads := 0
			code, _ := (&Program{Keeps: true}).serve(s, signals, hclog.NewNullLogger(), func() error { reloads++; return errors.New("bad file") })
			if code != tt.code || !s.closed || reloads != tt.reloads {
				t.Errorf("exit code %d, closed %v, %d reloads, want %d, true, %d", code, s.closed, reloads, tt.code, tt.reloads)
			}
			if s.draining != tt.drained {
				t.Errorf("drained %v, want %v", s.draining, tt.drained)
			}
		})
	}
}

type fakeOptions struct {
	LogLevel logline.Level `flag:"log-level"`
	Size     int           `flag:"size"`
	Token    string        `flag:"token"`
	checkErr error
}

func (o *fakeOptions) Check() ([]string, error) {
	if o.Size < 0 {
		return nil, errors.New("--size must not be negative")
	}
	o.Size++ // an adjusted value is not a change
	return nil, o.checkErr
}

func (o *fakeOptions) Common() Common { return Common{LogLevel: o.LogLevel} }

// With NSQ_CONFIG_EXIT_CODE, a supervisor can distinguish an invalid configuration from other
// failures.
func TestExitCodeOfInvalidConfiguration(t *testing.T) {
	invalid := errors.New("invalid options")
	for name, tt := range map[string]struct {
		args           []string
		checkErr       error // returned by Check
		openErr        error
		defaultCode    int
		configuredCode int
	}{
		"unknown flag": {args: []string{"--colour=red"}, defaultCode: 2, configuredCode: 78},
		"no such file": {args: []string{"--config=/does/not/exist"}, defaultCode: 1, configuredCode: 78},
		"invalid":      {checkErr: invalid, defaultCode: 1, configuredCode: 78},
		"cannot open":  {openErr: syscall.ENOSPC, defaultCode: 1, configuredCode: 1},
		"help":         {args: []string{"--help"}},
	} {
		t.Run(name, func(t *testing.T) {
			p := &Program{
				Name: "x", Version: "1",
				Defaults: func() Options { return &fakeOptions{LogLevel: logline.Level(hclog.Info), checkErr: tt.checkErr} },
				New:      func(Options, hclog.Logger) Server { s := newFakeServer(); s.openErr = tt.openErr; return s },
			}
			for value, want := range map[string]int{"": tt.defaultCode, "78": tt.configuredCode, "0": tt.defaultCode, "256": tt.defaultCode, "x": tt.defaultCode} {
				env := func(key string) (string, bool) {
					v, ok := map[string]string{configExitVariable: value}[key]
					return v, ok
				}
				if code := p.Run(tt.args, env, new(bytes.Buffer), new(bytes.Buffer)); code != want {
					t.Errorf("%s=%s: exit code %d, want %d", configExitVariable, value, code, want)
				}
			}
		})
	}
}

func TestPermissionErrorNamesTheUser(t *testing.T) {
	p := &Program{
		Name: "x", Version: "1",
		Defaults: func() Options { return &fakeOptions{LogLevel: logline.Level(hclog.Info)} },
		New: func(Options, hclog.Logger) Server {
			s := newFakeServer()
			s.openErr = &os.PathError{Op: "open", Path: "/etc/nsq/x.key", Err: syscall.EACCES}
			return s
		},
	}
	var stderr nsqtest.Output
	p.Run(nil, func(string) (string, bool) { return "", false }, new(bytes.Buffer), &stderr)
	for _, want := range []string{fmt.Sprint("runs as user ", os.Geteuid()), "give that user access to /etc/nsq/x.key"} {
		stderr.Await(t, regexp.QuoteMeta(want)) // Run waits only briefly for its last log lines
	}
}
