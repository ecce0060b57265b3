package env

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"nsqraft/internal/admin/localcluster"
)

// ProcessesOptions configure a local cluster.
type ProcessesOptions struct {
	Dir      string // directory for data and logs; created if missing
	Lookupds int    // number of members; default 3
	NSQDs    int
	// BinDir is the directory of the programs. If it is empty, they are searched for next to
	// this executable and in PATH.
	BinDir string
	// OlderBinDir is the directory of an older nsqlookupd, which the members run until an
	// Upgrade fault. It may be empty.
	OlderBinDir string
	// Stock means that the nsqlookupds are upstream NSQ and do not form a cluster.
	Stock bool
	// Programs overrides binaries and adds flags. A key is a process name, such as n1, or a
	// program name. The process name takes precedence.
	Programs map[string]localcluster.Program
	// Seed determines where data is corrupted.
	Seed uint64
	// NoDisks disables per-process file systems, even if the machine permits them. Disks can
	// then not be filled, frozen or powered off.
	NoDisks bool
	// MinTimeout raises the timeouts of the environment and of its clients; see Node.Limit.
	MinTimeout time.Duration
}

// Processes is an Env that runs a cluster as local processes.
type Processes struct {
	name      string
	opts      ProcessesOptions
	cluster   *localcluster.Cluster
	net       network
	disks     map[string]*volume
	guard     *guardian // unmounts the disks after a crash; nil without disks
	noDisks   string    // why per-process file systems are unavailable
	noStrace  string    // why strace is unavailable
	nodes     []string
	nsqds     []string
	breakages activeFaults
	rng       *rand.Rand
}

// OpenProcesses starts a cluster on loopback. It does not wait until it is ready.
func OpenProcesses(o ProcessesOptions) (*Processes, error) {
	e, cfg := newProcesses("processes", o)
	cfg.ClientProxies = true
	cfg.FreePorts = true
	e.cluster = localcluster.New(cfg)
	e.net = proxies{e.cluster, o.Stock}
	return e, e.open()
}

// newProcesses returns an environment and its cluster configuration. The caller must set the
// cluster and the network.
func newProcesses(name string, o ProcessesOptions) (*Processes, localcluster.Config) {
	o.Lookupds = cmp.Or(o.Lookupds, 3)
	e := &Processes{name: name, opts: o, disks: make(map[string]*volume), rng: rand.New(rand.NewPCG(o.Seed, 0))}
	for i := range o.Lookupds {
		e.nodes = append(e.nodes, fmt.Sprintf("n%d", i+1))
	}
	for i := range o.NSQDs {
		e.nsqds = append(e.nsqds, fmt.Sprintf("nsqd%d", i+1))
	}
	return e, localcluster.Config{
		Dir: o.Dir, Lookupds: o.Lookupds, NSQDs: o.NSQDs, BinDir: o.BinDir,
		Unreplicated: o.Stock, Programs: o.Programs, MinTimeout: o.MinTimeout,
	}
}

// open starts the cluster. On failure, it releases everything that it created.
func (p *Processes) open() error {
	if p.opts.Dir == "" {
		return errors.New("a cluster requires a data directory")
	}
	if err := os.MkdirAll(p.opts.Dir, 0o755); err != nil {
		return err
	}
	p.noStrace = straceMissing()
	p.openDisks()
	err := p.cluster.Open()
	if err != nil {
		return errors.Join(err, p.Close())
	}
	return nil
}

// openDisks mounts a separate file system for each process. If it cannot, it stores the reason
// in p.noDisks.
func (p *Processes) openDisks() {
	with := slices.Concat(p.nodes, p.nsqds)
	if p.opts.Stock {
		return // Missing does not use noDisks for upstream NSQ
	}
	if p.opts.NoDisks {
		p.noDisks = "per-process file systems are disabled by --no-disks"
		return
	}
	if os.Geteuid() != 0 {
		p.noDisks = "per-process file systems require root"
		return
	}

	guard, err := newGuardian(p.opts.Dir)
	if err != nil {
		p.noDisks = err.Error()
		return
	}
	p.guard = guard

	for _, name := range with {
		v, err := newVolume(p.opts.Dir, name, guard)
		if err != nil {
			p.noDisks = "per-process file systems require root, mkfs.ext4 and mount: " + err.Error()
			p.closeDisks() // the first error is reported, and close tries again
			return
		}
		p.disks[name] = v
	}
}

