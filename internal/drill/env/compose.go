package env

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os/exec"
	slashed "path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/credentials"
	"nsqraft/internal/escape"
)

// ComposeOptions select the Docker Compose project to test.
type ComposeOptions struct {
	File string // the compose file
	// Project names a running project, which is left running. If it is empty, a new project is
	// started, and Close removes it with its volumes. Variables in File come from the
	// environment.
	Project string
	// Shown holds the credentials for the nsqlookupds. Those with --tls-required are contacted
	// over TLS.
	Shown credentials.Credentials
	// Dir is an existing directory for the script that undoes faults if this process is
	// killed.
	Dir string
	// MinTimeout raises the timeouts of the environment and of its clients; see Node.Limit.
	MinTimeout time.Duration
}

const (
	dockerWithin = 30 * time.Second // timeout of one command, excluding the wait for a container to stop
	upWithin     = 5 * time.Minute
	// stopContainer is the timeout for a container to stop.
	stopContainer = time.Minute
	labelProject  = "com.docker.compose.project"
	labelService  = "com.docker.compose.service"
)

// Compose is an Env for the nsqlookupds and nsqds of a Docker Compose project. Each service
// must have one container, whose command identifies the program.
type Compose struct {
	opts      ComposeOptions
	own       bool // OpenCompose started the project
	compose   []string
	services  map[string]string // service name by node name
	nodes     []Node
	nsqds     []Node
	net       network // between containers
	guard     *guardian
	down      string // guardian command that removes an own project
	breakages activeFaults
	closed    bool
}

// OpenCompose finds the containers of a running project, or starts a new project. It does not
// wait for readiness.
func OpenCompose(ctx context.Context, o ComposeOptions) (*Compose, error) {
	e := &Compose{opts: o, own: o.Project == "", services: make(map[string]string)}
	if _, err := e.docker(ctx, dockerWithin, "version", "--format", "{{.Server.Version}}"); err != nil {
		return nil, fmt.Errorf("connect to Docker Engine: %w", err)
	}
	var err error
	if e.guard, err = newGuardian(o.Dir); err != nil {
		return nil, err
	}
	e.net = newContainerNetwork(e.addressOf, e.guard)
	if e.own {
		e.net = newContainerNetwork(e.addressOf, nil)
		e.opts.Project = fmt.Sprintf("nsqdrill-%08x", rand.Uint32())
		if err := e.up(ctx); err != nil {
			return nil, errors.Join(err, e.Close())
		}
	}
	if err := e.find(ctx); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return e, nil
}

// up starts a new project, after registering its removal with the guardian.
func (c *Compose) up(ctx context.Context) (err error) {
	if c.compose, err = c.composeTool(ctx); err != nil {
		return err
	}
	words, err := c.toolWords(downWords...)
	if err != nil {
		return err
	}
	for i, w := range words {
		words[i] = escape.Shell(w)
	}
	c.down = fmt.Sprintf("ids=$(docker ps --quiet --filter status=paused --filter label=%s=%s)\n[ -z \"$ids\" ] || docker unpause $ids\n%s",
		labelProject, c.opts.Project, strings.Join(words, " "))
	if err := c.guard.expect(c.down); err != nil {
		return err
	}
	_, err = c.tool(ctx, "up", "-d")
	return err
}

// downWords are the Compose arguments that remove a project with its volumes.
var downWords = []string{"down", "--volumes", "--timeout", "5"}

// composeTool returns the compose command that is installed.
func (c *Compose) composeTool(ctx context.Context) ([]string, error) {
	if _, err := c.docker(ctx, dockerWithin, "compose", "version"); err == nil {
		return []string{"docker", "compose"}, nil
	}
	if _, err := exec.LookPath("docker-compose"); err == nil {
		return []string{"docker-compose"}, nil
	}
	return nil, errors.New("neither 'docker compose' nor docker-compose is installed")
}

func (c *Compose) tool(ctx context.Context, args ...string) (string, error) {
	words, err := c.toolWords(args...)
	if err != nil {
		return "", err
	}
	return c.program(ctx, upWithin, words...)
}

// toolWords returns the Compose command line that runs args on this project.
func (c *Compose) toolWords(args ...string) ([]string, error) {
	file, err := filepath.Abs(c.opts.File)
	if err != nil {
		return nil, err
	}
	project := []string{"--project-name", c.opts.Project, "--project-directory", filepath.Dir(file), "--file", file}
	return slices.Concat(c.compose, project, args), nil
}

