package storage

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"testing"
	"unsafe"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

// These variables make the test binary run tracedAppends instead of the tests.
const (
	tracedStoreEnv = "NSQRAFT_TEST_TRACED_STORE"
	tracedDirEnv   = "NSQRAFT_TEST_TRACED_DIR"
)

const appendsPerTrace = 5

// The appends run in init, because that runs on the main thread, the only one that is traced.
func init() {
	if store := os.Getenv(tracedStoreEnv); store != "" {
		if err := tracedAppends(LogStore(store), os.Getenv(tracedDirEnv)); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
}

// tracedAppends appends entries to a new log. It calls getppid before the first counted append and
// after each one, as a marker for the tracer.
func tracedAppends(store LogStore, dir string) error {
	s, err := open(store, dir, "n1", func(error) {})
	if err != nil {
		return err
	}
	// Free some space in the file, because bbolt syncs once more whenever the file grows.
	err = errors.Join(s.Log.StoreLogs([]*raft.Log{{Index: 1, Data: make([]byte, 64<<10)}, {Index: 2}}), s.Log.DeleteRange(1, 1))
	unix.Getppid()
	for i := range uint64(appendsPerTrace) {
		err = errors.Join(err, s.Log.StoreLog(&raft.Log{Index: 3 + i, Data: []byte("entry")}))
		unix.Getppid()
	}
	return errors.Join(err, s.Close())
}

// countSyncs runs tracedAppends in a subprocess under ptrace, and returns the number of fsync and
// fdatasync calls in each append.
func countSyncs(t *testing.T, store LogStore) (counts []int) {
	t.Helper()
	check := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	runtime.LockOSThread() // all ptrace requests must come from the thread that started the process
	defer runtime.UnlockOSThread()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), tracedStoreEnv+"="+string(store), tracedDirEnv+"="+memoryDir(t))
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &unix.SysProcAttr{Ptrace: true}
	check("start the traced process", cmd.Start())
	defer cmd.Process.Release()
	pid := cmd.Process.Pid
	wait := func() (status unix.WaitStatus) {
		for {
			if _, err := unix.Wait4(pid, &status, 0, nil); err != unix.EINTR {
				check("wait for the traced process", err)
				return status
			}
		}
	}
	wait() // it stops after exec
	check("set the ptrace options", unix.PtraceSetOptions(pid, unix.PTRACE_O_TRACESYSGOOD|unix.PTRACE_O_EXITKILL))

	for syncs, signal := 0, unix.Signal(0); ; {
		check("resume the traced process", unix.PtraceSyscall(pid, int(signal)))
		status := wait()
		if !status.Stopped() {
			if status.ExitStatus() != 0 || len(counts) == 0 {
				t.Fatalf("the traced process ended with wait status %#x after %d markers", status, len(counts))
			}
			return counts[1:] // the first count is from opening the log
		}
		signal = status.StopSignal()
		if signal != unix.SIGTRAP|0x80 {
			continue // a real signal, which is passed on
		}
		signal = 0
		var info struct { // the beginning of struct ptrace_syscall_info
			op     uint8
			_      [23]byte
			number uint64
		}
		if _, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_GET_SYSCALL_INFO, uintptr(pid), unsafe.Sizeof(info), uintptr(unsafe.Pointer(&info)), 0, 0); errno != 0 {
			check("read the system call", errno)
		}
		switch {
		case info.op != unix.PTRACE_SYSCALL_INFO_ENTRY:
		case info.number == unix.SYS_FSYNC, info.number == unix.SYS_FDATASYNC:
			syncs++
		case info.number == unix.SYS_GETPPID:
			counts, syncs = append(counts, syncs), 0
		}
	}
}

// raftguard multiplies its stall limit by SyncsPerWrite, so that value must match the system calls.
func TestBoltAppendHasTwoSyncsAndWALAppendHasOne(t *testing.T) {
	for store, want := range map[LogStore]int{LogStoreWAL: 1, LogStoreBoltDB: 2} {
		if got := countSyncs(t, store); !slices.Equal(got, slices.Repeat([]int{want}, appendsPerTrace)) {
			t.Errorf("%s: the appends made %v syncs, want %d in each of %d", store, got, want, appendsPerTrace)
		}
		if got := (timedBackend{store: store}).SyncsPerWrite(); got != want {
			t.Errorf("%s: SyncsPerWrite is %d, want %d", store, got, want)
		}
	}
}
