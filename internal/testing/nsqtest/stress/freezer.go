//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"nsqraft/internal/ctxtime"
)

// A freezer is a cgroup whose processes can be suspended together. Unlike SIGSTOP, it reaches every
// descendant at once, and does not interfere with a test that stops and continues its own daemons.
type freezer struct {
	dir            string
	control        string // the name of the file that sets the state
	frozen, thawed string // the values of that file
}

// newFreezer creates a cgroup for the calling process to manage. It requires Linux and root. The
// caller must call close.
func newFreezer() (*freezer, error) {
	f := &freezer{control: "freezer.state", frozen: "FROZEN", thawed: "THAWED"}
	parent := "/sys/fs/cgroup/freezer"
	if _, err := os.Stat(parent); errors.Is(err, fs.ErrNotExist) {
		// In cgroup v2, every group can be frozen.
		f = &freezer{control: "cgroup.freeze", frozen: "1", thawed: "0"}
		parent = "/sys/fs/cgroup"
	}
	var err error
	if f.dir, err = os.MkdirTemp(parent, "nsqraft-stress-"); err != nil {
		return nil, fmt.Errorf("create a cgroup for the pauses, which requires Linux and root: %w", err)
	}
	return f, nil
}

// confine returns a command that joins the cgroup and then becomes the given command.
func (f *freezer) confine(command []string) []string {
	return append([]string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, filepath.Join(f.dir, "cgroup.procs")}, command...)
}

// pauseRepeatedly suspends the processes until ctx ends, and returns the number of pauses. A pause
// lasts from a third of longest to longest. The processes run for twice as long on average. They
// are running when it returns without an error.
func (f *freezer) pauseRepeatedly(ctx context.Context, longest time.Duration) (pauses int, err error) {
	length := func() time.Duration { return longest - rand.N(longest*2/3+1) }
	for ctxtime.Sleep(ctx, 2*length()) {
		if err := f.set(f.frozen); err != nil {
			return pauses, err
		}
		pauses++
		ctxtime.Sleep(ctx, length())
		if err := f.set(f.thawed); err != nil {
			return pauses, err
		}
	}
	return pauses, nil
}

func (f *freezer) set(state string) error {
	return os.WriteFile(filepath.Join(f.dir, f.control), []byte(state), 0)
}

// close removes the cgroup. That fails while it has processes, and killed ones need a moment to exit.
func (f *freezer) close() error {
	deadline := time.Now().Add(exitTimeout)
	for {
		err := os.Remove(f.dir)
		if err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}