// A container holds the used fields of docker inspect's output.
type container struct {
	ID    string `json:"Id"`
	State struct {
		Running, Paused bool
		Pid             int
	}
	Config struct {
		Cmd, Entrypoint []string
		Labels          map[string]string
	}
	Mounts []struct {
		Type, Name, Destination string
	}
	NetworkSettings struct {
		Ports    map[string][]struct{ HostIp, HostPort string }
		Networks map[string]struct {
			IPAddress string
		}
	}
}

// containers returns the project's containers, sorted by service name. A non-empty service
// selects only that service.
func (c *Compose) containers(ctx context.Context, service string) ([]container, error) {
	args := []string{"ps", "--all", "--quiet", "--no-trunc", "--filter", "label=" + labelProject + "=" + c.opts.Project}
	if service != "" {
		args = append(args, "--filter", "label="+labelService+"="+service)
	}
	ids, err := c.docker(ctx, dockerWithin, args...)
	if err != nil || strings.TrimSpace(ids) == "" {
		return nil, err
	}
	text, err := c.docker(ctx, dockerWithin, append([]string{"inspect"}, strings.Fields(ids)...)...)
	if err != nil {
		return nil, err
	}
	var all []container
	if err := json.Unmarshal([]byte(text), &all); err != nil {
		return nil, fmt.Errorf("parse the output of docker inspect: %w", err)
	}
	slices.SortFunc(all, func(a, b container) int { return cmp.Compare(a.service(), b.service()) })
	return all, nil
}

func (c container) service() string { return c.Config.Labels[labelService] }

// find discovers the project's nsqlookupds and nsqds.
func (c *Compose) find(ctx context.Context) error {
	all, err := c.containers(ctx, "")
	if err != nil {
		return err
	}
	for _, ctr := range all {
		if err := c.addContainer(ctr); err != nil {
			return fmt.Errorf("service %s: %w", ctr.service(), err)
		}
	}
	if len(c.nodes) == 0 {
		return fmt.Errorf("no container of project %s runs an nsqlookupd", c.opts.Project)
	}
	return nil
}

// addContainer adds ctr as a node if it runs an nsqlookupd or nsqd, and ignores it otherwise.
func (c *Compose) addContainer(ctr container) error {
	command := slices.Concat(ctr.Config.Entrypoint, ctr.Config.Cmd)
	if len(command) == 0 {
		return nil
	}

	n := Node{Name: ctr.service(), MinTimeout: c.opts.MinTimeout}
	list, tcp, http := &c.nodes, "4160", "4161"
	switch slashed.Base(command[0]) {
	case "nsqlookupd":
		n.Name = cmp.Or(flagOf(command, "node-id"), n.Name)
	case "nsqd":
		list, tcp, http = &c.nsqds, "4150", "4151"
	default:
		return nil
	}

	var err error
	if n.TCP, err = ctr.published(listens(command, "tcp-address", tcp)); err != nil {
		return err
	}
	if n.HTTP, err = ctr.published(listens(command, "http-address", http)); err != nil {
		return err
	}
	if list == &c.nodes {
		n.Shown = c.opts.Shown
		if requiresTLS(command) {
			n.HTTP = "https://" + n.HTTP
		}
	}

	if c.services[n.Name] != "" {
		return fmt.Errorf("the name %s is already used by service %s; each service must have exactly one container",
			n.Name, c.services[n.Name])
	}
	c.services[n.Name] = ctr.service()
	*list = append(*list, n)
	return nil
}

// flagOf returns the value of the last --name=value argument, or "" if there is none.
func flagOf(command []string, name string) (value string) {
	for _, arg := range command {
		if v, ok := strings.CutPrefix(strings.TrimLeft(arg, "-"), name+"="); ok {
			value = v
		}
	}
	return value
}

// requiresTLS reports whether an nsqlookupd command line enables --tls-required.
func requiresTLS(command []string) bool {
	return slices.ContainsFunc(command, func(arg string) bool {
		name, value, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		return name == "tls-required" && value != "false"
	})
}

// listens returns the port of an address flag in command, or otherwise if the flag is not set.
func listens(command []string, flag, otherwise string) string {
	_, port, _ := net.SplitHostPort(flagOf(command, flag))
	return cmp.Or(port, otherwise)
}

// published returns the host address at which a TCP port of c is published.
func (c container) published(port string) (string, error) {
	all := c.NetworkSettings.Ports[port+"/tcp"]
	if len(all) == 0 {
		return "", fmt.Errorf("port %s is not published, so nsqdrill cannot connect to it", port)
	}
	host := all[0].HostIp
	if ip := net.ParseIP(host); ip == nil || ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, all[0].HostPort), nil
}

// Name returns "compose".
func (c *Compose) Name() string { return "compose" }

