package main

import (
	"fmt"
	"path/filepath"
	"time"

	"nsqraft/interop/host"
)

// readyTimeout limits each wait for a daemon. It is long, because it only has to distinguish a
// broken daemon from a slow machine.
const readyTimeout = time.Minute

// newProcess prepares a daemon, which does not outlive the bench.
func (b *bench) newProcess(name, bin string, args ...string) *host.Process {
	p := &host.Process{Name: name, Bin: bin, Args: args, Log: b.path(name + ".log")}
	b.procs = append(b.procs, p)
	return p
}

// path returns a unique path in this run's directory.
func (b *bench) path(name string) string {
	b.paths++
	return filepath.Join(b.temp, fmt.Sprintf("%03d-%s", b.paths, name))
}

// anyPath returns the pattern of all paths that path has returned for name.
func (b *bench) anyPath(name string) string { return filepath.Join(b.temp, "*-"+name) }

// killAll kills all processes that the bench has started, and closes the held connections.
func (b *bench) killAll() { b.endSince(0, 0) }

// scope returns a function that does the same as killAll for everything started after this call.
func (b *bench) scope() (end func()) {
	procs, held := len(b.procs), len(b.held)
	return func() { b.endSince(procs, held) }
}

func (b *bench) endSince(procs, held int) {
	for _, p := range b.procs[procs:] {
		p.Kill()
	}
	closeAll(b.held[held:])
	b.procs, b.held = b.procs[:procs], b.held[:held]
}

// hold keeps simulated nsqds connected until the end of the current scope or group.
func (b *bench) hold(conns []*nsqd) { b.held = append(b.held, conns...) }

// eventually calls check until it returns nil or readyTimeout is over.
func eventually(what string, check func() error) error {
	return host.Eventually(readyTimeout, what, check)
}
