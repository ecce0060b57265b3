//go:build unix && !linux

package localcluster

import (
	"os"
	"syscall"
)

// childAttributes puts a child in its own process group, so that Ctrl-C reaches only the
// parent.
func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

func pause(child *os.Process) error { return child.Signal(syscall.SIGSTOP) }

func resume(child *os.Process) error { return child.Signal(syscall.SIGCONT) }
