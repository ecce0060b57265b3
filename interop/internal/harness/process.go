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

// A Process is one program started by a test, which shows its log if it fails. It does not
// outlive the test.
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
		if *RaceOurs {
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

// MustStop ends the process with SIGTERM, and wants status 0.
func (p *Process) MustStop() {
	p.T.Helper()
	p.MustSignal(syscall.SIGTERM)
	p.WantExit(0)
}

// WantExit waits until the process ends, and wants that status.
func (p *Process) WantExit(status int) {
	p.T.Helper()
	got, err := p.Wait(EndTimeout)
	if err != nil {
		p.T.Fatal(err)
	}
	if got != status {
		p.T.Errorf("%s ended with status %d, want %d:\n%s", p.Name, got, status, host.Tail(p.Log, 10))
	}
}

// EndTimeout is how long a process may take to end once it has to.
const EndTimeout = 20 * time.Second

// LogSize returns how long the process's log is now.
func (p *Process) LogSize() int64 {
	info, err := os.Stat(p.Log)
	if err != nil {
		return 0 // it has not started yet
	}
	return info.Size()
}

// Logs returns a check that the process's log has text in it, beyond its first
// from bytes.
func (p *Process) Logs(text string, from int64) func() error {
	return func() error {
		b, err := os.ReadFile(p.Log)
		if err == nil && !bytes.Contains(b[from:], []byte(text)) {
			err = fmt.Errorf("%s does not say %q", p.Name, text)
		}
		return err
	}
}

// FreeAddr returns a loopback address at which nothing listens and that no
// other test, in any test binary, is given until this test has ended.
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

// Restart starts a process with other flags, whether it runs or not.
func (p *Process) Restart(changed ...string) {
	p.T.Helper()
	if p.Started() {
		p.MustStop()
	}
	p.Args = (&Node{Process: p}).With(changed...)
	p.MustStart()
}

// Memory returns what the process holds in memory, in MiB; 0 where nobody knows.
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

// RefusalOf is refusal for another program than today's.
func RefusalOf(t *testing.T, name, bin string, args []string) string {
	t.Helper()
	p := NewProcess(t, name, bin, args...)
	p.MustStart()
	return p.LastLogLine()
}

// LastLogLine waits for the process to exit with status 1, and returns its FATAL or last log line.
func (p *Process) LastLogLine() string {
	p.T.Helper()
	p.WantExit(1)
	// What other goroutines were saying may come behind it.
	for line := range strings.Lines(string(host.Tail(p.Log, 3))) {
		if strings.Contains(line, " FATAL: ") {
			return line
		}
	}
	return string(host.Tail(p.Log, 1))
}

// AllowFiles raises this process's limit of open files to at least n.
func AllowFiles(n uint64) error {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return err
	}
	limit.Cur, limit.Max = max(limit.Cur, n), max(limit.Max, n)
	return syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)
}
