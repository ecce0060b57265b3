package replication

import (
	"time"

	"nsqraft/internal/api/replicaset"
)

// A primary that has stopped gracefully is probably rebooting. If its failover moved every backlog, a rolling
// restart would pile them up on one nsqd, beyond the size limits of its queues. A large queue therefore stays in
// the copy until a consumer waits for it, or the primary is no longer expected.

const (
	// rebootTime is how long after its last contact such a primary is expected.
	rebootTime = 10 * time.Minute
	// largeQueue is the size above which a queue stays, in bytes. It is the size of a class.
	largeQueue = smallestClass * classFactor
)

// beginFailover is beginImport for an automatic failover, with the record s that has led to it. mu is held.
func (c *heldCopy) beginFailover(s replicaset.Status) error {
	if c.facts.Importing { // an operator has started it meanwhile
		return nil
	}
	if err := c.beginImport(); err != nil {
		return err
	}
	c.importing.rebooting = s.Stopped || (c.facts.Left && c.facts.Instance == s.Instance)
	c.importing.demanded = make(map[string]bool)
	c.checkReboot(s)
	return nil
}

// checkReboot stops expecting a primary that was replaced, or that cannot read the copy. mu is held.
func (c *heldCopy) checkReboot(s replicaset.Status) {
	if s.Replaced || c.supervision.stranger == s.Instance {
		c.importing.rebooting = false
	}
}

// leavesToPrimary reports whether the import of a queue is postponed. mu is held.
func (c *heldCopy) leavesToPrimary(queue string) bool {
	o := c.r.o
	expected := c.importing.rebooting && o.Now().Sub(c.heard) < rebootTime
	if !expected || c.importing.order.classes[queue] <= largeQueue {
		return false
	}
	if !c.r.leavingSince().IsZero() { // the copy would leave with this nsqd
		return false
	}
	c.importing.demanded[queue] = c.importing.demanded[queue] || o.Queues.Awaited(queue)
	return !c.importing.demanded[queue]
}