func (p *Processes) closeDisks() error {
	var errs []error
	for name, v := range p.disks {
		if err := v.close(); err != nil {
			errs = append(errs, err)
			continue
		}
		delete(p.disks, name)
	}
	if p.guard != nil && len(p.disks) == 0 {
		errs = append(errs, p.guard.close())
	}
	return errors.Join(errs...)
}

// Name returns "processes" or "netns".
func (p *Processes) Name() string { return p.name }

// Nodes returns the nsqlookupds.
func (p *Processes) Nodes() []Node { return nodesOf(p.cluster.Lookupds()) }

// NSQDs returns the nsqds.
func (p *Processes) NSQDs() []Node { return nodesOf(p.cluster.NSQDs()) }

func nodesOf(processes []*localcluster.Process) []Node {
	var nodes []Node
	for _, p := range processes {
		nodes = append(nodes, nodeOf(p))
	}
	return nodes
}

func nodeOf(p *localcluster.Process) Node {
	return Node{Name: p.Name, TCP: p.TCP, HTTP: p.HTTP, DirectTCP: p.DirectTCP, Log: p.Log, PID: p.PID(), MinTimeout: p.MinTimeout}
}

// BytesSent returns the number of bytes that have crossed the link from one member to another.
func (p *Processes) BytesSent(from, to string) uint64 { return p.net.counts(path{from, to}).Bytes }

// An Exit describes an unexpected process exit.
type Exit struct {
	At     time.Time
	Name   string // name of the member or nsqd
	How    string // such as "exit status 1"
	LogEnd string // last lines of its log
}

// Ended returns the unexpected process exits since the previous call, up to the first 64.
func (p *Processes) Ended() []Exit {
	var all []Exit
	for {
		select {
		case x := <-p.cluster.Exits():
			all = append(all, Exit{At: x.At, Name: x.Process.Name, How: x.How, LogEnd: x.LogEnd})
		default:
			return all
		}
	}
}

// Missing implements Env.
func (p *Processes) Missing(k Kind) string {
	if ofNetwork(k) {
		return p.net.missing(k)
	}
	switch k {
	case Kill, Stop, Wipe:
		return ""
	case Pause, Throttle:
		return pauseMissing
	case ClockJump, LateClock:
		return clockMissing()
	}

	if p.opts.Stock {
		if k == Drain {
			return "upstream nsqd does not support draining"
		}
		return "upstream nsqlookupd stores no data on disk"
	}

	switch k {
	case Drain, TornLog, FlipBit, Copy, Restore:
		return ""
	case Replace, Remove, Recover, Rebuild:
		return p.ctlMissing()
	case Upgrade:
		if p.opts.OlderBinDir == "" {
			return "an upgrade requires --older-bin-dir"
		}
		return ""
	case PowerCut, Cramped:
		return p.noDisks
	case DiskFull, DiskHang:
		if p.noDisks != "" && p.noStrace != "" {
			return p.noDisks + "; the fallback is also unavailable: " + p.noStrace
		}
		return ""
	case SlowFsync:
		return p.noStrace
	}
	return fmt.Sprintf("unknown fault kind %q", k)
}

// Begin implements Env.
func (p *Processes) Begin(ctx context.Context, f Fault) (verified bool, err error) {
	if err := f.check(p.nodes, p.nsqds); err != nil {
		return false, err
	}
	if why := p.Missing(f.Kind); why != "" {
		return false, fmt.Errorf("%s: %s", f, why)
	}
	if ofNetwork(f.Kind) {
		return p.beginNetwork(ctx, f)
	}
	var u undo
	switch f.Kind {
	case Recover:
		u, verified, err = p.recover(ctx, f.Targets)
	case Rebuild:
		u, verified, err = p.rebuild(ctx, f.Targets)
	default:
		u, verified, err = p.begin(ctx, f)
	}
	return p.breakages.begun(f, u, verified, err)
}

