package history

import "slices"

// A Durability is what an nsqd's settings guarantee for an acknowledged message; see "Durability" in
// docs/concepts/guarantees.md. The zero value is an unknown guarantee, which protects no message.
type Durability struct {
	Known           bool `json:"known"`
	Written         bool `json:"written,omitempty"`          // no message is only in memory
	Synced          bool `json:"synced,omitempty"`           // --sync-every=1
	Replicated      bool `json:"replicated,omitempty"`       // --copies=2
	ReplicaRequired bool `json:"replica_required,omitempty"` // --copies-required=2
}

// Replicates reports whether any nsqd of the run used message replication.
func (h *Header) Replicates() bool {
	for _, d := range h.Durability {
		if d.Replicated {
			return true
		}
	}
	return h.Copies
}

// The causes of a Loss. Each completes the phrase "lost from".
const (
	LostMemory   = "the memory of a killed nsqd"
	lostDisk     = "the destroyed disk of an nsqd"
	lostUnsynced = "the disk of a killed nsqd that is not known to sync every message"
)

// A Loss counts the missing deliveries of one cause that the nsqds' settings permit.
type Loss struct {
	From       string `json:"from"` // completes the phrase "lost from"
	Deliveries int    `json:"deliveries"`
}

// An exposure is a cause by which a fault may have destroyed a message.
type exposure struct {
	from  string // as in Loss
	limit int    // the number of messages that the nsqd reported in that place before the fault
}

// exposures returns the causes by which f may have destroyed the message that op published, the most
// likely first. It returns none if the nsqd's settings protect the message from f. held is the
// nsqd's report for the message's channel, and is zero if there is none.
func (e *evidence) exposures(f *Fault, op *Op, held Held) []exposure {
	if e.run.Header.Copies || !f.mayLoseMemory(op.Node, op.Call) {
		return nil
	}
	d := e.run.Header.Durability[op.Node]
	disk := e.diskLoss(f, op, held)
	switch {
	case d.Written && disk == "":
		return nil
	case d.Written:
		return []exposure{{disk, held.Messages + held.OnDisk}}
	case disk == "":
		return []exposure{{LostMemory, held.Messages}}
	case held.OnDisk > 0 && op.Return >= held.At: // the memory queue was full, so newer messages went to disk
		return []exposure{{disk, held.OnDisk}}
	}
	return []exposure{{LostMemory, held.Messages}, {disk, held.OnDisk}}
}

// diskLoss returns the cause by which f may have destroyed the message of op although it was written
// to disk, or "" if there is none.
//
// A synced and replicated message is never excused, even if f also destroys the replica, because
// the run would otherwise pass with the loss that those settings are meant to prevent.
func (e *evidence) diskLoss(f *Fault, op *Op, held Held) string {
	d := e.run.Header.Durability[op.Node]
	replicated := d.ReplicaRequired || (held.InSync && op.Return < held.At)
	replicaMayHaveFailed := slices.ContainsFunc(e.run.Header.NSQDs, func(other string) bool {
		return other != op.Node && f.mayLoseMemory(other, op.Call)
	})
	mayCutPower := f.Kind == "power_cut" || f.Kind == custom
	switch {
	case replicated && (d.Synced || !replicaMayHaveFailed):
		return ""
	case f.Kind == "wipe" || slices.Contains(f.LostData, op.Node):
		return lostDisk
	case mayCutPower && !d.Synced, !d.Known: // upstream nsqd buffers its writes until it syncs them
		return lostUnsynced
	}
	return ""
}

// withoutBacklog returns the sorted drills that killed an nsqd without queued messages, or with an
// unknown number of them. A custom fault that targets no nsqd counts too, because it may kill a host.
// Histories without Header.Durability did not record the backlog.
func (e *evidence) withoutBacklog() (drills []string) {
	h := &e.run.Header
	if h.Durability == nil {
		return nil
	}
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		killedEmpty := func(nsqd string) bool { return f.mayLoseMemory(nsqd, f.Begin) && !f.metBacklog(nsqd) }
		targetsNoNSQD := f.Kind == custom && !slices.ContainsFunc(h.NSQDs, f.hits)
		if targetsNoNSQD || slices.ContainsFunc(h.NSQDs, killedEmpty) {
			drills = append(drills, f.Drill)
		}
	}
	slices.Sort(drills)
	return slices.Compact(drills)
}

// metBacklog reports whether nsqd had queued messages just before f.
func (f *Fault) metBacklog(nsqd string) bool {
	return slices.ContainsFunc(f.Held, func(h Held) bool { return h.Node == nsqd && h.Queued > 0 })
}
