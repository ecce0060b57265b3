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

	"nsqraft/cmd/nsqdrill/internal/timelimit"
	"nsqraft/internal/admin/credentials"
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
func (e *Compose) up(ctx context.Context) (err error) {
	if e.compose, err = e.composeTool(ctx); err != nil {
		return err
	}
	words, err := e.toolWords(downWords...)
	if err != nil {
		return err
	}
	for i, w := range words {
		words[i] = quote(w)
	}
	e.down = fmt.Sprintf("ids=$(docker ps --quiet --filter status=paused --filter label=%s=%s)\n[ -z \"$ids\" ] || docker unpause $ids\n%s",
		labelProject, e.opts.Project, strings.Join(words, " "))
	if err := e.guard.expect(e.down); err != nil {
		return err
	}
	_, err = e.tool(ctx, "up", "-d")
	return err
}

// downWords are the Compose arguments that remove a project with its volumes.
var downWords = []string{"down", "--volumes", "--timeout", "5"}

// composeTool returns the compose command that is installed.
func (e *Compose) composeTool(ctx context.Context) ([]string, error) {
	if _, err := e.docker(ctx, dockerWithin, "compose", "version"); err == nil {
		return []string{"docker", "compose"}, nil
	}
	if _, err := exec.LookPath("docker-compose"); err == nil {
		return []string{"docker-compose"}, nil
	}
	return nil, errors.New("neither 'docker compose' nor docker-compose is installed")
}

func (e *Compose) tool(ctx context.Context, args ...string) (string, error) {
	words, err := e.toolWords(args...)
	if err != nil {
		return "", err
	}
	return e.program(ctx, upWithin, words...)
}

