package localcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// A Role identifies the program that a process runs.
type Role int

const (
	Lookupd Role = iota
	NSQD
	Admin
)

// program returns the name of the binary.
func (r Role) program() string { return [...]string{"nsqlookupd", "nsqd", "nsqadmin"}[r] }

func (r Role) String() string { return r.program() }

// A State tells whether a process is down, running or paused.
type State int

const (
	Down State = iota
	Running
	Paused
)

func (s State) String() string { return [...]string{"down", "running", "paused"}[s] }

// ErrDown is returned by operations that require a running process.
var ErrDown = errors.New("is not running")

// A Process is one daemon, which can be stopped and restarted with the same arguments. Start,
// StartBy, Kill, Stop, Pause and Resume must not be called concurrently on one Process. The
// other methods may be called at any time.
type Process struct {
	// Read-only after Open.

	Name string // n1, n2, ...; nsqd1, nsqd2, ...; nsqadmin
	Role Role
	TCP  string // address; nsqadmin has none
	HTTP string // address
	Raft string // address for the other members; only for a replicated nsqlookupd
	Log  string // log file; each start appends to it

	MinTimeout time.Duration // Config.MinTimeout
	Data       string        // data directory; "" for nsqadmin and unreplicated nsqlookupds

	DirectTCP string // where the process itself listens; it differs from TCP with Config.ClientProxies

	path    string // changed only by Run
	args    []string
	begin   func(*exec.Cmd) error
	proxies []*proxy
	ended   chan<- Exit

	mu  sync.Mutex
	run *run // nil while it is down
}

// A run is one execution of a process, from start to exit.
type run struct {
	cmd    *exec.Cmd
	exited chan struct{} // closed when the process has exited and been reaped
	asked  atomic.Bool   // the exit was requested
	paused atomic.Bool
}

// An Exit describes an unexpected exit of a process.
type Exit struct {
	Process *Process
	At      time.Time
	How     string // such as "exit status 1" or "signal: killed"
	LogEnd  string // last lines of its log
}

// Start starts a process that is down, and does not wait until it listens.
func (p *Process) Start() error { return p.StartBy(p.begin) }

// Begin starts cmd on the host of p. It is for use by the function passed to StartBy.
func (p *Process) Begin(cmd *exec.Cmd) error { return p.begin(cmd) }

// Run sets the executable for the next Start; the arguments stay the same. The process must be
// down.
func (p *Process) Run(path string) { p.path = path }

// StartBy is like Start but calls begin to start the command, so that the caller can modify
// the process before it runs.
func (p *Process) StartBy(begin func(*exec.Cmd) error) error {
	if p.current() != nil {
		return fmt.Errorf("start %s: it is already running", p.Name)
	}

	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	defer log.Close() // the child has its own copy

	for _, proxy := range p.proxies {
		if err := proxy.listen(); err != nil {
			p.refuse()
			return fmt.Errorf("start %s: %w", p.Name, err)
		}
	}

	r := &run{cmd: exec.Command(p.path, p.args...), exited: make(chan struct{})}
	r.cmd.Stdout, r.cmd.Stderr = log, log
	r.cmd.Env = cleanEnvironment()
	r.cmd.SysProcAttr = childAttributes()
	if err := begin(r.cmd); err != nil {
		p.refuse()
		return fmt.Errorf("start %s: %w", p.Name, err)
	}

	p.mu.Lock()
	p.run = r
	p.mu.Unlock()
	go p.wait(r)
	return nil
}

// refuse makes the proxies of p refuse new connections.
func (p *Process) refuse() {
	for _, proxy := range p.proxies {
		proxy.refuse()
	}
}

// wait reaps r, marks p as down, and reports the exit if it was not requested.
func (p *Process) wait(r *run) {
	r.cmd.Wait() // its status is in ProcessState
	p.refuse()
	p.mu.Lock()
	p.run = nil
	p.mu.Unlock()
	if !r.asked.Load() {
		select {
		case p.ended <- Exit{p, time.Now(), r.cmd.ProcessState.String(), p.LogEnd(logEndLines)}:
		default: // the buffer is full; drop the event
		}
	}
	close(r.exited)
}

