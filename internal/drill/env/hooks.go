package env

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/admin/credentials"
)

// HooksOptions give the addresses of a running cluster and the commands that inject faults
// into it.
type HooksOptions struct {
	// Lookupds and NSQDs are HTTP addresses. A member is named by the node ID that it reports
	// in /cluster. Other nodes are named n1, n2, ... and nsqd1, nsqd2, ... in list order.
	Lookupds, NSQDs []string
	// Shown holds the credentials for all nodes. The token is sent only to nsqlookupds.
	Shown credentials.Credentials
	// Begin and End are the shell commands that inject and undo each kind of fault. A kind
	// needs both. "Placeholders in fault commands" in docs/operations/fault-injection.md lists
	// the placeholders. Their values are shell-quoted, so they must not be inside quotes.
	Begin, End map[Kind]string
	// Dir is an existing directory for the script that undoes faults if this process is
	// killed.
	Dir string
	// MinTimeout raises the timeouts of the environment and of its clients; see Node.Limit.
	MinTimeout time.Duration
}

// commandWithin is the timeout of one fault command.
const commandWithin = time.Minute

// Hooks is an Env for a running cluster that nsqdrill does not manage. Without commands it can
// only be observed.
type Hooks struct {
	opts      HooksOptions
	nodes     []Node
	nsqds     []Node
	guard     *guardian
	breakages activeFaults
}

// OpenHooks validates the commands and queries the members' names and the nsqds' ports. It does
// not change the cluster.
func OpenHooks(ctx context.Context, o HooksOptions) (*Hooks, error) {
	if len(o.Lookupds) == 0 {
		return nil, errors.New("testing a running cluster requires the HTTP addresses of its nsqlookupds")
	}
	e := &Hooks{opts: o}
	if err := e.find(ctx); err != nil {
		return nil, err
	}
	var err error
	e.guard, err = newGuardian(o.Dir)
	return e, err
}

// find validates the commands and builds the node lists.
func (e *Hooks) find(ctx context.Context) error {
	o := e.opts
	for kind, command := range o.Begin {
		if o.End[kind] == "" {
			return fmt.Errorf("fault %s has an --exec-begin command but no --exec-end command", kind)
		}
		for _, c := range []string{command, o.End[kind]} {
			if err := checkCommand(c); err != nil {
				return fmt.Errorf("command for fault %s: %w", kind, err)
			}
		}
	}

	for i, addr := range o.Lookupds {
		self, err := describeMember(ctx, Node{HTTP: addr, Shown: o.Shown, MinTimeout: o.MinTimeout})
		if err != nil {
			return err
		}
		name := cmp.Or(self.ID, fmt.Sprintf("n%d", i+1))
		if !safeName.MatchString(name) {
			return fmt.Errorf("%s reports the node ID %q, which is unsafe in a shell command: "+
				"an ID must start with a letter or digit and contain only letters, digits, '.', '-' and '_'", addr, name)
		}
		if err := e.add(&e.nodes, name, addr, o.Shown); err != nil {
			return err
		}
		e.nodes[i] = locateMember(e.nodes[i], self)
	}

	for i, addr := range o.NSQDs {
		if err := e.add(&e.nsqds, fmt.Sprintf("nsqd%d", i+1), addr, credentials.Credentials{TLS: o.Shown.TLS}); err != nil {
			return err
		}
		e.nsqds[i] = locateNSQD(ctx, e.nsqds[i])
	}

	if o.Shown.TLS == nil && slices.ContainsFunc(e.nsqds, Node.Secure) {
		for i := range e.nsqds {
			e.nsqds[i].Shown.TLS = new(tls.Config) // TCP clients trust the system's CAs, as HTTPS clients do
		}
	}
	return nil
}

// add appends a node to list. It fails if the name is already used or addr is invalid.
func (e *Hooks) add(list *[]Node, name, addr string, shown credentials.Credentials) error {
	if slices.Contains(namesOf(slices.Concat(e.nodes, e.nsqds)), name) {
		return fmt.Errorf("two nodes have the name %s; the second is at %s", name, addr)
	}
	_, at, isURL := strings.Cut(addr, "://")
	if !isURL {
		at = addr
	}
	host, port, err := net.SplitHostPort(strings.TrimSuffix(at, "/"))
	if err != nil {
		return fmt.Errorf("HTTP address of %s: %w", name, err)
	}
	number, err := strconv.Atoi(port)
	if err != nil || number < 2 {
		return fmt.Errorf("HTTP address of %s: invalid port %q", name, port)
	}
	tcp := net.JoinHostPort(host, strconv.Itoa(number-1)) // the default ports differ by one
	*list = append(*list, Node{Name: name, TCP: tcp, HTTP: addr, Shown: shown, MinTimeout: e.opts.MinTimeout})
	return nil
}

