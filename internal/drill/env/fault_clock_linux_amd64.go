package env

import (
	"bytes"
	"context"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"nsqraft/internal/admin/localcluster"
)

// Go programs read the time through the vDSO, a small library that the kernel maps into each
// process. Its pages are copy-on-write, so patching it changes the time of one process without
// affecting any other. Linux has no namespace for the wall clock, and preloaded libraries such as
// faketime do not affect static binaries.

// clockMissing returns the reason why a process's clock cannot be changed, or "".
func clockMissing() string {
	scope, err := os.ReadFile("/proc/sys/kernel/yama/ptrace_scope")
	if err == nil && strings.TrimSpace(string(scope)) != "0" && os.Geteuid() != 0 {
		return "changing the clock of a process requires root or kernel.yama.ptrace_scope=0"
	}
	return ""
}

// skew returns machine code that replaces clock_gettime. It makes the system call and adds d
// to CLOCK_REALTIME only. The code for different values of d differs in one constant.
func skew(d time.Duration) []byte {
	code := []byte{
		0xb8, 0xe4, 0x00, 0x00, 0x00, // mov  $228, %eax    clock_gettime
		0x0f, 0x05, //                   syscall
		0x85, 0xff, //                   test %edi, %edi     CLOCK_REALTIME is 0
		0x75, 0x0d, //                   jne  to ret
		0x48, 0xb9, //                   movabs $seconds, %rcx
	}
	code = binary.LittleEndian.AppendUint64(code, uint64(int64(d/time.Second)))
	return append(code,
		0x48, 0x01, 0x0e, //             add  %rcx, (%rsi)   tv_sec
		0xc3, //                         ret
	)
}

// moveClock moves the wall clock of p by whole seconds.
func moveClock(ctx context.Context, p *localcluster.Process, d time.Duration) (undo, bool, error) {
	if d.Abs() < time.Second {
		return nil, false, fmt.Errorf("the clock offset must be at least one second, not %v", d)
	}
	pid := p.PID()
	if pid == 0 {
		return nil, false, errors.New("the process is not running")
	}
	function, err := clockFunction(pid)
	if err != nil {
		return nil, false, fmt.Errorf("patch the vDSO of %s: %w", p.Name, err)
	}
	if err := patch(p, function, skew(d)); err != nil {
		return nil, false, fmt.Errorf("patch the vDSO of %s: %w", p.Name, err)
	}
	off, err := clockOf(ctx, nodeOf(p))
	return resetClock(p, function), err == nil && (off-d).Abs() < 5*time.Second, nil
}

// resetClock returns an undo that resets p's clock offset to zero. It does not restore the
// original function, because a thread interrupted in the replacement would resume in the
// middle of the original.
func resetClock(p *localcluster.Process, function span) undo {
	pid := p.PID()
	return func(context.Context) error {
		if p.PID() != pid {
			return nil // the process was restarted and has a normal clock
		}
		paused := p.State() == localcluster.Paused
		if err := p.Pause(); err != nil { // a running process could read a half-written constant
			return err
		}
		err := replace(pid, function.from, skew(0))
		if !paused {
			err = errors.Join(err, p.Resume())
		}
		return err
	}
}

// startLate restarts proc with its wall clock offset by d, in whole seconds, from its first
// instruction. The undo corrects the clock without restarting proc.
func (p *Processes) startLate(ctx context.Context, proc *localcluster.Process, d time.Duration) (undo, bool, error) {
	if d.Abs() < time.Second {
		return nil, false, fmt.Errorf("the clock offset must be at least one second, not %v", d)
	}
	if undo, _, err := p.stop(ctx, proc); err != nil {
		return undo, false, err
	}
	var function span
	err := proc.StartBy(func(cmd *exec.Cmd) error {
		return startStopped(cmd, proc.Begin, func(pid int) (err error) {
			if function, err = clockFunction(pid); err == nil {
				err = replace(pid, function.from, skew(d))
			}
			return err
		})
	})
	if err != nil {
		return start(proc), false, fmt.Errorf("start %s with a clock offset: %w", proc.Name, err)
	}
	return resetClock(proc, function), clockIsOffset(ctx, nodeOf(proc), d), nil
}

