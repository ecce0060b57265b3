package env

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// straceMissing returns the reason why strace cannot inject system call faults, or "".
func straceMissing() string {
	if _, err := exec.LookPath("strace"); err != nil {
		return "strace is required but not installed"
	}
	scope, err := os.ReadFile("/proc/sys/kernel/yama/ptrace_scope")
	if err == nil && strings.TrimSpace(string(scope)) != "0" && os.Geteuid() != 0 {
		return "attaching strace to a process requires root or kernel.yama.ptrace_scope=0"
	}
	return ""
}

// A syscallFault is a fault that strace injects into some system calls of a process.
type syscallFault struct {
	calls []string
	how   string   // strace's inject action
	shows []string // strace output that confirms the injection; any one suffices
}

// slowSync returns a syscallFault that delays each fsync by d.
func slowSync(d time.Duration) syscallFault {
	return syscallFault{[]string{"fsync", "fdatasync"}, fmt.Sprintf("delay_enter=%d", d.Microseconds()), []string{"(DELAYED)"}}
}

// These affect only the Raft log, because a member uses pwrite64 for nothing else.
var (
	logFull = syscallFault{[]string{"pwrite64", "ftruncate", "fallocate"}, "error=ENOSPC", []string{"(INJECTED)"}}
	logHung = syscallFault{[]string{"pwrite64", "fsync", "fdatasync"}, "delay_enter=86400000000", []string{"pwrite64(", "sync("}}
)

const maxStraceOutput = 4 << 10 // bytes of strace output to keep

// injectedWithin is the timeout for the first affected system call. A member that is starting under
// strace on a busy machine can need several seconds to reach it.
const injectedWithin = 10 * time.Second

// injectSyscallFault attaches strace to a process to inject m. The undo stops strace, which detaches from
// the process.
func injectSyscallFault(ctx context.Context, pid int, m syscallFault) (undo, bool, error) {
	if pid == 0 {
		return nil, false, errors.New("the process is not running")
	}

	calls := strings.Join(m.calls, ",")
	cmd := exec.Command("strace", "-f", "-p", strconv.Itoa(pid), "-e", "trace="+calls, "-e", "inject="+calls+":"+m.how)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	out, err := cmd.StderrPipe()
	if err != nil {
		return nil, false, err
	}
	if err := cmd.Start(); err != nil {
		return nil, false, err
	}

	shown := make(chan struct{})
	over := make(chan string, 1)
	go func() { over <- m.listen(out, shown) }()
	end := func(context.Context) error {
		cmd.Process.Signal(syscall.SIGTERM) // fails if strace exited with the traced process
		var said string
		select {
		case said = <-over:
		case <-time.After(seenWithin): // strace occasionally waits for a thread that has exited
			cmd.Process.Kill() // this also detaches from the process
			said = <-over
		}
		over <- said // for a repeated call
		cmd.Wait()   // the error only reports the signal
		return nil
	}

	select {
	case <-shown:
		return end, true, nil
	case said := <-over:
		cmd.Wait() // strace's output is the better explanation
		return nil, false, fmt.Errorf("strace exited: %s", strings.TrimSpace(said))
	case <-time.After(injectedWithin): // the process made no such system call
	case <-ctx.Done():
	}
	return end, false, nil
}

// listen reads strace's output until EOF and returns its last maxStraceOutput bytes. It closes shown
// when the output confirms the injection.
func (f syscallFault) listen(out io.Reader, shown chan<- struct{}) (said string) {
	buf := make([]byte, maxStraceOutput)
	for {
		n, err := out.Read(buf)
		said += string(buf[:n])
		if shown != nil && slices.ContainsFunc(f.shows, func(s string) bool { return strings.Contains(said, s) }) {
			close(shown)
			shown = nil
		}
		said = said[max(0, len(said)-maxStraceOutput):]
		if err != nil {
			return said
		}
	}
}
