package env

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"nsqraft/internal/admin/localcluster"
	"nsqraft/internal/api/cluster"
)

// ctl runs "nsqctl cluster" with args against all members other than except.
func (p *Processes) ctl(ctx context.Context, except string, args ...string) error {
	program, err := localcluster.Find("nsqctl", p.opts.BinDir)
	if err != nil {
		return err
	}
	args = slices.Concat([]string{"cluster"}, args)
	for _, n := range p.Nodes() {
		if n.Name != except {
			args = append(args, "--lookupd-http-address="+n.HTTP)
		}
	}
	out, err := exec.CommandContext(ctx, program, args...).CombinedOutput()
	if err != nil {
		out = bytes.TrimSpace(out)
		// nsqctl prints the cause last.
		return fmt.Errorf("nsqctl cluster %s: %w: %s", args[1], errors.Join(ctx.Err(), err), out[max(0, len(out)-500):])
	}
	return nil
}

// ctlMissing returns the reason why nsqctl cannot be found, or "".
func (p *Processes) ctlMissing() string {
	if _, err := localcluster.Find("nsqctl", p.opts.BinDir); err != nil {
		return err.Error()
	}
	return ""
}

// replace kills proc and empties its data directory. The undo starts it as a new member and runs
// nsqctl cluster wait.
func (p *Processes) replace(ctx context.Context, proc *localcluster.Process) (undo, bool, error) {
	back, verified, err := p.wipe(ctx, proc)
	if back == nil {
		return nil, verified, err
	}
	return func(ctx context.Context) error {
		if err := back(ctx); err != nil {
			return err
		}
		return p.ctl(ctx, "", "wait")
	}, verified, err
}

// operatorTries is the maximum number of attempts of an nsqctl command.
const operatorTries = 10

// eventually is like ctl against all members, and repeats a failed command.
func (p *Processes) eventually(ctx context.Context, args ...string) error {
	return repeat(ctx, func() error { return p.ctl(ctx, "", args...) })
}

// repeat calls command until it succeeds, at most operatorTries times. On a busy machine, a leader
// may not have been elected yet, or may not have stepped down yet.
func repeat(ctx context.Context, command func() error) error {
	err := command()
	for tries := 1; err != nil && tries < operatorTries && ctx.Err() == nil; tries++ {
		time.Sleep(time.Second)
		err = command()
	}
	return err
}

// remove removes proc from the cluster. The undo wipes proc and restarts it as a new member.
func (p *Processes) remove(ctx context.Context, proc *localcluster.Process) (undo, bool, error) {
	err := repeat(ctx, func() error {
		err := p.ctl(ctx, proc.Name, "remove", proc.Name, "--yes")
		if err != nil && p.isRemoved(ctx, proc.Name) {
			return nil // the command timed out but took effect, and nsqctl would refuse to repeat it
		}
		return err
	})
	if err != nil {
		return nil, false, err
	}
	return func(ctx context.Context) error {
		back, _, err := p.wipe(ctx, proc)
		if err != nil {
			return err
		}
		return back(ctx)
	}, true, nil
}

// isRemoved reports whether all other members respond, and none of them lists the named member.
func (p *Processes) isRemoved(ctx context.Context, name string) bool {
	for _, n := range p.Nodes() {
		if n.Name == name {
			continue
		}
		var c cluster.Status
		status, err := askJSON(ctx, n, "/cluster", &c)
		if err != nil || status != http.StatusOK {
			return false
		}
		if slices.ContainsFunc(c.Members, func(m *cluster.Member) bool { return m.ID == name }) {
			return false
		}
	}
	return true
}

// wiped calls wipe for all targets concurrently.
func (p *Processes) wiped(ctx context.Context, targets []string) (undo, bool, error) {
	return each(ctx, targets, func(target string) (undo, bool, error) { return p.wipe(ctx, p.cluster.Process(target)) })
}

// recover wipes targets, which must be a majority, and forces a new cluster on the remaining
// members.
func (p *Processes) recover(ctx context.Context, targets []string) (undo, bool, error) {
	back, verified, err := p.wiped(ctx, targets)
	if err == nil {
		err = p.eventually(ctx, "recover", "--yes")
	}
	return back, verified, err
}

// rebuild backs up the registry and wipes all members. The undo starts them as a new cluster
// and restores the backup.
func (p *Processes) rebuild(ctx context.Context, targets []string) (undo, bool, error) {
	file := filepath.Join(p.opts.Dir, "registry.backup")
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, false, err
	}
	if err := p.eventually(ctx, "backup", file); err != nil {
		return nil, false, err
	}
	back, verified, err := p.wiped(ctx, targets)
	if err != nil {
		return back, verified, err
	}
	return func(ctx context.Context) error {
		if err := back(ctx); err != nil {
			return err
		}
		if err := p.ctl(ctx, "", "wait"); err != nil {
			return err
		}
		return p.eventually(ctx, "restore", file, "--other-cluster", "--yes")
	}, verified, nil
}

// upgrade stops proc. The undo starts it with the current nsqlookupd binary.
func (p *Processes) upgrade(ctx context.Context, proc *localcluster.Process) (undo, bool, error) {
	program, err := localcluster.Find("nsqlookupd", p.opts.BinDir)
	if err != nil {
		return nil, false, err
	}
	back, verified, err := p.stop(ctx, proc)
	if err == nil {
		proc.Run(program)
	}
	return back, verified, err
}
