package localcluster

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// childAttributes puts a child in its own process group, so that Ctrl-C reaches only the
// parent. The child is killed when the thread that started it exits. Go threads exit only with
// the process, unless a goroutine exits while locked to its thread.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// pause returns once the child has stopped.
func pause(child *os.Process) error {
	if err := child.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	for {
		err := unix.Waitid(unix.P_PID, child.Pid, nil, unix.WSTOPPED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

func resume(child *os.Process) error { return child.Signal(syscall.SIGCONT) }
