package host

import "syscall"

// DieWithParent returns attributes with which the kernel kills a child when its parent exits. This
// covers test timeouts and signals, which run no deferred functions.
func DieWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
