package outage

import (
	"errors"
	"fmt"
	"syscall"
)

// A Fault affects both daemons of a host.
type Fault string

// The faults. Their values complete the phrase "the host is".
const (
	Kill      Fault = "killed"                       // SIGKILL; the kernel resets the connections
	Freeze    Fault = "frozen"                       // SIGSTOP; the kernel still accepts connections
	Partition Fault = "partitioned"                  // all packets are dropped
	Split     Fault = "partitioned from other hosts" // only the application reaches it
	Restart   Fault = "restarted"                    // SIGTERM and an immediate start
)

// Faults lists all faults.
var Faults = []Fault{Kill, Freeze, Partition, Split, Restart}

// inject applies f to m, and returns the function that ends it.
func (f Fault) inject(m *machine) (repair func() error, err error) {
	reconnect := func() error { return m.shell("iptables -w -F") }
	switch f {
	case Kill:
		m.nsqd.Kill()
		m.member.Kill()
		return m.start, nil
	case Freeze:
		return func() error { return m.signal(syscall.SIGCONT) }, m.signal(syscall.SIGSTOP)
	case Partition:
		return reconnect, m.drop(siteNetwork)
	case Split:
		return reconnect, m.drop(clusterNetwork)
	case Restart:
		return func() error { return nil }, errors.Join(m.stop(), m.start())
	}
	return nil, fmt.Errorf("unknown fault %q", f)
}
