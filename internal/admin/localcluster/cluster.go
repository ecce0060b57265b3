package localcluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// A Config describes the processes of a Cluster.
type Config struct {
	// Dir is the directory for all data and logs. It is created if necessary. The data and
	// addresses of a previous cluster in Dir are reused.
	Dir string

	Lookupds int  // nsqlookupds: 1 to 9
	NSQDs    int  // nsqds: 0 to 9
	Admin    bool // whether to run nsqadmin

	// BinDir is the directory of the executables. If it is empty, see Find.
	BinDir string
	// FreePorts selects free ports without trying the standard NSQ ports.
	FreePorts bool
	// Secure is the directory of the certificates and user files that secure the nsqlookupds
	// and nsqadmin; see MemberName. If it is empty, they are unauthenticated.
	Secure string
	// Unreplicated runs each nsqlookupd standalone and without storage, like upstream NSQ.
	Unreplicated bool
	// ClientProxies also puts proxies in front of the client ports, so that a Link can
	// partition clients from a process. This adds latency.
	ClientProxies bool
	// Hosts places processes, by name, somewhere other than the loopback interface.
	Hosts map[string]Host
	// Programs overrides executables and adds flags. The key is a process name or a program
	// name; a process name takes precedence.
	Programs map[string]Program
	// MinTimeout raises the time limits of requests and of Close. Tests set it for slow machines.
	MinTimeout time.Duration
}

// A Program overrides how a process is run.
type Program struct {
	Path string   // executable; "" for the default
	Args []string // appended to the default arguments
}

// A Host is a machine dedicated to one process, such as a network namespace. The process uses
// the standard NSQ ports and has no proxy. An nsqd on a Host accepts configuration requests
// from the /24 network of Addr instead of from loopback.
type Host struct {
	Addr     string                // IP address, for clients
	Internal string                // IP address for the other members; "" to use Addr
	Start    func(*exec.Cmd) error // starts a command on the host
}

// most is the maximum number of processes per role, which keeps their ports from overlapping.
const most = 9

// endWithin is how long Close waits for a process to exit before killing it.
const endWithin = 10 * time.Second

// maxExits is the capacity of the Exits channel.
const maxExits = 64

// A Cluster is a set of processes that know each other. New returns one.
type Cluster struct {
	cfg   Config
	net   *network
	http  *http.Client
	exits chan Exit

	// Read-only after Open.
	processes []*Process // in start order
	moved     []string
}

// New returns a Cluster that has not been started.
func New(cfg Config) *Cluster {
	return &Cluster{cfg: cfg, net: newNetwork(), http: newHTTPClient(nil, cfg.requestTimeout()), exits: make(chan Exit, maxExits)}
}

// Validate checks that the process counts are in range.
func (c *Config) Validate() error {
	switch {
	case c.Lookupds < 1 || c.Lookupds > most:
		return fmt.Errorf("the number of nsqlookupds must be 1 to %d, not %d", most, c.Lookupds)
	case c.NSQDs < 0 || c.NSQDs > most:
		return fmt.Errorf("the number of nsqds must be 0 to %d, not %d", most, c.NSQDs)
	}
	return nil
}

// Open starts all processes without waiting for them to become ready. On error, it kills the
// processes that it has started.
func (c *Cluster) Open() error {
	if err := c.cfg.Validate(); err != nil {
		return err
	}
	if c.cfg.Dir == "" {
		return errors.New("the cluster requires a data directory")
	}

	dir, err := filepath.Abs(c.cfg.Dir)
	if err != nil {
		return err
	}
	c.cfg.Dir = dir
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	var member *tls.Config
	if c.cfg.Secure != "" {
		operator, err := c.secureConfig(OperatorName)
		if err != nil {
			return err
		}
		c.http = newHTTPClient(operator, c.cfg.requestTimeout())
		if member, err = c.secureConfig(MemberName); err != nil {
			return err
		}
	}

	if err := c.prepare(member); err != nil {
		return err
	}
	for _, p := range c.processes {
		if err := p.Start(); err != nil {
			c.Kill()
			return err
		}
	}
	return nil
}

