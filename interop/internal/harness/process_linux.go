package harness

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"unsafe"
)

// WithoutSync, as the first argument of a test binary, makes the binary execute the remaining
// arguments as a command with fsync disabled. See runWithoutSync.
const WithoutSync = "run-without-sync"

// runWithoutSync replaces the current process with the command args, under a seccomp filter that
// makes fsync and fdatasync succeed without doing anything. This simulates a disk that ignores
// flushes, or a program that never syncs. It returns only on failure.
func runWithoutSync(args []string) error {
	path, err := exec.LookPath(args[0])
	if err != nil {
		return err
	}
	const (
		setNoNewPrivs, setSeccomp, modeFilter = 38, 22, 2 // prctl arguments

		load, jumpIfEqual, ret = 0x20, 0x15, 0x06 // BPF opcodes: BPF_LD|BPF_W|BPF_ABS, BPF_JMP|BPF_JEQ|BPF_K, BPF_RET|BPF_K
		allow, succeed         = 0x7fff0000, 0x00050000
	)
	filter := []syscall.SockFilter{
		{Code: load, K: 0}, // the system call's number
		{Code: jumpIfEqual, K: syscall.SYS_FSYNC, Jt: 2},
		{Code: jumpIfEqual, K: syscall.SYS_FDATASYNC, Jt: 1},
		{Code: ret, K: allow},
		{Code: ret, K: succeed}, // skip the call and return errno 0
	}
	program := syscall.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	runtime.LockOSThread() // the filter applies only to this thread and the program that it executes
	if _, _, errno := syscall.RawSyscall(syscall.SYS_PRCTL, setNoNewPrivs, 1, 0); errno != 0 {
		return fmt.Errorf("prctl: %w", errno)
	}
	if _, _, errno := syscall.RawSyscall(syscall.SYS_PRCTL, setSeccomp, modeFilter, uintptr(unsafe.Pointer(&program))); errno != 0 {
		return fmt.Errorf("seccomp: %w", errno)
	}
	return fmt.Errorf("%s: %w", path, syscall.Exec(path, args, os.Environ()))
}