// startStopped starts cmd with begin, and calls do after exec but before the first instruction
// runs. A traced process stops at that point.
func startStopped(cmd *exec.Cmd, begin func(*exec.Cmd) error, do func(pid int) error) error {
	runtime.LockOSThread() // only the tracing thread can detach
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr.Ptrace = true
	if err := begin(cmd); err != nil {
		return err
	}
	pid := cmd.Process.Pid
	var status unix.WaitStatus
	_, err := unix.Wait4(pid, &status, 0, nil)
	if err == nil && !status.Stopped() {
		err = errors.New("the process exited immediately")
	}
	if err == nil {
		err = errors.Join(do(pid), unix.PtraceDetach(pid))
	}
	if err != nil {
		cmd.Process.Kill()
		cmd.Wait() // the error only reports the kill
	}
	return err
}

// A span is a range of a process's addresses.
type span struct{ from, to int64 }

// clockFunction returns the address range of clock_gettime in a process's vDSO.
func clockFunction(pid int) (span, error) {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return span{}, err
	}

	for line := range strings.Lines(string(maps)) {
		var from, to int64
		if !strings.Contains(line, "[vdso]") {
			continue
		}
		if _, err := fmt.Sscanf(line, "%x-%x", &from, &to); err != nil {
			return span{}, err
		}

		mem, err := os.Open(fmt.Sprintf("/proc/%d/mem", pid))
		if err != nil {
			return span{}, err
		}
		defer mem.Close()
		image := make([]byte, to-from)
		if _, err := mem.ReadAt(image, from); err != nil {
			return span{}, err
		}

		function, err := symbolIn(image, "__vdso_clock_gettime")
		return span{from + function.from, from + function.to}, err
	}
	return span{}, errors.New("the process has no vDSO mapping")
}

func symbolIn(image []byte, name string) (span, error) {
	lib, err := elf.NewFile(bytes.NewReader(image))
	if err != nil {
		return span{}, err
	}
	symbols, err := lib.DynamicSymbols()
	if err != nil {
		return span{}, err
	}
	for _, s := range symbols {
		if s.Name == name {
			if s.Size < uint64(len(skew(0))) {
				return span{}, fmt.Errorf("%s has only %d bytes", name, s.Size)
			}
			return span{int64(s.Value), int64(s.Value + s.Size)}, nil
		}
	}
	return span{}, fmt.Errorf("symbol %s not found", name)
}

// patch overwrites function with code while p is stopped and none of its threads is executing
// the function.
func patch(p *localcluster.Process, function span, code []byte) error {
	paused := p.State() == localcluster.Paused
	for range 100 {
		if err := p.Pause(); err != nil {
			return err
		}
		if !executes(p.PID(), function) {
			err := replace(p.PID(), function.from, code)
			if !paused {
				err = errors.Join(err, p.Resume())
			}
			return err
		}
		if paused {
			return errors.New("the process is paused inside clock_gettime")
		}
		if err := p.Resume(); err != nil {
			return err
		}
		time.Sleep(time.Millisecond)
	}
	return errors.New("a thread was inside clock_gettime on every attempt")
}

// replace writes code into the memory of process pid at the given address.
func replace(pid int, at int64, code []byte) error {
	mem, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", pid), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	_, err = mem.WriteAt(code, at)
	return errors.Join(err, mem.Close())
}

// handlesSignal reports whether a thread of a Go program is in a signal handler. Only there
// does the runtime block SIGURG, its preemption signal. thread is a directory in /proc.
func handlesSignal(thread string) bool {
	status, _ := os.ReadFile(filepath.Join(thread, "status")) // missing if the thread has exited
	_, mask, _ := strings.Cut(string(status), "\nSigBlk:\t")
	blocked, _ := strconv.ParseUint(strings.SplitN(mask, "\n", 2)[0], 16, 64)
	return blocked&(1<<(unix.SIGURG-1)) != 0
}

// executes reports whether any thread of a stopped process may be executing function.
func executes(pid int, function span) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid)) // the pattern is well formed
	for _, thread := range threads {
		if handlesSignal(thread) { // the handler may return into the function
			return true
		}
		text, err := os.ReadFile(filepath.Join(thread, "syscall"))
		fields := strings.Fields(string(text))
		if err != nil || len(fields) == 0 {
			continue // the thread has exited
		}
		var pc int64
		if _, err := fmt.Sscanf(fields[len(fields)-1], "0x%x", &pc); err != nil || (function.from <= pc && pc < function.to) {
			return true // also if the thread has not stopped yet
		}
	}
	return false
}
