//go:build !linux

package env

import (
	"context"
	"errors"
	"time"
)

func straceMissing() string { return "system call faults require Linux and strace" }

// A syscallFault is a system call fault. This platform supports none.
type syscallFault struct{}

var logFull, logHung syscallFault

func slowSync(time.Duration) syscallFault { return syscallFault{} }

func injectSyscallFault(context.Context, int, syscallFault) (undo, bool, error) {
	return nil, false, errors.New(straceMissing())
}
