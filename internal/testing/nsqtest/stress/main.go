//go:build unix

// Stress repeats a `go test -v` command under CPU load and pauses, to find the tests that fail only
// on a slow machine. `make stress` and `make test-stressed` run it.
//
// Usage:
//
//	stress [-count N] [-load THREADS] [-pause DURATION] [-out DIRECTORY] COMMAND...
//
// It keeps the output of each failed run, and exits with status 1 if a run failed or no test ran.
// The load comes from this process, so it cannot outlive the program.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// exitTimeout is the time that an interrupted command has to exit before it is killed.
const exitTimeout = 5 * time.Second

var (
	errFailed      = errors.New("some runs failed")
	errNoTest      = errors.New("no test ran: the pattern matches no test, or the test was skipped")
	errInterrupted = errors.New("interrupted")
)

func main() {
	count := flag.Int("count", 20, "number of runs")
	load := flag.Int("load", 2*runtime.NumCPU(), "number of busy threads")
	pause := flag.Duration("pause", 0, "repeatedly suspend the command and its descendants for up to this time (requires Linux and root)")
	dir := flag.String("out", ".", "directory for the output of failed runs")
	flag.Parse()
	if flag.NArg() == 0 || *count < 1 || *load < 0 || *pause < 0 {
		flag.Usage()
		os.Exit(2)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	runtime.GOMAXPROCS(*load + 1)
	var threads sync.WaitGroup
	for range *load {
		threads.Go(func() {
			for ctx.Err() == nil {
			}
		})
	}
	err := withPauses(ctx, os.Stdout, *pause, flag.Args(), func(command []string) error {
		return repeat(ctx, os.Stdout, *count, *dir, command)
	})
	stop()
	threads.Wait()
	if err != nil {
		fmt.Fprintln(os.Stderr, "stress:", err)
		os.Exit(1)
	}
}

// withPauses calls use with a variant of command that is repeatedly suspended for up to longest,
// and then reports the number of pauses to out. If longest is 0, use receives command itself.
func withPauses(ctx context.Context, out io.Writer, longest time.Duration, command []string, use func(command []string) error) error {
	if longest == 0 {
		return use(command)
	}
	f, err := newFreezer()
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	var (
		pauser   sync.WaitGroup
		pauses   int
		pauseErr error
	)
	pauser.Go(func() { pauses, pauseErr = f.pauseRepeatedly(ctx, longest) })
	err = use(f.confine(command))
	cancel()
	pauser.Wait()
	fmt.Fprintf(out, "pauses: %d\n", pauses)
	return errors.Join(err, pauseErr, f.close())
}

// failureLine matches the lines of `go test -v` that name a failed test or package.
var failureLine = regexp.MustCompile(`(?m)^(\s*--- FAIL: |FAIL\t).*\n`)

// repeat runs command count times and reports each run to out. It leaves a file in dir for each
// failed run. It stops early if ctx ends or if a run passes without running a test.
func repeat(ctx context.Context, out io.Writer, count int, dir string, command []string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var passed, failed int
	defer func() { fmt.Fprintf(out, "%d runs passed, %d failed\n", passed, failed) }()
	for n := 1; n <= count; n++ {
		start := time.Now()
		log, err := os.CreateTemp(dir, start.Format("20060102-150405-*.log"))
		if err != nil {
			return err
		}
		runErr := run(ctx, log, command)
		if err := log.Close(); err != nil {
			return err
		}
		progress := fmt.Sprintf("run %d of %d, %.1f s", n, count, time.Since(start).Seconds())
		if ctx.Err() != nil {
			return errors.Join(errInterrupted, os.Remove(log.Name()))
		}
		output, err := os.ReadFile(log.Name())
		if err != nil {
			return err
		}
		if runErr != nil {
			failed++
			fmt.Fprintf(out, "%s: FAILED (%v); see %s\n%s", progress, runErr, log.Name(), bytes.Join(failureLine.FindAll(output, -1), nil))
			continue
		}
		if err := os.Remove(log.Name()); err != nil {
			return err
		}
		if !bytes.Contains(output, []byte("--- PASS")) {
			return fmt.Errorf("%w\n%s", errNoTest, bytes.TrimSpace(output))
		}
		passed++
		fmt.Fprintf(out, "%s: ok\n", progress)
	}
	if failed > 0 {
		return errFailed
	}
	return nil
}

// run runs command in a new process group, and then kills the processes that remain in the group.
// The output goes to a file, because such a process would keep a pipe open.
func run(ctx context.Context, output *os.File, command []string) error {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdout, cmd.Stderr = output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = exitTimeout
	if err := cmd.Start(); err != nil {
		return err
	}
	defer syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // fails if the group is empty
	return cmd.Wait()
}
