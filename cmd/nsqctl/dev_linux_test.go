package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"nsqraft/internal/testing/nsqtest"
)

func init() {
	devPlatformTests = map[string]func(*testing.T, string){"keys": devKeys, "a process exits unexpectedly": devUnexpectedExit}
}

// openTerminal returns the two ends of a pseudo terminal.
func openTerminal(t *testing.T) (keyboard, program *os.File) {
	t.Helper()
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { keyboard.Close() })
	if err := unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	program, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { program.Close() })
	return keyboard, program
}

func settings(t *testing.T, terminal *os.File) unix.Termios {
	t.Helper()
	now, err := unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS)
	if err != nil {
		t.Fatal(err)
	}
	return *now
}

// On a terminal, single keys run commands, and the terminal settings are restored at exit.
func devKeys(t *testing.T, bin string) {
	for name, leave := range map[string]string{"q": "q", "Ctrl-C": "\x03", "SIGTERM": ""} {
		t.Run(name, func(t *testing.T) {
			keyboard, program := openTerminal(t)
			before := settings(t, program)
			ctx, end := context.WithCancel(t.Context())
			defer end()
			code := make(chan int, 1)
			go func() {
				noEnv := func(string) (string, bool) { return "", false }
				code <- runInTest(ctx, t, []string{"dev", "--free-ports", "--no-admin", "--bin-dir", bin}, program, program, program, noEnv)
			}()
			screen := bufio.NewReader(keyboard)
			overdue := time.AfterFunc(nsqtest.Timeout, func() { end(); program.Close() }) // ends a blocking read of keyboard
			defer overdue.Stop()
			expect := func(what string) {
				t.Helper()
				var seen []string
				for {
					line, err := screen.ReadString('\n')
					seen = append(seen, line)
					if err != nil {
						t.Fatalf("%v before %q:\n%s", err, what, strings.Join(seen, ""))
					}
					if strings.Contains(line, what) {
						if !strings.HasSuffix(line, "\r\n") {
							t.Errorf("the cursor is not returned after %q", line)
						}
						return
					}
				}
			}
			expect("Keys  k kill leader")
			if settings(t, program).Lflag&unix.ICANON != 0 {
				t.Error("the terminal is still in canonical mode")
			}
			fmt.Fprint(keyboard, "k")
			expect("is the leader (")
			fmt.Fprint(keyboard, "s")
			expect("stop which process?")
			fmt.Fprint(keyboard, "x")
			expect("nothing was stopped")
			if leave == "" {
				end()
			}
			fmt.Fprint(keyboard, leave)
			select {
			case c := <-code:
				if c != 0 {
					t.Errorf("exit code %d, want 0", c)
				}
			case <-time.After(nsqtest.Timeout):
				t.Fatal("nsqctl dev did not exit")
			}
			if after := settings(t, program); !reflect.DeepEqual(before, after) {
				t.Errorf("the terminal settings were %+v and are now %+v", before, after)
			}
		})
	}
}

// killByCommandLine kills the process whose command line contains part.
func killByCommandLine(t *testing.T, part string) {
	t.Helper()
	lines, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range lines {
		line, err := os.ReadFile(file)
		if err != nil || !strings.Contains(string(line), part) {
			continue
		}
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if err := unix.Kill(pid, unix.SIGKILL); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Fatalf("no process has %s in its command line", part)
}

func devUnexpectedExit(t *testing.T, bin string) {
	dir := t.TempDir()
	d := startDev(t, "--no-admin", "--bin-dir", bin, "--data-dir", dir, "--lookupds=1", "--nsqds=1")
	d.expect(`data, logs`)
	killByCommandLine(t, "--data-path="+filepath.Join(dir, "nsqd1"))
	d.expect(`nsqd1 exited unexpectedly: signal: killed; r restarts it`)
	d.send("r")
	d.expect(`started nsqd1 -> listed by n1`)
	d.send("kill n1")
	d.expect(`killed n1 \(leader\) -> no leader: 0 of 1 members is not a quorum`)
}
