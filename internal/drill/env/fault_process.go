package env

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"nsqraft/internal/admin/localcluster"
)

// stopWithin is the timeout for a process to exit after SIGTERM.
const stopWithin = 30 * time.Second

// start returns an undo that starts p, unless something else has already started it.
func start(p *localcluster.Process) undo {
	return func(context.Context) error {
		if p.State() != localcluster.Down {
			return nil
		}
		return p.Start()
	}
}

// supervised returns a wrapper for the results of injecting a fault. The wrapped undo also
// restarts p if p exited because of the fault, as a member does when it cannot write.
func supervised(p *localcluster.Process) func(undo, bool, error) (undo, bool, error) {
	return func(u undo, verified bool, err error) (undo, bool, error) {
		if u == nil {
			return nil, verified, err
		}
		return func(ctx context.Context) error {
			if err := u(ctx); err != nil {
				return err
			}
			if settled(ctx, p) {
				return nil
			}
			return start(p)(ctx)
		}, verified, err
	}
}

const (
	settledFor   = 300 * time.Millisecond // a node that exits because of a fault does so within this time
	settleWithin = 3 * time.Second
)

// settled returns true once p has been ready for settledFor, and false if p exits. After
// settleWithin, it reports whether p is still running.
func settled(ctx context.Context, p *localcluster.Process) bool {
	limit := max(settleWithin, p.MinTimeout)
	begun := time.Now()
	for ready := begun; time.Since(begun) < limit && ctx.Err() == nil; time.Sleep(readyPause) {
		if p.State() == localcluster.Down {
			return false
		}
		if status, err := statusOf(ctx, nodeOf(p), "/readyz", settledFor); err != nil || status >= http.StatusInternalServerError {
			ready = time.Now()
		}
		if time.Since(ready) >= settledFor {
			return true
		}
	}
	return p.State() != localcluster.Down
}

// kill sends SIGKILL to proc. It is not an error if proc has already exited.
func (p *Processes) kill(ctx context.Context, proc *localcluster.Process) (undo, bool, error) {
	pid := proc.PID()
	if err := proc.Kill(); err != nil && !errors.Is(err, localcluster.ErrDown) {
		return nil, false, err
	}
	return start(proc), !alive(pid) && gone(ctx, proc.HTTP), nil
}

func (p *Processes) stop(ctx context.Context, proc *localcluster.Process) (undo, bool, error) {
	pid := proc.PID()
	ctx, cancel := context.WithTimeout(ctx, max(stopWithin, proc.MinTimeout))
	defer cancel()
	if err := proc.Stop(ctx); err != nil && !errors.Is(err, localcluster.ErrDown) {
		return start(proc), false, err
	}
	return start(proc), !alive(pid) && gone(ctx, proc.HTTP), nil
}

// drain drains an nsqd, as SIGTERM does with --sigterm-mode=drain. Like Docker and Kubernetes,
// it kills the nsqd if it is still running after d.
func drain(ctx context.Context, p *localcluster.Process, d time.Duration) (undo, bool, error) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	killed, err := p.StopBy(ctx, func() error { return send(ctx, http.MethodPut, nodeOf(p), "/config/drain") })
	if err != nil {
		return nil, false, err
	}
	return start(p), killed, nil
}

func pauseProcess(ctx context.Context, p *localcluster.Process) (undo, bool, error) {
	if err := p.Pause(); err != nil {
		return nil, false, err
	}
	resume := func(context.Context) error {
		if err := p.Resume(); err != nil && !errors.Is(err, localcluster.ErrDown) {
			return err
		}
		return nil
	}
	return resume, stopped(p.PID()) || fallsSilent(ctx, nodeOf(p)), nil
}

// wipe kills proc and empties its data directory, if it has one. It returns the undo function of kill,
// and whether the kill was verified.
func (p *Processes) wipe(ctx context.Context, proc *localcluster.Process) (undo, bool, error) {
	undo, verified, err := p.kill(ctx, proc)
	if err == nil {
		err = empty(proc.Data)
	}
	return undo, verified, err
}

// empty removes the contents of dir. It does nothing if dir is "".
func empty(dir string) error {
	if dir == "" {
		return nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := os.RemoveAll(filepath.Join(dir, entry.Name())); err != nil {
			return err
		}
	}
	return nil
}

// alive reports whether a process with the given PID exists.
func alive(pid int) bool {
	if pid == 0 {
		return false
	}
	p, err := os.FindProcess(pid)
	return err == nil && !errors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone)
}

// stopped reports whether /proc shows the process as stopped by a signal. It returns false if
// /proc is unavailable.
func stopped(pid int) bool {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	// The state follows the command name, which is in parentheses and may contain any
	// character.
	_, state, _ := strings.Cut(string(text[strings.LastIndexByte(string(text), ')')+1:]), " ")
	return strings.HasPrefix(state, "T")
}
