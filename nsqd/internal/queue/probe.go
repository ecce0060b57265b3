package queue

import (
	"cmp"

	"nsqraft/nsqd/internal/replication"
)

// A Probe lets a test outside this package reach and observe the mechanisms that otherwise need thousands
// of messages.
type Probe struct {
	CompactThreshold, ParkThreshold int   // weights; 0 keeps the default
	LogSize                         int64 // of the message log, in bytes; 0 keeps the default

	Memory MemoryGauge // nil keeps the gauge of the process

	// Reached is called whenever a mechanism runs. A queue's mutex may be held.
	Reached func(Mechanism)

	// Restoring and Restored are called before and after a repair from a replica writes messages. Each may be nil.
	Restoring, Restored func([]replication.Batch)
}

// A Mechanism is a part of a queue that a Probe observes.
type Mechanism string

// The values of Mechanism.
const (
	Compaction   Mechanism = "compaction"
	Parking      Mechanism = "parking"
	Eviction     Mechanism = "eviction of parked messages"
	Unloading    Mechanism = "unloading of in-flight messages"
	StateRestore Mechanism = "restore of a channel's state"
	Backfill     Mechanism = "backfill of retained messages"
	Bypass       Mechanism = "publish past a topic's backlog"
	Repair       Mechanism = "repair from a replica" // reached after the messages were written
)

// SetProbe installs p. It must precede Prepare.
func (b *Broker) SetProbe(p Probe) {
	b.env.probe = p
	if p.Memory != nil {
		b.env.pressure.watch(p.Memory)
	}
}

// configure sets the thresholds of a backlog that is not in use yet.
func (p *Probe) configure(b *backlog) {
	b.compactThreshold = cmp.Or(p.CompactThreshold, b.compactThreshold)
	b.parkThreshold = cmp.Or(p.ParkThreshold, b.parkThreshold)
}

func (p *Probe) reach(m Mechanism) {
	if p.Reached != nil {
		p.Reached(m)
	}
}
