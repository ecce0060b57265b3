package main

import (
	"errors"
	"fmt"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// withSlowFsyncs calls run, and adds delay to each fsync and fdatasync of run's goroutine, of the
// processes that this goroutine starts, and of their descendants. Concurrent calls wait concurrently, as
// on a network volume. run must end those processes. A delay other than 0 requires Linux 5.19.
//
// A seccomp filter suspends the two system calls until this process resumes them. Other system calls
// do not leave the kernel, and the delayed processes are not charged for the CPU time of the timer.
func withSlowFsyncs(delay time.Duration, run func() error) error {
	if delay == 0 {
		return run()
	}
	finished, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("delay fsyncs: %w", err)
	}
	defer unix.Close(finished)

	return onOwnThread(func() error {
		listener, err := suspendFsyncs()
		if err != nil {
			return fmt.Errorf("delay fsyncs with seccomp, which requires Linux 5.19: %w", err)
		}
		resumed := make(chan error, 1)
		go func() {
			defer unix.Close(listener) // fails the calls that are still suspended
			resumed <- onOwnThread(func() error { return resumeFsyncs(listener, finished, delay) })
		}()

		err = run()
		unix.Write(finished, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // fails only if the counter overflows
		return errors.Join(err, <-resumed)
	})
}

// onOwnThread calls run on a thread that no other goroutine uses afterwards.
func onOwnThread(run func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread()
		result <- run()
	}()
	return <-result
}

// suspendFsyncs installs the filter on the calling thread, and returns the file descriptor that
// reports the suspended calls.
func suspendFsyncs() (listener int, err error) {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the system call's number
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jt: 1},
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}

	// Without WAIT_KILLABLE_RECV, a signal would restart the delay. Without SPEC_ALLOW, some kernels
	// would slow down the processes with a mitigation for sandboxes.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV | unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return int(fd), nil
}

// resumeFsyncs resumes each call that listener reports after delay, until finished is readable.
// It waits with ppoll, because Go's timers can be a millisecond late.
func resumeFsyncs(listener, finished int, delay time.Duration) error {
	// A disk does not wait for a free core. Without root, this fails, and a busy machine adds to the delay.
	unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), -20) // best effort

	type call struct {
		id  uint64
		due time.Time
	}
	var suspended []call // oldest first
	for {
		var timeout *unix.Timespec
		if len(suspended) > 0 {
			timeout = new(unix.NsecToTimespec(max(0, time.Until(suspended[0].due).Nanoseconds())))
		}
		events := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}, {Fd: int32(finished), Events: unix.POLLIN}}
		if _, err := unix.Ppoll(events, timeout, nil); err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("wait for an fsync: %w", err)
		}
		if events[1].Revents != 0 {
			return nil
		}

		if events[0].Revents&unix.POLLIN != 0 {
			var notification [10]uint64 // struct seccomp_notif, which starts with the ID
			err := seccompIoctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&notification))
			if err == nil {
				suspended = append(suspended, call{notification[0], time.Now().Add(delay)})
			} else if !errors.Is(err, unix.ENOENT) { // ENOENT: the caller was interrupted or killed
				return fmt.Errorf("receive an fsync: %w", err)
			}
		}

		for len(suspended) > 0 && time.Until(suspended[0].due) <= 0 {
			response := seccompResponse{id: suspended[0].id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			err := seccompIoctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response))
			if err != nil && !errors.Is(err, unix.ENOENT) {
				return fmt.Errorf("resume an fsync: %w", err)
			}
			suspended = suspended[1:]
		}
	}
}

// seccompResponse is the kernel's struct seccomp_notif_resp.
type seccompResponse struct {
	id    uint64
	_     int64 // result
	_     int32 // error
	flags uint32
}

func seccompIoctl(listener int, request uintptr, argument unsafe.Pointer) error {
	for {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), request, uintptr(argument))
		if errno == 0 {
			return nil
		}
		if errno != unix.EINTR {
			return errno
		}
	}
}