// prepare creates the processes and sets their executables, addresses, proxies and arguments.
// secure is the TLS configuration between members, or nil without TLS.
func (c *Cluster) prepare(secure *tls.Config) error {
	for i := range c.cfg.Lookupds {
		c.add(Lookupd, fmt.Sprintf("n%d", i+1))
	}
	for i := range c.cfg.NSQDs {
		c.add(NSQD, fmt.Sprintf("nsqd%d", i+1))
	}
	if c.cfg.Admin {
		c.add(Admin, "nsqadmin")
	}

	for _, p := range c.processes {
		if err := c.findProgram(p); err != nil {
			return err
		}
		if p.Data != "" {
			if err := os.MkdirAll(p.Data, 0o755); err != nil {
				return err
			}
		}
	}

	behind, err := c.place()
	if err != nil {
		return err
	}

	for _, p := range c.processes {
		at := behind[p]
		p.DirectTCP = at.TCP
		if p.Raft != at.Raft {
			between := newProxy(p.Name, p.Raft, at.Raft, c.net)
			between.secure = secure
			p.proxies = append(p.proxies, between)
		}
		if p.TCP != at.TCP {
			p.proxies = append(p.proxies, newClientProxy(p.Name, p.TCP, at.TCP, c.net))
		}
		if p.HTTP != at.HTTP {
			p.proxies = append(p.proxies, newClientProxy(p.Name, p.HTTP, at.HTTP, c.net))
		}
		p.args = slices.Concat(c.args(p, at), c.secureArgs(p.Role), p.args)
	}
	return nil
}

func (c *Cluster) add(role Role, name string) {
	p := &Process{Name: name, Role: role, Log: filepath.Join(c.cfg.Dir, name+".log"), ended: c.exits, begin: (*exec.Cmd).Start}
	p.MinTimeout = c.cfg.MinTimeout
	if host, ok := c.cfg.Hosts[name]; ok {
		p.begin = host.Start
	}
	if role == NSQD || (role == Lookupd && !c.cfg.Unreplicated) {
		p.Data = filepath.Join(c.cfg.Dir, name)
	}
	c.processes = append(c.processes, p)
}

func (c *Cluster) findProgram(p *Process) (err error) {
	other, ok := c.cfg.Programs[p.Name]
	if !ok {
		other = c.cfg.Programs[p.Role.program()]
	}
	p.path, p.args = other.Path, other.Args
	if p.path == "" {
		p.path, err = Find(p.Role.program(), c.cfg.BinDir)
	}
	return err
}

// place assigns each process its public addresses, and returns the addresses on which the
// process itself listens behind its proxies.
func (c *Cluster) place() (behind map[*Process]addresses, err error) {
	before, err := readLayout(c.cfg.Dir)
	if err != nil {
		return nil, err
	}
	if err := c.sameMembers(before); err != nil {
		return nil, err
	}

	claims := newClaims(before)
	defer claims.release()
	behind = make(map[*Process]addresses)
	numbers := make(map[Role]int)
	for _, p := range c.processes {
		numbers[p.Role]++
		if host, ok := c.cfg.Hosts[p.Name]; ok {
			c.placeAway(p, host)
			behind[p] = addresses{p.TCP, p.HTTP, p.Raft}
			continue
		}

		wanted := addresses{}
		if !c.cfg.FreePorts {
			wanted = usual(p.Role, numbers[p.Role])
		}
		moved, err := claims.place(p, before[p.Name], wanted)
		if err != nil {
			return nil, err
		}
		c.moved = append(c.moved, moved...)

		at := addresses{TCP: p.TCP, HTTP: p.HTTP}
		var proxied []*string
		if c.cfg.ClientProxies && p.Role != Admin {
			proxied = append(proxied, &at.TCP, &at.HTTP)
		}
		if p.Role == Lookupd && !c.cfg.Unreplicated {
			if err := claims.placeRaft(p, before[p.Name].Raft, wanted.Raft); err != nil {
				return nil, err
			}
			proxied = append(proxied, &at.Raft)
		}
		for _, addr := range proxied {
			if *addr, err = claims.free(); err != nil {
				return nil, err
			}
		}
		behind[p] = at
	}
	return behind, writeLayout(c.cfg.Dir, c.processes)
}

// placeAway sets the addresses of a process that runs on host.
func (c *Cluster) placeAway(p *Process, host Host) {
	at := func(ip, usual string) string {
		if usual == "" {
			return ""
		}
		return net.JoinHostPort(ip, port(usual))
	}
	usual := usual(p.Role, 1)
	p.TCP, p.HTTP = at(host.Addr, usual.TCP), at(host.Addr, usual.HTTP)
	if p.Role == Lookupd && !c.cfg.Unreplicated {
		p.Raft = at(cmp.Or(host.Internal, host.Addr), usual.Raft)
	}
}

// sameMembers fails if the number of members differs from that of the existing data, because
// the members would not match the stored cluster.
func (c *Cluster) sameMembers(before map[string]addresses) error {
	members := 0
	for _, a := range before {
		if a.Raft != "" {
			members++
		}
	}
	if members > 0 && !c.cfg.Unreplicated && members != c.cfg.Lookupds {
		return fmt.Errorf("the data in %s belongs to a cluster of %d members, not %d", c.cfg.Dir, members, c.cfg.Lookupds)
	}
	return nil
}

