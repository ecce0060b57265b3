package env

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"nsqraft/internal/escape"
)

const (
	// pidPlaceholder stands for the process ID of the target. It needs no quoting.
	pidPlaceholder = "{pid}"
	// dataPlaceholder stands for the absolute path of the target's data directory.
	dataPlaceholder = "{data-path}"
)

// localPlaceholders are available to a Custom fault in a Processes environment.
var localPlaceholders = []string{pidPlaceholder, dataPlaceholder}

// Commands are the shell commands that begin and end a Custom fault on one target. They may contain
// the placeholders of HooksOptions and, in a Processes environment, {pid} and {data-path}.
type Commands struct{ Begin, End string }

// Check returns an error if a command is invalid. local reports whether the environment is a Processes.
func (c Commands) Check(local bool) error {
	for _, command := range []string{c.Begin, c.End} {
		err := checkCommand(command, dataPlaceholder)
		for _, p := range localPlaceholders {
			if err == nil && !local && strings.Contains(command, p) {
				err = fmt.Errorf("%s requires a cluster that nsqdrill starts as local processes; use {node}", p)
			}
		}
		if err != nil {
			return fmt.Errorf("command for fault %s: %w", Custom, err)
		}
	}
	return nil
}

// A CustomEnv injects Custom faults, and no others, into the cluster of another Env.
type CustomEnv struct {
	Env
	commands Commands
	guard    *guardian
	active   activeFaults
}

// OpenCustom returns a CustomEnv for the cluster of e. It creates dir for the script that ends the
// fault if this process is killed. The caller must close the result before it closes e.
func OpenCustom(e Env, c Commands, dir string) (*CustomEnv, error) {
	_, local := e.(*Processes)
	err := c.Check(local)
	if err != nil {
		return nil, err
	}
	err = os.MkdirAll(dir, 0o755)
	if err != nil {
		return nil, err
	}
	guard, err := newGuardian(dir)
	if err != nil {
		return nil, err
	}
	return &CustomEnv{Env: e, commands: c, guard: guard}, nil
}

// Missing implements Env.
func (c *CustomEnv) Missing(k Kind) string {
	if k != Custom {
		return "a custom fault cannot be combined with other faults"
	}
	return ""
}

// Begin implements Env. It runs the begin command for all targets concurrently. The intended effect
// is unknown, so the fault counts as verified if the commands succeed.
func (c *CustomEnv) Begin(ctx context.Context, f Fault) (verified bool, err error) {
	if f.Kind != Custom {
		return false, fmt.Errorf("%s: %s", f, c.Missing(f.Kind))
	}
	u, verified, err := each(ctx, f.Targets, func(target string) (undo, bool, error) {
		commands, err := c.commandsFor(target)
		if err != nil {
			return nil, false, err
		}
		end, err := beginByCommand(ctx, c.guard, commands.Begin, commands.End)
		return end, true, err
	})
	if u != nil {
		c.active.add(f, u)
	}
	return verified, err
}

// commandsFor returns the commands with the placeholders replaced.
func (c *CustomEnv) commandsFor(target string) (Commands, error) {
	all := slices.Concat(c.Nodes(), c.NSQDs())
	i := slices.Index(namesOf(all), target)
	if i < 0 {
		return Commands{}, fmt.Errorf("unknown target %q", target)
	}
	n := all[i]
	if n.PID == 0 && strings.Contains(c.commands.Begin+c.commands.End, pidPlaceholder) {
		return Commands{}, fmt.Errorf("%s has no {pid}, because it is not running", target) // kill 0 would signal nsqdrill
	}

	local := []string{pidPlaceholder, strconv.Itoa(n.PID)}
	if strings.Contains(c.commands.Begin+c.commands.End, dataPlaceholder) {
		dir, err := c.dataPath(target)
		if err != nil {
			return Commands{}, err
		}
		local = append(local, dataPlaceholder, escape.Shell(dir))
	}
	s := subject{fault: Fault{Kind: Custom}, node: n, daemon: daemonOf(c, target)}
	return Commands{s.fill(c.commands.Begin, local...), s.fill(c.commands.End, local...)}, nil
}

// dataPath returns the absolute path of target's data directory, or an error if it has none.
func (c *CustomEnv) dataPath(target string) (string, error) {
	local, ok := c.Env.(*Processes)
	if !ok || local.cluster.Process(target).Data == "" {
		return "", fmt.Errorf("%s has no %s, because it stores no data", target, dataPlaceholder)
	}
	return filepath.Abs(local.cluster.Process(target).Data)
}

// End implements Env. It runs the end command for each target, and then restarts the local
// processes among them that have exited.
func (c *CustomEnv) End(ctx context.Context, f Fault) error {
	err := c.active.end(ctx, f)
	local, ok := c.Env.(*Processes)
	if err != nil || !ok {
		return err
	}
	for _, target := range f.Targets {
		p := local.cluster.Process(target)
		if !settled(ctx, p) {
			err = errors.Join(err, start(p)(ctx))
		}
	}
	return err
}

// Heal implements Env.
func (c *CustomEnv) Heal(ctx context.Context) error {
	return errors.Join(c.active.endKinds(ctx, Custom), c.Env.Heal(ctx))
}

// Close ends an active fault. It leaves the underlying Env open.
func (c *CustomEnv) Close() error {
	return errors.Join(c.guard.explain(c.active.endKinds(context.Background(), Custom)), c.guard.close())
}
