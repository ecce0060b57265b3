package harness

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/host"
)

// A Process is a program started by a test. It is killed when the test ends. If the test failed,
// the end of the program's log is printed.
type Process struct {
	host.Process
	T testing.TB
}

// NewProcess prepares a process, without starting it.
func NewProcess(t testing.TB, name, bin string, args ...string) *Process {
	t.Helper()
	p := &Process{host.Process{Name: name, Bin: bin, Args: args, Log: filepath.Join(t.TempDir(), name+".log")}, t}
	t.Cleanup(func() {
		p.Kill()
		if *Race {
			p.wantNoRace()
		}
		if t.Failed() {
			t.Logf("log of %s:\n%s", name, host.Tail(p.Log, 80))
		}
	})
	return p
}

// wantNoRace fails the test if the race detector has written to the log.
func (p *Process) wantNoRace() {
	log, err := os.ReadFile(p.Log)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // never started
		p.T.Error(err)
	}
	if i := bytes.Index(log, []byte("WARNING: DATA RACE")); i >= 0 {
		p.T.Errorf("data race in %s:\n%s", p.Name, log[i:min(len(log), i+4000)])
	}
}

// MustStart starts the process; it does not wait for it to listen.
func (p *Process) MustStart() {
	p.T.Helper()
	if err := p.Start(); err != nil {
		p.T.Fatal(err)
	}
}

// MustSignal sends the process a signal.
func (p *Process) MustSignal(sig syscall.Signal) {
	p.T.Helper()
	if err := p.Signal(sig); err != nil {
		p.T.Fatalf("%v to %s: %v", sig, p.Name, err)
	}
}

// Halt sends SIGSTOP and waits until no thread of the process is running or in interruptible sleep.
// The signal alone takes effect later, so the process could still answer a request. Halt waits only
// on Linux.
//
// Call it before Volume.CutPower. Otherwise the process could act on a sync that was in progress
// when the ext4 journal shut down, which ext4 wrongly reports as successful.
func (p *Process) Halt() {
	p.T.Helper()
	p.MustSignal(syscall.SIGSTOP)
	Eventually(p.T, 10*time.Second, p.Name+" is halted", func() error {
		tasks, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.PID()))
		for _, task := range tasks {
			stat, _ := os.ReadFile(task) // a thread may be gone
			if _, state, _ := bytes.Cut(stat, []byte(") ")); bytes.HasPrefix(state, []byte("R")) || bytes.HasPrefix(state, []byte("S")) {
				err = fmt.Errorf("a thread is in state %c", state[0])
			}
		}
		return err
	})
}

// MustStop sends SIGTERM and fails the test unless the process exits with status 0.
func (p *Process) MustStop() {
	p.T.Helper()
	p.MustSignal(syscall.SIGTERM)
	p.WantExit(0)
}

// WantExit fails the test unless the process exits with the given status within ExitTimeout.
func (p *Process) WantExit(status int) {
	p.T.Helper()
	got, err := p.Wait(ExitTimeout)
	if err != nil {
		p.T.Fatal(err)
	}
	if got != status {
		p.T.Errorf("%s exited with status %d, want %d:\n%s", p.Name, got, status, host.Tail(p.Log, 10))
	}
}

// ExitTimeout limits the wait for a process to exit.
const ExitTimeout = 20 * time.Second

// LogSize returns the current size of the process's log in bytes.
func (p *Process) LogSize() int64 {
	info, err := os.Stat(p.Log)
	if err != nil {
		return 0 // it has not started yet
	}
	return info.Size()
}

// Logs returns a check that the process's log contains text at or after the byte offset from. from
// is 0 or an earlier result of LogSize.
func (p *Process) Logs(text string, from int64) func() error {
	return func() error {
		b, err := os.ReadFile(p.Log)
		if err == nil && !bytes.Contains(b[from:], []byte(text)) {
			err = fmt.Errorf("the log of %s does not contain %q", p.Name, text)
		}
		return err
	}
}

// FreeAddr returns an unused loopback address. The address is reserved until the test ends, so no
// other test in any test binary receives it.
func FreeAddr(t testing.TB) string {
	t.Helper()
	addr, reservation, err := host.ReserveAddress()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { reservation.Close() })
	return addr
}

// Eventually calls check until it returns nil. The test fails with check's last
// error if that takes longer than within.
func Eventually(t testing.TB, within time.Duration, what string, check func() error) {
	t.Helper()
	if err := host.Eventually(within, what, check); err != nil {
		t.Fatal(err)
	}
}

// Restart stops the process gracefully if it is running, applies changed to its arguments as
// Node.With does, and starts it. It does not wait for the process to listen.
func (p *Process) Restart(changed ...string) {
	p.T.Helper()
	if p.Started() {
		p.MustStop()
	}
	p.Args = (&Node{Process: p}).With(changed...)
	p.MustStart()
}

// Memory returns the resident set size of the process in MiB, or 0 if /proc does not report it. The
// process must have been started.
func (p *Process) Memory() int {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID()))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, "VmRSS:"); ok {
			kb, _ := strconv.Atoi(strings.Fields(rest)[0])
			return kb >> 10
		}
	}
	return 0
}

// StartError runs bin, which must exit with status 1, and returns its error as LastLogLine does.
func StartError(t *testing.T, name, bin string, args []string) string {
	t.Helper()
	p := NewProcess(t, name, bin, args...)
	p.MustStart()
	return p.LastLogLine()
}

// LastLogLine waits for the process to exit with status 1, and returns its FATAL or last log line.
func (p *Process) LastLogLine() string {
	p.T.Helper()
	p.WantExit(1)
	// Other goroutines may log after the FATAL line.
	for line := range strings.Lines(string(host.Tail(p.Log, 3))) {
		if strings.Contains(line, " FATAL: ") {
			return line
		}
	}
	return string(host.Tail(p.Log, 1))
}

// AllowFiles raises the test process's limit on open files to at least n.
func AllowFiles(n uint64) error {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return err
	}
	limit.Cur, limit.Max = max(limit.Cur, n), max(limit.Max, n)
	return syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)
}