// safeName matches names that a command cannot mistake for an option.
var safeName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

func namesOf(nodes []Node) []string {
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names
}

// Name returns "hooks".
func (e *Hooks) Name() string { return "hooks" }

func (e *Hooks) Nodes() []Node { return slices.Clone(e.nodes) }

func (e *Hooks) NSQDs() []Node { return slices.Clone(e.nsqds) }

// Missing implements Env. A kind is unavailable if it has no command.
func (e *Hooks) Missing(k Kind) string {
	if e.opts.Begin[k] == "" {
		return fmt.Sprintf("no --exec-begin command was given for fault %s", k)
	}
	return ""
}

// Begin implements Env. It runs the command for all targets concurrently.
func (e *Hooks) Begin(ctx context.Context, f Fault) (verified bool, err error) {
	if err := f.check(namesOf(e.nodes), namesOf(e.nsqds)); err != nil {
		return false, err
	}
	if why := e.Missing(f.Kind); why != "" {
		return false, fmt.Errorf("%s: %s", f, why)
	}
	targets, other := f.Targets, Node{}
	if f.directed() {
		targets, other = f.Targets[:1], e.node(f.Targets[1])
	}
	u, verified, err := each(ctx, targets, func(target string) (undo, bool, error) {
		s := subject{fault: f, node: e.node(target), daemon: daemonOf(e, target), other: other}
		end, err := beginByCommand(ctx, e.guard, s.fill(e.opts.Begin[f.Kind]), s.fill(e.opts.End[f.Kind]))
		if err != nil {
			return end, false, err
		}
		return end, e.seen(ctx, f, s.node), nil
	})
	return e.breakages.begun(f, u, verified, err)
}

func (e *Hooks) node(name string) Node {
	all := slices.Concat(e.nodes, e.nsqds)
	return all[slices.Index(namesOf(all), name)]
}

// beginByCommand runs the command begin, and returns an undo that runs end. It also returns the undo
// if begin fails, which may have had a partial effect. guard runs end if this process is killed.
func beginByCommand(ctx context.Context, guard *guardian, begin, end string) (undo, error) {
	err := guard.expect(end)
	if err != nil {
		return nil, err
	}
	ended := false // the undo is repeated if that of another target fails
	return func(ctx context.Context) error {
		if ended {
			return nil
		}
		err := runCommand(ctx, ignoreTerminal, end)
		if err != nil {
			return err
		}
		ended = true
		return guard.forget(end)
	}, runCommand(ctx, "", begin)
}

// ignoreTerminal is shell code that lets an end command finish although its terminal sends another
// Ctrl-C or closes. A separate process group would keep the command from asking for a password.
const ignoreTerminal = "trap '' INT HUP; "

// runCommand runs the shell code prelude and then a command without placeholders, and waits for it.
func runCommand(ctx context.Context, prelude, filled string) error {
	ctx, cancel := context.WithTimeout(ctx, commandWithin)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", prelude+filled)
	cmd.WaitDelay = time.Second // background processes may keep the output pipe open
	out, err := cmd.CombinedOutput()
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		out = bytes.TrimSpace(out)
		if len(out) == 0 {
			return fmt.Errorf("%s: %w", filled, err)
		}
		return fmt.Errorf("%s: %w: %s", filled, err, out[:min(len(out), 500)])
	}
	return nil
}

// End implements Env. It runs the undo command for each target.
func (e *Hooks) End(ctx context.Context, f Fault) error { return e.breakages.end(ctx, f) }

// Heal undoes all injected faults. It does not repair failures with other causes.
func (e *Hooks) Heal(ctx context.Context) error { return e.breakages.endAll(ctx) }

// Close undoes all faults and leaves the cluster running.
func (e *Hooks) Close() error {
	return errors.Join(e.guard.explain(e.Heal(context.Background())), e.guard.close())
}
