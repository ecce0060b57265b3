package env

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/credentials"
)

// HooksOptions say where a running cluster is and how it is broken.
type HooksOptions struct {
	// Lookupds and NSQDs are HTTP addresses. A node is called as it calls itself in
	// /cluster; others n1, n2, ... and nsqd1, nsqd2, ..., in this order.
	Lookupds, NSQDs []string
	// Shown is what all of them are shown, the token for nsqlookupds only those.
	Shown credentials.Credentials
	// Begin and End are commands for sh, by kind. In them {node} is the node's name,
	// {http} its HTTP address, {tcp} its TCP address, and {other}, of Cut, the name of who
	// gets nothing. They are replaced by words that are quoted for the shell, and must
	// not stand in quotes themselves. What has no command in both is not done.
	Begin, End map[Kind]string
	// Dir is where it is kept what is to be undone should this process be killed. It must
	// be there.
	Dir string
}

// commandWithin bounds a command.
const commandWithin = time.Minute

// placeholders are what stands for something in a command.
var placeholders = []string{"{node}", "{http}", "{tcp}", "{other}"}

// Hooks is a cluster that somebody else runs. Without commands it is only watched.
type Hooks struct {
	opts      HooksOptions
	nodes     []Node
	nsqds     []Node
	guard     *guardian
	breakages breakages
}

// OpenHooks asks the nodes for their names. It changes nothing.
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

// find checks the commands and asks the nodes for their names.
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
		name, err := nameOf(ctx, Node{HTTP: addr, Shown: o.Shown})
		if err != nil {
			return err
		}
		if name == "" {
			name = fmt.Sprintf("n%d", i+1)
		}
		if !harmless.MatchString(name) {
			return fmt.Errorf("%s reports the node ID %q, which is unsafe in a shell command: an ID must start with a letter or digit and contain only letters, digits, '.', '-' and '_'", addr, name)
		}
		if err := e.add(&e.nodes, name, addr, o.Shown); err != nil {
			return err
		}
	}
	for i, addr := range o.NSQDs {
		if err := e.add(&e.nsqds, fmt.Sprintf("nsqd%d", i+1), addr, credentials.Credentials{TLS: o.Shown.TLS}); err != nil {
			return err
		}
	}
	return nil
}

// add puts a node into a list, if nothing else is called so.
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
	tcp := net.JoinHostPort(host, strconv.Itoa(number-1)) // as stock has them
	*list = append(*list, Node{Name: name, TCP: tcp, HTTP: addr, Shown: shown})
	return nil
}

// harmless are names that no command takes for an option.
var harmless = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// nameOf returns how an nsqlookupd calls itself, "" if it is stock.
func nameOf(ctx context.Context, n Node) (string, error) {
	var answer struct {
		Node string `json:"node_id"`
	}
	status, err := askJSON(ctx, n, "/cluster", &answer)
	if err != nil {
		return "", fmt.Errorf("get the node ID of %s: %w", n.HTTP, err)
	}
	if status != http.StatusOK {
		return "", nil
	}
	return answer.Node, nil
}

func namesOf(nodes []Node) []string {
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names
}

// Name is hooks.
func (e *Hooks) Name() string { return "hooks" }

func (e *Hooks) Nodes() []Node { return slices.Clone(e.nodes) }

func (e *Hooks) NSQDs() []Node { return slices.Clone(e.nsqds) }

// Missing says that there is no command for a kind.
func (e *Hooks) Missing(k Kind) string {
	if e.opts.Begin[k] == "" {
		return fmt.Sprintf("no --exec-begin command was given for fault %s", k)
	}
	return ""
}

// Begin runs the command of f for each target, all at once. See Env.
func (e *Hooks) Begin(ctx context.Context, f Fault) (verified bool, err error) {
	if err := f.check(namesOf(e.nodes), namesOf(e.nsqds)); err != nil {
		return false, err
	}
	if why := e.Missing(f.Kind); why != "" {
		return false, fmt.Errorf("%s: %s", f, why)
	}
	targets, other := f.Targets, ""
	if f.Kind == Cut {
		targets, other = f.Targets[:1], f.Targets[1]
	}
	u, verified, err := each(ctx, targets, func(target string) (undo, bool, error) {
		n := e.node(target)
		line := fill(e.opts.End[f.Kind], n, other)
		if err := e.guard.expect(line); err != nil {
			return nil, false, err
		}
		end := func(ctx context.Context) error {
			if err := e.run(ctx, e.opts.End[f.Kind], n, other); err != nil {
				return err
			}
			return e.guard.forget(line)
		}
		if err := e.run(ctx, e.opts.Begin[f.Kind], n, other); err != nil {
			// It may have done something before it failed.
			return end, false, err
		}
		return end, e.seen(ctx, f.Kind, n), nil
	})
	return e.breakages.begun(f, u, verified, err)
}

// seen says whether the effect of a kind shows to clients. Of most it does not.
func (e *Hooks) seen(ctx context.Context, k Kind, n Node) bool {
	switch k {
	case Kill, Stop, Wipe, PowerCut:
		return ping(ctx, n) != nil
	case Pause, Unreach:
		return fallsSilent(ctx, n)
	case Isolate:
		return losesLeader(ctx, n)
	}
	return false
}

func (e *Hooks) node(name string) Node {
	all := slices.Concat(e.nodes, e.nsqds)
	return all[slices.Index(namesOf(all), name)]
}

// run runs a command and waits for it.
func (e *Hooks) run(ctx context.Context, command string, n Node, other string) error {
	ctx, cancel := context.WithTimeout(ctx, commandWithin)
	defer cancel()
	filled := fill(command, n, other)
	cmd := exec.CommandContext(ctx, "sh", "-c", filled)
	cmd.WaitDelay = time.Second // for what it has left running with our pipe
	out, err := cmd.CombinedOutput()
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		out = bytes.TrimSpace(out)
		return fmt.Errorf("%s: %w: %s", filled, err, out[:min(len(out), 500)])
	}
	return nil
}

// fill replaces what stands for something by quoted words.
func fill(command string, n Node, other string) string {
	return strings.NewReplacer("{node}", quote(n.Name), "{http}", quote(n.HTTP), "{tcp}", quote(n.TCP), "{other}", quote(other)).Replace(command)
}

// quote makes one word of the shell that means s.
func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// checkCommand refuses what quoting cannot make safe: a placeholder within quotes.
func checkCommand(command string) error {
	if strings.TrimSpace(command) == "" {
		return errors.New("the command is empty")
	}
	var open rune // the quote that is open
	escaped := false
	for i, c := range command {
		switch {
		case escaped:
			escaped = false
		case c == '\\' && open != '\'':
			escaped = true
		case c == open:
			open = 0
		case open == 0 && (c == '\'' || c == '"'):
			open = c
		case open != 0 && c == '{':
			for _, p := range placeholders {
				if strings.HasPrefix(command[i:], p) {
					return fmt.Errorf("%s must not be inside quotes, because nsqdrill quotes its value", p)
				}
			}
		}
	}
	if open != 0 {
		return errors.New("a quote is not closed")
	}
	return nil
}

// End runs the command that ends f for each target. See Env.
func (e *Hooks) End(ctx context.Context, f Fault) error { return e.breakages.end(ctx, f) }

// Heal ends all that was begun. What others have broken is theirs to mend.
func (e *Hooks) Heal(ctx context.Context) error { return e.breakages.endAll(ctx) }

// Close heals. The cluster goes on.
func (e *Hooks) Close() error {
	return errors.Join(e.Heal(context.Background()), e.guard.close())
}
