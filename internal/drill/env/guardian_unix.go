//go:build unix

package env

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"nsqraft/internal/escape"
	"nsqraft/internal/fsutil"
)

// Files in the guardian's directory: the shell script that undoes the active faults, and the
// script's output.
const (
	healScript = "heal.sh"
	healLog    = "heal.log"
)

// A guardian is a watchdog shell. If this process exits for any reason without cleaning up,
// the guardian undoes the faults in resources that outlive the process. If the host fails too,
// an operator can run the script by hand.
type guardian struct {
	script string // path
	cmd    *exec.Cmd
	input  *os.File // the guardian acts when this pipe closes

	mu    sync.Mutex
	lines []string // undo commands, run in reverse order
}

// newGuardian starts a guardian with no undo commands. Its script is kept in dir, which must
// exist.
func newGuardian(dir string) (*guardian, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	g := &guardian{script: filepath.Join(dir, healScript)}
	const watch = `trap '' INT TERM HUP; read -r word; [ "$word" = closed ] || [ ! -e "$1" ] || { sh "$1" >"$2" 2>&1 && rm -f "$1"; }`
	g.cmd = exec.Command("sh", "-c", watch, "sh", g.script, filepath.Join(dir, healLog))
	g.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // do not receive the terminal's Ctrl-C
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	g.cmd.Stdin = r
	g.input = w
	if err := g.cmd.Start(); err != nil {
		w.Close()
		return nil, fmt.Errorf("start the cleanup watchdog: %w", err)
	}
	return g, nil
}

// expect registers a shell command to run if this process exits before calling forget. Call it
// before making the change that the command undoes.
func (g *guardian) expect(line string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.lines = append(g.lines, line)
	return g.write()
}

// forget unregisters the newest command equal to line. Call it after undoing the change.
func (g *guardian) forget(line string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, l := range slices.Backward(g.lines) {
		if l == line {
			g.lines = slices.Delete(g.lines, i, i+1)
			return g.write()
		}
	}
	return nil
}

// write replaces the script atomically. A failing command does not prevent the others from
// running.
func (g *guardian) write() error {
	if len(g.lines) == 0 {
		if err := os.Remove(g.script); !errors.Is(err, os.ErrNotExist) {
			return err
		}
		return nil
	}
	var b strings.Builder
	b.WriteString("# Undoes the faults that nsqdrill injected and has not undone. " +
		"If nsqdrill was killed, run this file with sh.\nstatus=0\n")
	for _, l := range slices.Backward(g.lines) {
		fmt.Fprintf(&b, "(\n%s\n) || status=$?\n", l)
	}
	b.WriteString("exit $status\n")
	return fsutil.WriteFile(g.script, []byte(b.String()))
}

// explain adds the command that runs the script to err, which is a failure to undo the faults. It returns err
// unchanged if that is nil, or if the script has no commands.
func (g *guardian) explain(err error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err == nil || len(g.lines) == 0 {
		return err
	}
	return fmt.Errorf("%w\na fault may still be active; fix the cause, and then run: sh %s", err, escape.Shell(g.script))
}

// close stops the guardian without running the script. Commands that are still registered stay
// in the script for the operator. It may be called twice.
func (g *guardian) close() error {
	if g.input == nil {
		return nil
	}
	io.WriteString(g.input, "closed\n")
	g.input.Close()
	g.input = nil
	return g.cmd.Wait()
}

// held makes the guardian also wait for cmd to exit before it acts. Call it before starting
// cmd.
func (g *guardian) held(cmd *exec.Cmd) { cmd.ExtraFiles = []*os.File{g.input} }