func (p *Processes) beginNetwork(ctx context.Context, f Fault) (verified bool, err error) {
	p.breakages.add(f, nil)
	if err := p.net.set(effects(p.breakages.faults(), p.nodes)); err != nil {
		p.breakages.take(f)
		return false, fmt.Errorf("%s: %w", f, errors.Join(err, p.net.set(effects(p.breakages.faults(), p.nodes))))
	}
	verified = seen(ctx, p.net, f, p.nodes, p.opts.MinTimeout)
	if f.Kind == Unreach {
		for _, t := range f.Targets {
			verified = verified && silent(ctx, nodeOf(p.cluster.Process(t)))
		}
	}
	return verified, nil
}

// begin injects a process, disk or clock fault into each target concurrently.
func (p *Processes) begin(ctx context.Context, f Fault) (undo, bool, error) {
	var at []uint64 // seeds, drawn in target order to be reproducible
	for range f.Targets {
		at = append(at, p.rng.Uint64())
	}

	return each(ctx, f.Targets, func(target string) (undo, bool, error) {
		proc := p.cluster.Process(target)
		disk := p.disks[target]
		switch f.Kind {
		case Kill:
			return p.kill(ctx, proc)
		case Stop:
			return p.stop(ctx, proc)
		case Drain:
			return drain(ctx, proc, f.Amount)
		case Pause:
			return pauseProcess(ctx, proc)
		case Throttle:
			return throttle(ctx, proc, f, at[slices.Index(f.Targets, target)])
		case Wipe:
			return p.wipe(ctx, proc)
		case Replace:
			return p.replace(ctx, proc)
		case Remove:
			return p.remove(ctx, proc)
		case Upgrade:
			return p.upgrade(ctx, proc)
		case Copy:
			return p.copied(ctx, proc)
		case Restore:
			return p.restored(ctx, proc)
		case TornLog, FlipBit:
			return p.damage(ctx, proc, f.Kind, at[slices.Index(f.Targets, target)])
		case DiskFull:
			return supervised(proc)(fillDisk(ctx, proc, disk))
		case Cramped:
			return supervised(proc)(limitDiskSpace(ctx, proc, disk))
		case DiskHang:
			return supervised(proc)(hangDisk(ctx, proc, disk))
		case PowerCut:
			return p.cutPower(proc, disk)
		case SlowFsync:
			return supervised(proc)(injectSyscallFault(ctx, proc.PID(), slowSync(f.Amount)))
		case ClockJump:
			return moveClock(ctx, proc, f.Amount)
		case LateClock:
			return p.startLate(ctx, proc, f.Amount)
		}
		return nil, false, fmt.Errorf("unknown fault kind %q", f.Kind)
	})
}

// End implements Env.
func (p *Processes) End(ctx context.Context, f Fault) error {
	err := p.breakages.end(ctx, f)
	if err == nil && ofNetwork(f.Kind) {
		err = p.net.set(effects(p.breakages.faults(), p.nodes))
	}
	return err
}

// Heal undoes all injected faults, and resumes or starts every process that is not running.
func (p *Processes) Heal(ctx context.Context) error {
	errs := []error{p.breakages.endAll(ctx), p.net.set(nil)}
	for _, proc := range p.cluster.Processes() {
		switch proc.State() {
		case localcluster.Paused:
			errs = append(errs, proc.Resume())
		case localcluster.Down:
			errs = append(errs, proc.Start())
		}
	}
	return errors.Join(errs...)
}

// Close kills all processes and removes the mounts and network devices. Logs remain, as does
// data that is not on a per-process file system. It may be called twice.
func (p *Processes) Close() error {
	// Undo disk faults first: a process blocked on its disk cannot be killed, and strace and
	// the throttling goroutines must be waited for.
	undone := p.breakages.endKinds(context.Background(), DiskHang, SlowFsync, DiskFull, Throttle)
	p.cluster.Kill()
	return errors.Join(undone, p.closeDisks(), p.net.close())
}
