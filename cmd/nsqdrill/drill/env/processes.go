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
		Unreplicated: o.Stock, Programs: o.Programs,
	}
}

// open starts the cluster. On failure, it releases everything that it created.
func (e *Processes) open() error {
	if e.opts.Dir == "" {
		return errors.New("a cluster requires a data directory")
	}
	if err := os.MkdirAll(e.opts.Dir, 0o755); err != nil {
		return err
	}
	e.noStrace = straceMissing()
	e.openDisks()
	err := e.cluster.Open()
	if err != nil {
		return errors.Join(err, e.Close())
	}
	return nil
}

// openDisks mounts a separate file system for each process. If it cannot, it stores the reason
// in e.noDisks.
func (e *Processes) openDisks() {
	with := slices.Concat(e.nodes, e.nsqds)
	if e.opts.Stock {
		return // Missing does not use noDisks for upstream NSQ
	}
	if e.opts.NoDisks {
		e.noDisks = "per-process file systems are disabled by --no-disks"
		return
	}
	if os.Geteuid() != 0 {
		e.noDisks = "per-process file systems require root"
		return
	}

	guard, err := newGuardian(e.opts.Dir)
	if err != nil {
		e.noDisks = err.Error()
		return
	}
	e.guard = guard

	for _, name := range with {
		v, err := newVolume(e.opts.Dir, name, guard)
		if err != nil {
			e.noDisks = "per-process file systems require root, mkfs.ext4 and mount: " + err.Error()
			e.closeDisks() // the first error is reported, and close tries again
			return
		}
		e.disks[name] = v
	}
}

func (e *Processes) closeDisks() error {
	var errs []error
	for name, v := range e.disks {
		if err := v.close(); err != nil {
			errs = append(errs, err)
			continue
		}
		delete(e.disks, name)
	}
	if e.guard != nil && len(e.disks) == 0 {
		errs = append(errs, e.guard.close())
	}
	return errors.Join(errs...)
}

// Name returns "processes" or "netns".
func (e *Processes) Name() string { return e.name }

// Nodes returns the nsqlookupds.
func (e *Processes) Nodes() []Node { return nodesOf(e.cluster.Lookupds()) }

// NSQDs returns the nsqds.
func (e *Processes) NSQDs() []Node { return nodesOf(e.cluster.NSQDs()) }

func nodesOf(processes []*localcluster.Process) []Node {
	var nodes []Node
	for _, p := range processes {
		nodes = append(nodes, nodeOf(p))
	}
	return nodes
}

func nodeOf(p *localcluster.Process) Node {
	return Node{Name: p.Name, TCP: p.TCP, HTTP: p.HTTP, DirectTCP: p.DirectTCP, Log: p.Log, PID: p.PID()}
}

// BytesSent returns the number of bytes that have crossed the link from one member to another.
func (e *Processes) BytesSent(from, to string) uint64 { return e.net.counts(path{from, to}).Bytes }

// An Exit describes an unexpected process exit.
type Exit struct {
	At     time.Time
	Name   string // name of the member or nsqd
	How    string // such as "exit status 1"
	LogEnd string // last lines of its log
}

// Ended returns the unexpected process exits since the previous call, up to the first 64.
func (e *Processes) Ended() []Exit {
	var all []Exit
	for {
		select {
		case x := <-e.cluster.Exits():
			all = append(all, Exit{At: x.At, Name: x.Process.Name, How: x.How, LogEnd: x.LogEnd})
		default:
			return all
		}
	}
}

// Missing implements Env.
func (e *Processes) Missing(k Kind) string {
	if ofNetwork(k) {
		return e.net.missing(k)
	}
	switch k {
	case Kill, Stop, Wipe:
		return ""
	case Pause, Throttle:
		return pauseMissing
	case ClockJump, LateClock:
		return clockMissing()
	}

	if e.opts.Stock {
		if k == Drain {
			return "upstream nsqd does not support draining"
		}
		return "upstream nsqlookupd stores no data on disk"
	}

	switch k {
	case Drain, TornLog, FlipBit, Copy, Restore:
		return ""
	case Replace, Remove, Recover, Rebuild:
		return e.ctlMissing()
	case Upgrade:
		if e.opts.OlderBinDir == "" {
			return "an upgrade requires --older-bin-dir"
		}
		return ""
	case PowerCut, Cramped:
		return e.noDisks
	case DiskFull, DiskHang:
		if e.noDisks != "" && e.noStrace != "" {
			return e.noDisks + "; the fallback is also unavailable: " + e.noStrace
		}
		return ""
	case SlowFsync:
		return e.noStrace
	}
	return fmt.Sprintf("unknown fault kind %q", k)
}

