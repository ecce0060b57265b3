package outage

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"nsqraft/internal/admin/hostops"
)

// A Fault affects both daemons of a host.
type Fault string

// The faults. Their values complete the phrase "the host is".
const (
	Kill           Fault = "killed"                       // SIGKILL; the kernel resets the connections
	Freeze         Fault = "frozen"                       // SIGSTOP; the kernel still accepts connections
	Partition      Fault = "partitioned"                  // all packets are dropped
	Split          Fault = "partitioned from other hosts" // only the application reaches it
	Restart        Fault = "restarted"                    // SIGTERM and an immediate start
	Reboot         Fault = "rebooted"                     // SIGTERM; all packets are dropped for rebootTime
	HangDisk       Fault = "blocked by a hung disk"       // fsfreeze
	RollingRestart Fault = "restarted, then the others"   // each after the cluster is in sync again
)

// ZoneLoss runs six hosts in three zones. Each zone in turn is killed while all its packets are dropped.
// It returns when the other zones have delivered its messages. Leader, Pipelining and Volumes do not apply.
const ZoneLoss Fault = "lost with its zone"

// rebootTime is how long a rebooting host is down. It exceeds the failover delay after a crash.
const rebootTime = 15 * time.Second

// Faults lists all faults of a single host.
var Faults = []Fault{Kill, Freeze, Partition, Split, Restart, Reboot, HangDisk, RollingRestart}

// BacklogFaults lists the faults that are measured with a backlog.
var BacklogFaults = []Fault{Kill, Freeze, Reboot, HangDisk, RollingRestart}

// inject applies f to m, and returns the function that ends it.
func (f Fault) inject(m *machine) (repair func() error, err error) {
	switch f {
	case Kill:
		m.kill()
		return m.start, nil
	case Freeze:
		return func() error { return m.signal(syscall.SIGCONT) }, m.signal(syscall.SIGSTOP)
	case Partition:
		return m.reconnect, m.drop(siteNetwork)
	case Split:
		return m.reconnect, m.drop(clusterNetwork)
	case Reboot:
		return func() error { return errors.Join(m.reconnect(), m.start()) }, errors.Join(m.stop(), m.drop(siteNetwork))
	case HangDisk:
		return hostops.Freeze(m.disk)
	case Restart, RollingRestart:
		return func() error { return nil }, errors.Join(m.stop(), m.start())
	}
	return nil, fmt.Errorf("unknown fault %q", f)
}