// toolWords returns the Compose command line that runs args on this project.
func (e *Compose) toolWords(args ...string) ([]string, error) {
	file, err := filepath.Abs(e.opts.File)
	if err != nil {
		return nil, err
	}
	project := []string{"--project-name", e.opts.Project, "--project-directory", filepath.Dir(file), "--file", file}
	return slices.Concat(e.compose, project, args), nil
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
func (e *Compose) containers(ctx context.Context, service string) ([]container, error) {
	args := []string{"ps", "--all", "--quiet", "--no-trunc", "--filter", "label=" + labelProject + "=" + e.opts.Project}
	if service != "" {
		args = append(args, "--filter", "label="+labelService+"="+service)
	}
	ids, err := e.docker(ctx, dockerWithin, args...)
	if err != nil || strings.TrimSpace(ids) == "" {
		return nil, err
	}
	text, err := e.docker(ctx, dockerWithin, append([]string{"inspect"}, strings.Fields(ids)...)...)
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
func (e *Compose) find(ctx context.Context) error {
	all, err := e.containers(ctx, "")
	if err != nil {
		return err
	}
	for _, c := range all {
		if err := e.addContainer(c); err != nil {
			return fmt.Errorf("service %s: %w", c.service(), err)
		}
	}
	if len(e.nodes) == 0 {
		return fmt.Errorf("no container of project %s runs an nsqlookupd", e.opts.Project)
	}
	return nil
}

// addContainer adds c as a node if it runs an nsqlookupd or nsqd, and ignores it otherwise.
func (e *Compose) addContainer(c container) error {
	command := slices.Concat(c.Config.Entrypoint, c.Config.Cmd)
	if len(command) == 0 {
		return nil
	}

	n := Node{Name: c.service()}
	list, tcp, http := &e.nodes, "4160", "4161"
	switch slashed.Base(command[0]) {
	case "nsqlookupd":
		n.Name = cmp.Or(flagOf(command, "node-id"), n.Name)
	case "nsqd":
		list, tcp, http = &e.nsqds, "4150", "4151"
	default:
		return nil
	}

	var err error
	if n.TCP, err = c.published(listens(command, "tcp-address", tcp)); err != nil {
		return err
	}
	if n.HTTP, err = c.published(listens(command, "http-address", http)); err != nil {
		return err
	}
	if list == &e.nodes {
		n.Shown = e.opts.Shown
		if requiresTLS(command) {
			n.HTTP = "https://" + n.HTTP
		}
	}

	if e.services[n.Name] != "" {
		return fmt.Errorf("the name %s is already used by service %s; each service must have exactly one container",
			n.Name, e.services[n.Name])
	}
	e.services[n.Name] = c.service()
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
func (e *Compose) Name() string { return "compose" }

func (e *Compose) Nodes() []Node { return slices.Clone(e.nodes) }

func (e *Compose) NSQDs() []Node { return slices.Clone(e.nsqds) }

// Missing implements Env.
func (e *Compose) Missing(k Kind) string {
	switch k {
	case Kill, Stop, Pause:
		return ""
	case Unreach:
		return "Docker cannot disconnect a container from clients only"
	case Wipe:
		if !e.own {
			return "nsqdrill wipes volumes only in a Compose project that it started"
		}
		return ""
	}

	if ofNetwork(k) {
		return e.net.missing(k)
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
func (e *Compose) Begin(ctx context.Context, f Fault) (verified bool, err error) {
	if err := f.check(namesOf(e.nodes), namesOf(e.nsqds)); err != nil {
		return false, err
	}
	if why := e.Missing(f.Kind); why != "" {
		return false, fmt.Errorf("%s: %s", f, why)
	}
	if ofNetwork(f.Kind) {
		e.breakages.add(f, nil)
		if err := e.setNetwork(); err != nil {
			e.breakages.take(f)
			return false, fmt.Errorf("%s: %w", f, errors.Join(err, e.setNetwork()))
		}
		return seen(ctx, e.net, f, namesOf(e.nodes)), nil
	}
	u, verified, err := each(ctx, f.Targets, func(target string) (undo, bool, error) {
		return e.begin(ctx, f.Kind, target)
	})
	return e.breakages.begun(f, u, verified, err)
}

// setNetwork applies the active network faults to the containers.
func (e *Compose) setNetwork() error {
	return e.net.set(effects(e.breakages.faults(), namesOf(e.nodes)))
}

// begin injects a fault into one container. In a project that stays running, it first
// registers the undo with the guardian, in case this process is killed.
func (e *Compose) begin(ctx context.Context, k Kind, target string) (undo, bool, error) {
	c, err := e.container(ctx, target)
	if err != nil {
		return nil, false, err
	}
	if e.own {
		return e.change(ctx, k, target, c)
	}
	line := undoLine(k, c)
	if err := e.guard.expect(line); err != nil {
		return nil, false, err
	}
	u, verified, err := e.change(ctx, k, target, c)
	if u == nil {
		return nil, false, errors.Join(err, e.guard.forget(line))
	}
	return func(ctx context.Context) error {
		if err := u(ctx); err != nil {
			return err
		}
		return e.guard.forget(line)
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

// change injects a fault of kind k into c, the container of target.
func (e *Compose) change(ctx context.Context, k Kind, target string, c container) (undo, bool, error) {
	start := func(ctx context.Context) error { return e.start(ctx, target) }
	switch k {
	case Kill:
		return start, true, e.dockerAnd(ctx, target, func(c container) bool { return !c.State.Running }, "kill", c.ID)
	case Stop:
		seconds := fmt.Sprint(int(stopContainer.Seconds()))
		return start, true, e.dockerAnd(ctx, target, func(c container) bool { return !c.State.Running }, "stop", "--time", seconds, c.ID)
	case Pause:
		resume := func(ctx context.Context) error {
			c, err := e.container(ctx, target)
			if err == nil && c.State.Paused {
				_, err = e.docker(ctx, dockerWithin, "unpause", c.ID)
			}
			return err
		}
		return resume, true, e.dockerAnd(ctx, target, func(c container) bool { return c.State.Paused }, "pause", c.ID)
	case Wipe:
		return e.wipe(ctx, target, c)
	}
	return nil, false, fmt.Errorf("unknown fault kind %q", k)
}

// dockerAnd runs a docker command, and fails unless target's container then satisfies holds.
func (e *Compose) dockerAnd(ctx context.Context, target string, holds func(container) bool, args ...string) error {
	if _, err := e.docker(ctx, dockerWithin+stopContainer, args...); err != nil {
		return err
	}
	c, err := e.container(ctx, target)
	if err == nil && !holds(c) {
		err = fmt.Errorf("docker %s of %s had no effect", args[0], target)
	}
	return err
}

// start starts target's container unless it is running.
func (e *Compose) start(ctx context.Context, target string) error {
	c, err := e.container(ctx, target)
	if err != nil || c.State.Running {
		return err
	}
	_, err = e.docker(ctx, dockerWithin, "start", c.ID)
	// The container has a new network namespace without the firewall rules.
	return errors.Join(err, e.setNetwork())
}

// wipe removes a container and its volumes. The undo creates new ones.
func (e *Compose) wipe(ctx context.Context, target string, c container) (undo, bool, error) {
	again := func(ctx context.Context) error {
		_, err := e.tool(ctx, "up", "-d", "--no-deps", e.services[target])
		return errors.Join(err, e.setNetwork())
	}
	if _, err := e.docker(ctx, dockerWithin, "rm", "--force", c.ID); err != nil {
		return again, false, err
	}
	for _, m := range c.Mounts {
		if m.Type != "volume" {
			continue
		}
		if _, err := e.docker(ctx, dockerWithin, "volume", "rm", m.Name); err != nil {
			return again, false, err
		}
	}
	return again, ping(ctx, e.node(target)) != nil, nil
}

func (e *Compose) node(name string) Node {
	all := slices.Concat(e.nodes, e.nsqds)
	return all[slices.Index(namesOf(all), name)]
}

// container returns the container of the named node, whether or not it is running.
func (e *Compose) container(ctx context.Context, name string) (container, error) {
	all, err := e.containers(ctx, e.services[name])
	if err != nil {
		return container{}, err
	}
	if len(all) != 1 {
		return container{}, fmt.Errorf("service %s has %d containers, not one", e.services[name], len(all))
	}
	return all[0], nil
}

// addressOf returns the PID and the internal IP address of the named node's container.
func (e *Compose) addressOf(name string) (pid int, ip net.IP, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), dockerWithin)
	defer cancel()
	c, err := e.container(ctx, name)
	if err != nil {
		return 0, nil, err
	}
	for _, at := range c.NetworkSettings.Networks {
		ip = net.ParseIP(at.IPAddress)
	}
	return c.State.Pid, ip, nil
}

// End implements Env.
func (e *Compose) End(ctx context.Context, f Fault) error {
	err := e.breakages.end(ctx, f)
	if err == nil && ofNetwork(f.Kind) {
		err = e.setNetwork()
	}
	return err
}

// Heal undoes all faults and starts all stopped containers.
func (e *Compose) Heal(ctx context.Context) error {
	errs := []error{e.breakages.endAll(ctx), e.setNetwork()}
	for name := range e.services {
		errs = append(errs, e.start(ctx, name))
	}
	return errors.Join(errs...)
}

// Close removes a project that OpenCompose started, with its volumes. For any other project it
// calls Heal. It may be called twice.
func (e *Compose) Close() error {
	if e.closed {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), upWithin)
	defer cancel()
	var err error
	switch {
	case !e.own:
		err = e.Heal(ctx)
	case len(e.compose) > 0:
		// Unpause first: compose down cannot stop a paused container.
		e.breakages.endKinds(ctx, Pause) // compose down reports any failure
		if _, err = e.tool(ctx, downWords...); err == nil {
			err = e.guard.forget(e.down)
		}
	}
	err = errors.Join(err, e.net.close(), e.guard.close())
	e.closed = err == nil
	return err
}

func (e *Compose) docker(ctx context.Context, limit time.Duration, args ...string) (string, error) {
	return e.program(ctx, limit, append([]string{"docker"}, args...)...)
}

// program runs a command with the given timeout and returns its standard output. If this
// process is killed meanwhile, the guardian waits for the command to exit.
func (e *Compose) program(ctx context.Context, limit time.Duration, words ...string) (string, error) {
	ctx, cancel := timelimit.Context(ctx, limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	if e.guard != nil {
		e.guard.held(cmd)
	}
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.WaitDelay = timelimit.Of(ctx, time.Second)
	if err := cmd.Run(); err != nil {
		said := bytes.TrimSpace(stderr.Bytes())
		return "", fmt.Errorf("%s %s: %w: %s", words[0], words[1], err, said[max(0, len(said)-500):])
	}
	return stdout.String(), nil
}
