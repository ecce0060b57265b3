package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// Inject attaches strace to the running process and applies action, such as "error=EIO" or
// "delay_enter=1000" (microseconds), to the system calls in the comma-separated list calls. The
// fault lasts until heal is called or the test ends. The test is skipped without root or strace.
func (p *Process) Inject(calls, action string) (heal func()) {
	p.T.Helper()
	strace, err := exec.LookPath("strace")
	if err != nil || os.Geteuid() != 0 {
		p.T.Skip("needs root and strace")
	}
	tracer := NewProcess(p.T, "strace", strace, "-f", "-o", os.DevNull, "-p", strconv.Itoa(p.PID()), "-e", "trace="+calls, "-e", "inject="+calls+":"+action)
	tracer.MustStart()
	Eventually(p.T, StartTimeout, "strace has attached to "+p.Name, func() error {
		if err := tracer.Alive(); err != nil {
			return err
		}
		tasks, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", p.PID()))
		for _, task := range tasks {
			if status, _ := os.ReadFile(task); strings.Contains(string(status), "TracerPid:\t0\n") { // a thread may be gone
				err = fmt.Errorf("%s has no tracer", task)
			}
		}
		return err
	})
	heal = sync.OnceFunc(func() {
		tracer.Signal(syscall.SIGTERM) // fails if strace has exited with the process
		tracer.Wait(ExitTimeout)       // kills it after the timeout, which also detaches it
	})
	p.T.Cleanup(heal)
	return heal
}