// args returns the flags of p, which listens at the addresses at.
func (c *Cluster) args(p *Process, at addresses) []string {
	args := []string{"--http-address=" + at.HTTP}
	if p.Role == Admin {
		for _, l := range c.Lookupds() {
			args = append(args, "--lookupd-http-address="+strings.TrimPrefix(c.URL(l), "http://"))
		}
		return args
	}

	host, _, _ := net.SplitHostPort(at.TCP) // it is well formed
	args = append(args, "--tcp-address="+at.TCP, "--broadcast-address="+host)
	if _, ok := c.cfg.Hosts[p.Name]; ok && !c.cfg.Unreplicated { // upstream's daemons lack this flag
		args = append(args, "--allow-config-from-cidr="+host+"/24")
	}
	if p.Role == NSQD {
		if p.TCP != at.TCP {
			args = append(args, "--broadcast-tcp-port="+port(p.TCP), "--broadcast-http-port="+port(p.HTTP))
		}
		for _, l := range c.Lookupds() {
			args = append(args, "--lookupd-tcp-address="+l.TCP)
		}
		return append(args, "--data-path="+p.Data)
	}

	if p.Raft == "" {
		return args
	}
	var members []string
	for _, l := range c.Lookupds() {
		members = append(members, l.Name+"="+l.Raft)
	}
	return append(args, "--node-id="+p.Name, "--data-path="+p.Data, "--raft-address="+at.Raft,
		"--raft-advertise="+p.Raft, "--initial-cluster="+strings.Join(members, ","))
}

func port(addr string) string {
	_, port, _ := net.SplitHostPort(addr) // it is well formed
	return port
}

// cleanEnvironment returns the current environment without the variables that configure the
// daemons.
func cleanEnvironment() []string {
	return slices.DeleteFunc(os.Environ(), func(entry string) bool {
		return strings.HasPrefix(entry, "NSQLOOKUPD_") || strings.HasPrefix(entry, "NSQD_") || strings.HasPrefix(entry, "NSQADMIN_")
	})
}

// Processes returns all processes: nsqlookupds, then nsqds, then nsqadmin.
func (c *Cluster) Processes() []*Process { return c.processes }

// Lookupds returns the nsqlookupds.
func (c *Cluster) Lookupds() []*Process { return c.of(Lookupd) }

// NSQDs returns the nsqds.
func (c *Cluster) NSQDs() []*Process { return c.of(NSQD) }

// Admin returns nsqadmin, nil if there is none.
func (c *Cluster) Admin() *Process {
	if all := c.of(Admin); len(all) > 0 {
		return all[0]
	}
	return nil
}

func (c *Cluster) of(role Role) []*Process {
	return slices.DeleteFunc(slices.Clone(c.processes), func(p *Process) bool { return p.Role != role })
}

// Process returns the process with the given name, or nil.
func (c *Cluster) Process(name string) *Process {
	for _, p := range c.processes {
		if p.Name == name {
			return p
		}
	}
	return nil
}

// Moved returns a message for each standard or previous address that was in use, naming its
// replacement.
func (c *Cluster) Moved() []string { return c.moved }

// Exits reports processes that exited unexpectedly. It buffers 64 events and drops further
// ones.
func (c *Cluster) Exits() <-chan Exit { return c.exits }

// Close stops all processes gracefully, nsqadmin first and nsqlookupds last, and returns the
// first error. A process that has not exited after 10 s is killed. Close may be called
// repeatedly, and when nothing is running.
func (c *Cluster) Close() error {
	var first error
	for _, role := range []Role{Admin, NSQD, Lookupd} {
		if err := c.stop(c.of(role)); err != nil && first == nil {
			first = err
		}
	}
	c.end()
	return first
}

func (c *Cluster) stop(processes []*Process) error {
	ctx, cancel := context.WithTimeout(context.Background(), max(endWithin, c.cfg.MinTimeout))
	defer cancel()
	errs := make([]error, len(processes))
	var wg sync.WaitGroup
	for i, p := range processes {
		wg.Go(func() {
			if err := p.Stop(ctx); err != nil && !errors.Is(err, ErrDown) {
				errs[i] = err
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Kill is like Close but sends SIGKILL to all processes at once.
func (c *Cluster) Kill() {
	for _, p := range c.processes {
		if r := p.current(); r != nil {
			r.asked.Store(true)
			r.cmd.Process.Kill()
		}
	}
	for _, p := range c.processes {
		p.Kill() // an error means that it is already down
	}
	c.end()
}

// end closes the proxies and idle connections after all processes have exited.
func (c *Cluster) end() {
	for _, p := range c.processes {
		for _, proxy := range p.proxies {
			proxy.close()
		}
	}
	c.http.CloseIdleConnections()
}