func (c *Compose) Nodes() []Node { return slices.Clone(c.nodes) }

func (c *Compose) NSQDs() []Node { return slices.Clone(c.nsqds) }

// Missing implements Env.
func (c *Compose) Missing(k Kind) string {
	switch k {
	case Kill, Stop, Pause:
		return ""
	case Unreach:
		return "Docker cannot disconnect a container from clients only"
	case Wipe:
		if !c.own {
			return "nsqdrill wipes volumes only in a Compose project that it started"
		}
		return ""
	}

	if ofNetwork(k) {
		return c.net.missing(k)
	}

	switch k {
	case Throttle:
		return "nsqdrill throttles only local processes"
	case Drain:
		return "nsqdrill can stop or kill a container, but not drain it"
	case Replace, Remove, Recover, Rebuild, Upgrade:
		return "nsqctl cannot reach the members of a Compose project at their internal addresses"
	}
	return "disk and clock faults are not supported in containers"
}

// Begin implements Env.
func (c *Compose) Begin(ctx context.Context, f Fault) (verified bool, err error) {
	if err := f.check(namesOf(c.nodes), namesOf(c.nsqds)); err != nil {
		return false, err
	}
	if why := c.Missing(f.Kind); why != "" {
		return false, fmt.Errorf("%s: %s", f, why)
	}
	if ofNetwork(f.Kind) {
		c.breakages.add(f, nil)
		if err := c.setNetwork(); err != nil {
			c.breakages.take(f)
			return false, fmt.Errorf("%s: %w", f, errors.Join(err, c.setNetwork()))
		}
		return seen(ctx, c.net, f, namesOf(c.nodes), c.opts.MinTimeout), nil
	}
	u, verified, err := each(ctx, f.Targets, func(target string) (undo, bool, error) {
		return c.begin(ctx, f.Kind, target)
	})
	return c.breakages.begun(f, u, verified, err)
}

// setNetwork applies the active network faults to the containers.
func (c *Compose) setNetwork() error {
	return c.net.set(effects(c.breakages.faults(), namesOf(c.nodes)))
}

// begin injects a fault into one container. In a project that stays running, it first
// registers the undo with the guardian, in case this process is killed.
func (c *Compose) begin(ctx context.Context, k Kind, target string) (undo, bool, error) {
	ctr, err := c.container(ctx, target)
	if err != nil {
		return nil, false, err
	}
	if c.own {
		return c.change(ctx, k, target, ctr)
	}
	line := undoLine(k, ctr)
	if err := c.guard.expect(line); err != nil {
		return nil, false, err
	}
	u, verified, err := c.change(ctx, k, target, ctr)
	if u == nil {
		return nil, false, errors.Join(err, c.guard.forget(line))
	}
	return func(ctx context.Context) error {
		if err := u(ctx); err != nil {
			return err
		}
		return c.guard.forget(line)
	}, verified, err
}

// undoLine returns a shell command that undoes a fault of kind k in c. The command is harmless
// if the fault was not injected.
func undoLine(k Kind, c container) string {
	if k == Pause {
		return fmt.Sprintf("[ \"$(docker inspect --format '{{.State.Paused}}' %s)\" = false ] || docker unpause %s", c.ID, c.ID)
	}
	return "docker start " + c.ID
}

// change injects a fault of kind k into ctr, the container of target.
func (c *Compose) change(ctx context.Context, k Kind, target string, ctr container) (undo, bool, error) {
	start := func(ctx context.Context) error { return c.start(ctx, target) }
	switch k {
	case Kill:
		return start, true, c.dockerAnd(ctx, target, func(ctr container) bool { return !ctr.State.Running }, "kill", ctr.ID)
	case Stop:
		seconds := fmt.Sprint(int(stopContainer.Seconds()))
		return start, true, c.dockerAnd(ctx, target, func(ctr container) bool { return !ctr.State.Running }, "stop", "--time", seconds, ctr.ID)
	case Pause:
		resume := func(ctx context.Context) error {
			ctr, err := c.container(ctx, target)
			if err == nil && ctr.State.Paused {
				_, err = c.docker(ctx, dockerWithin, "unpause", ctr.ID)
			}
			return err
		}
		return resume, true, c.dockerAnd(ctx, target, func(ctr container) bool { return ctr.State.Paused }, "pause", ctr.ID)
	case Wipe:
		return c.wipe(ctx, target, ctr)
	}
	return nil, false, fmt.Errorf("unknown fault kind %q", k)
}

