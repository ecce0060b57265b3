package nsqtest

import "syscall"

// AwaitForks waits until the child processes that other tests are starting have called exec. Until
// then, they hold copies of all descriptors, which keep closed ports bound and closed files locked.
func AwaitForks() {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
}
