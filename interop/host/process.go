package host

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// StopTimeout is how long Stop waits for a process to exit after SIGTERM.
const StopTimeout = 15 * time.Second

// A Process is a program that can be stopped and started again. It does not outlive its parent
// process. It is not safe for concurrent use.
type Process struct {
	Name string // name in error messages
	Bin  string
	Args []string
	Log  string    // path of the file to which the program's output is appended
	In   io.Reader // standard input; nil: none
	Out  io.Writer // standard output; nil: the log

	// Both are nil unless Started reports true.
	cmd    *exec.Cmd
	exited chan struct{} // closed once cmd has been waited for
}

// Start starts the process; it does not wait for it to listen.
func (p *Process) Start() error {
	if p.cmd != nil {
		return fmt.Errorf("start %s: it is already running", p.Name)
	}
	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close() // the child has its own copy
	cmd := exec.Command(p.Bin, p.Args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = p.In, log, log
	if p.Out != nil {
		cmd.Stdout = p.Out
	}
	cmd.SysProcAttr = DieWithParent()
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		cmd.Wait() // its status is in cmd.ProcessState
	}()
	p.cmd, p.exited = cmd, exited
	return nil
}

// Started reports whether Start has succeeded with no later Kill, Stop or Wait. It remains true if
// the process exits by itself.
func (p *Process) Started() bool { return p.cmd != nil }

// Alive returns an error if the process has exited or was not started.
func (p *Process) Alive() error {
	if p.cmd == nil {
		return fmt.Errorf("%s is not running", p.Name)
	}
	select {
	case <-p.exited:
		return fmt.Errorf("%s exited: %v\n%s", p.Name, p.cmd.ProcessState, Tail(p.Log, 20))
	default:
		return nil
	}
}

// PID returns the process ID. It panics unless Started reports true.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Signal sends a signal to the process. It returns an error if the process is not running.
func (p *Process) Signal(sig os.Signal) error {
	if err := p.Alive(); err != nil {
		return err
	}
	return p.cmd.Process.Signal(sig)
}

// Kill sends SIGKILL and waits for the process to exit. The process need not be running.
func (p *Process) Kill() {
	if p.cmd == nil {
		return
	}
	p.cmd.Process.Kill() // an error means that the process has already exited
	<-p.exited
	p.cmd, p.exited = nil, nil
}

// Stop sends SIGTERM and waits for the process to exit. It returns an error if the exit status is
// not 0, or if the process has to be killed after StopTimeout.
func (p *Process) Stop() error {
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return fmt.Errorf("stop %s: %w", p.Name, err)
	}
	code, err := p.Wait(StopTimeout)
	if err == nil && code != 0 {
		err = fmt.Errorf("%s stopped with status %d", p.Name, code)
	}
	return err
}

// Wait waits for the started process to exit and returns its exit status. If the process does not
// exit within the given time, Wait kills it and returns an error.
func (p *Process) Wait(within time.Duration) (code int, err error) {
	select {
	case <-p.exited:
	case <-time.After(within):
		p.Kill()
		return 0, fmt.Errorf("%s is still running after %v", p.Name, within)
	}
	code = p.cmd.ProcessState.ExitCode()
	p.cmd, p.exited = nil, nil
	return code, nil
}

// Tail returns the last lines of a file, or the error text if the file cannot be read.
func Tail(path string, lines int) []byte {
	text, err := os.ReadFile(path)
	if err != nil {
		return []byte(err.Error())
	}
	all := bytes.SplitAfter(text, []byte("\n"))
	return bytes.Join(all[max(0, len(all)-1-lines):], nil)
}