// Begin implements Env.
func (e *Processes) Begin(ctx context.Context, f Fault) (verified bool, err error) {
	if err := f.check(e.nodes, e.nsqds); err != nil {
		return false, err
	}
	if why := e.Missing(f.Kind); why != "" {
		return false, fmt.Errorf("%s: %s", f, why)
	}
	if ofNetwork(f.Kind) {
		return e.beginNetwork(ctx, f)
	}
	var u undo
	switch f.Kind {
	case Recover:
		u, verified, err = e.recover(ctx, f.Targets)
	case Rebuild:
		u, verified, err = e.rebuild(ctx, f.Targets)
	default:
		u, verified, err = e.begin(ctx, f)
	}
	return e.breakages.begun(f, u, verified, err)
}

func (e *Processes) beginNetwork(ctx context.Context, f Fault) (verified bool, err error) {
	e.breakages.add(f, nil)
	if err := e.net.set(effects(e.breakages.faults(), e.nodes)); err != nil {
		e.breakages.take(f)
		return false, fmt.Errorf("%s: %w", f, errors.Join(err, e.net.set(effects(e.breakages.faults(), e.nodes))))
	}
	verified = seen(ctx, e.net, f, e.nodes)
	if f.Kind == Unreach {
		for _, t := range f.Targets {
			verified = verified && silent(ctx, nodeOf(e.cluster.Process(t)))
		}
	}
	return verified, nil
}

// begin injects a process, disk or clock fault into each target concurrently.
func (e *Processes) begin(ctx context.Context, f Fault) (undo, bool, error) {
	var at []uint64 // seeds, drawn in target order to be reproducible
	for range f.Targets {
		at = append(at, e.rng.Uint64())
	}

	return each(ctx, f.Targets, func(target string) (undo, bool, error) {
		p := e.cluster.Process(target)
		disk := e.disks[target]
		switch f.Kind {
		case Kill:
			return e.kill(ctx, p)
		case Stop:
			return e.stop(ctx, p)
		case Drain:
			return drain(ctx, p, f.Amount)
		case Pause:
			return pauseProcess(ctx, p)
		case Throttle:
			return throttle(ctx, p, f, at[slices.Index(f.Targets, target)])
		case Wipe:
			return e.wipe(ctx, p)
		case Replace:
			return e.replace(ctx, p)
		case Remove:
			return e.remove(ctx, p)
		case Upgrade:
			return e.upgrade(ctx, p)
		case Copy:
			return e.copied(ctx, p)
		case Restore:
			return e.restored(ctx, p)
		case TornLog, FlipBit:
			return e.damage(ctx, p, f.Kind, at[slices.Index(f.Targets, target)])
		case DiskFull:
			return supervised(p)(fillDisk(ctx, p, disk))
		case Cramped:
			return supervised(p)(limitDiskSpace(ctx, p, disk))
		case DiskHang:
			return supervised(p)(hangDisk(ctx, p, disk))
		case PowerCut:
			return e.cutPower(p, disk)
		case SlowFsync:
			return supervised(p)(injectSyscallFault(ctx, p.PID(), slowSync(f.Amount)))
		case ClockJump:
			return moveClock(ctx, p, f.Amount)
		case LateClock:
			return e.startLate(ctx, p, f.Amount)
		}
		return nil, false, fmt.Errorf("unknown fault kind %q", f.Kind)
	})
}

// End implements Env.
func (e *Processes) End(ctx context.Context, f Fault) error {
	err := e.breakages.end(ctx, f)
	if err == nil && ofNetwork(f.Kind) {
		err = e.net.set(effects(e.breakages.faults(), e.nodes))
	}
	return err
}

// Heal undoes all injected faults, and resumes or starts every process that is not running.
func (e *Processes) Heal(ctx context.Context) error {
	errs := []error{e.breakages.endAll(ctx), e.net.set(nil)}
	for _, p := range e.cluster.Processes() {
		switch p.State() {
		case localcluster.Paused:
			errs = append(errs, p.Resume())
		case localcluster.Down:
			errs = append(errs, p.Start())
		}
	}
	return errors.Join(errs...)
}

// Close kills all processes and removes the mounts and network devices. Logs remain, as does
// data that is not on a per-process file system. It may be called twice.
func (e *Processes) Close() error {
	// Undo disk faults first: a process blocked on its disk cannot be killed, and strace and
	// the throttling goroutines must be waited for.
	undone := e.breakages.endKinds(context.Background(), DiskHang, SlowFsync, DiskFull, Throttle)
	e.cluster.Kill()
	return errors.Join(undone, e.closeDisks(), e.net.close())
}