// dockerAnd runs a docker command, and fails unless target's container then satisfies holds.
func (c *Compose) dockerAnd(ctx context.Context, target string, holds func(container) bool, args ...string) error {
	if _, err := c.docker(ctx, dockerWithin+stopContainer, args...); err != nil {
		return err
	}
	ctr, err := c.container(ctx, target)
	if err == nil && !holds(ctr) {
		err = fmt.Errorf("docker %s of %s had no effect", args[0], target)
	}
	return err
}

// start starts target's container unless it is running.
func (c *Compose) start(ctx context.Context, target string) error {
	ctr, err := c.container(ctx, target)
	if err != nil || ctr.State.Running {
		return err
	}
	_, err = c.docker(ctx, dockerWithin, "start", ctr.ID)
	// The container has a new network namespace without the firewall rules.
	return errors.Join(err, c.setNetwork())
}

// wipe removes a container and its volumes. The undo creates new ones.
func (c *Compose) wipe(ctx context.Context, target string, ctr container) (undo, bool, error) {
	again := func(ctx context.Context) error {
		_, err := c.tool(ctx, "up", "-d", "--no-deps", c.services[target])
		return errors.Join(err, c.setNetwork())
	}
	if _, err := c.docker(ctx, dockerWithin, "rm", "--force", ctr.ID); err != nil {
		return again, false, err
	}
	for _, m := range ctr.Mounts {
		if m.Type != "volume" {
			continue
		}
		if _, err := c.docker(ctx, dockerWithin, "volume", "rm", m.Name); err != nil {
			return again, false, err
		}
	}
	return again, ping(ctx, c.node(target)) != nil, nil
}

func (c *Compose) node(name string) Node {
	all := slices.Concat(c.nodes, c.nsqds)
	return all[slices.Index(namesOf(all), name)]
}

// container returns the container of the named node, whether or not it is running.
func (c *Compose) container(ctx context.Context, name string) (container, error) {
	all, err := c.containers(ctx, c.services[name])
	if err != nil {
		return container{}, err
	}
	if len(all) != 1 {
		return container{}, fmt.Errorf("service %s has %d containers, not one", c.services[name], len(all))
	}
	return all[0], nil
}

// addressOf returns the PID and the internal IP address of the named node's container.
func (c *Compose) addressOf(name string) (pid int, ip net.IP, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), dockerWithin)
	defer cancel()
	ctr, err := c.container(ctx, name)
	if err != nil {
		return 0, nil, err
	}
	for _, at := range ctr.NetworkSettings.Networks {
		ip = net.ParseIP(at.IPAddress)
	}
	return ctr.State.Pid, ip, nil
}

// End implements Env.
func (c *Compose) End(ctx context.Context, f Fault) error {
	err := c.breakages.end(ctx, f)
	if err == nil && ofNetwork(f.Kind) {
		err = c.setNetwork()
	}
	return err
}

// Heal undoes all faults and starts all stopped containers.
func (c *Compose) Heal(ctx context.Context) error {
	errs := []error{c.breakages.endAll(ctx), c.setNetwork()}
	for name := range c.services {
		errs = append(errs, c.start(ctx, name))
	}
	return errors.Join(errs...)
}

// Close removes a project that OpenCompose started, with its volumes. For any other project it
// calls Heal. It may be called twice.
func (c *Compose) Close() error {
	if c.closed {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), upWithin)
	defer cancel()
	var err error
	switch {
	case !c.own:
		err = c.Heal(ctx)
	case len(c.compose) > 0:
		// Unpause first: compose down cannot stop a paused container.
		c.breakages.endKinds(ctx, Pause) // compose down reports any failure
		if _, err = c.tool(ctx, downWords...); err == nil {
			err = c.guard.forget(c.down)
		}
	}
	err = errors.Join(c.guard.explain(err), c.net.close(), c.guard.close())
	c.closed = err == nil
	return err
}

func (c *Compose) docker(ctx context.Context, limit time.Duration, args ...string) (string, error) {
	return c.program(ctx, limit, append([]string{"docker"}, args...)...)
}

// program runs a command with the given timeout and returns its standard output. If this
// process is killed meanwhile, the guardian waits for the command to exit.
func (c *Compose) program(ctx context.Context, limit time.Duration, words ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, max(limit, c.opts.MinTimeout))
	defer cancel()
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	if c.guard != nil {
		c.guard.held(cmd)
	}
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.WaitDelay = max(time.Second, c.opts.MinTimeout)
	if err := cmd.Run(); err != nil {
		said := bytes.TrimSpace(stderr.Bytes())
		return "", fmt.Errorf("%s %s: %w: %s", words[0], words[1], err, said[max(0, len(said)-500):])
	}
	return stdout.String(), nil
}