// current returns the current run, or nil if p is down.
func (p *Process) current() *run {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.run
}

// State returns the current state of p.
func (p *Process) State() State {
	r := p.current()
	switch {
	case r == nil:
		return Down
	case r.paused.Load():
		return Paused
	default:
		return Running
	}
}

// PID returns the process id, 0 while p is down.
func (p *Process) PID() int {
	if r := p.current(); r != nil {
		return r.cmd.Process.Pid
	}
	return 0
}

// Kill sends SIGKILL and waits for p to exit. It returns ErrDown if p is not running.
func (p *Process) Kill() error {
	r := p.current()
	if r == nil {
		return fmt.Errorf("kill %s: it %w", p.Name, ErrDown)
	}
	r.asked.Store(true)
	r.cmd.Process.Kill() // an error means that it has already exited
	<-r.exited
	return nil
}

// Stop sends SIGTERM, resumes p if it is paused, and waits for it to exit. If ctx expires
// first, Stop kills p and returns an error. A non-zero exit status is also an error.
func (p *Process) Stop(ctx context.Context) error {
	r := p.current()
	if r == nil {
		return fmt.Errorf("stop %s: it %w", p.Name, ErrDown)
	}
	r.asked.Store(true)
	r.cmd.Process.Signal(syscall.SIGTERM) // an error means that it has already exited
	r.resume()                            // if this fails, the process is killed after the timeout
	if p.ends(ctx, r) {
		return fmt.Errorf("stop %s: it did not exit in time and was killed", p.Name)
	}
	if !r.cmd.ProcessState.Success() {
		return fmt.Errorf("stop %s: it exited with %s", p.Name, r.cmd.ProcessState)
	}
	return nil
}

// StopBy is like Stop but calls ask to request the exit. Having to kill p is reported in
// killed, not as an error.
func (p *Process) StopBy(ctx context.Context, ask func() error) (killed bool, err error) {
	r := p.current()
	if r == nil {
		return false, fmt.Errorf("stop %s: it %w", p.Name, ErrDown)
	}
	r.asked.Store(true)
	if err := ask(); err != nil {
		r.asked.Store(false)
		return false, fmt.Errorf("ask %s to exit: %w", p.Name, err)
	}
	return p.ends(ctx, r), nil
}

// ends waits for r to exit, and kills it if ctx expires first.
func (p *Process) ends(ctx context.Context, r *run) (killed bool) {
	select {
	case <-r.exited:
		return false
	case <-ctx.Done():
		p.Kill()
		return true
	}
}

// Pause suspends p with SIGSTOP. Its connections stay open.
func (p *Process) Pause() error {
	r := p.current()
	if r == nil {
		return fmt.Errorf("pause %s: it %w", p.Name, ErrDown)
	}
	r.paused.Store(true)
	if err := pause(r.cmd.Process); err != nil {
		r.paused.Store(false)
		return fmt.Errorf("pause %s: %w", p.Name, err)
	}
	return nil
}

// Resume continues a paused process. It does nothing if p is not paused.
func (p *Process) Resume() error {
	r := p.current()
	if r == nil {
		return fmt.Errorf("resume %s: it %w", p.Name, ErrDown)
	}
	if err := r.resume(); err != nil {
		return fmt.Errorf("resume %s: %w", p.Name, err)
	}
	return nil
}

func (r *run) resume() error {
	if !r.paused.Load() {
		return nil
	}
	err := resume(r.cmd.Process)
	r.paused.Store(false)
	return err
}

const (
	logEndLines = 10
	maxLogEnd   = 16 << 10
)

// LogEnd returns up to the given number of lines, and at most 16 KiB, from the end of p's log.
func (p *Process) LogEnd(lines int) string {
	f, err := os.Open(p.Log)
	if err != nil {
		return ""
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return ""
	}
	text := make([]byte, min(info.Size(), maxLogEnd))
	n, _ := f.ReadAt(text, info.Size()-int64(len(text)))
	all := strings.Split(strings.TrimRight(string(text[:n]), "\n"), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
