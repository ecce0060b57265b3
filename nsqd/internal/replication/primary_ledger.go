package replication

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"time"

	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/idset"
)

const (
	keyFile    = "copies.key"
	ledgerFile = "copies.ledger"

	// format is the version of the files that the package comment lists.
	format = 2

	// saveInterval is the least time between two writes of a changed ledger. A large ledger is
	// written less often, at about saveRate bytes per second.
	saveInterval = time.Second
	saveRate     = 1 << 20

	// holdTimeout bounds the wait for news of a failover, because duplicates are better than no
	// delivery. If the registry knows of none, the replica is awaited only for greetingWait.
	holdTimeout  = 15 * time.Second
	greetingWait = time.Second
)

// A ledgerHeader follows the CRC-32C in ledgerFile, and precedes the records.
type ledgerHeader struct {
	Format  int               `json:"format"`
	ID      string            `json:"id"`
	Intact  uint64            `json:"intact,string"`
	Config  replicaset.Config `json:"config"`
	Replica replicaset.Node   `json:"replica"`       // where it was last in sync
	Site    site              `json:"site,omitzero"` // where the primary ran at that time
	Lineage lineage           `json:"lineage,omitempty"`
}

// wasPrimary reports whether the data directory was last used with --copies=2, so that other nsqds
// may hold copies of its messages.
func wasPrimary(disk Disk) bool {
	_, err := disk.ReadFile(keyFile)
	return err == nil
}

// OpenPrimary loads the ledger. A missing or damaged one can cause duplicates, but no loss. The
// caller then loads its queues with delivery held back, and calls Start.
func OpenPrimary(o *Options) (*Primary, error) {
	p := &Primary{
		o: o, opened: o.Now(), wakeConfig: newSignal(), wakeLinks: newSignal(), holding: true, intact: o.Random(), dirty: true,
		ledger: make(ledger), open: make(map[string]bool), empties: make(map[string]int),
		merged: make(map[string]uint64), greeted: make(map[string]bool),
	}
	p.placement.lostAt = p.opened
	p.placement.failures = make(map[string]failure)
	p.move.backoffs = make(map[string]backoff)

	key, err := o.Disk.ReadFile(keyFile)
	key = bytes.TrimSpace(key)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && len(key) == 0) {
		key = fmt.Appendf(nil, "%016x%016x", o.Random(), o.Random())
		err = o.Disk.WriteFile(keyFile, key)
	}
	if err != nil {
		return nil, fmt.Errorf("load or create %s: %w", keyFile, err)
	}
	p.key = fmt.Sprintf("%.64x", key)

	if err := p.loadLedger(); err != nil {
		return nil, err
	}
	p.beginIDs()
	return p, nil
}

// loadLedger reads ledgerFile, unless it is missing, damaged or from another data directory.
func (p *Primary) loadLedger() error {
	o := p.o
	b, err := o.Disk.ReadFile(ledgerFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("load the replication ledger: %w", err)
	}

	var header ledgerHeader
	var saved ledger
	if err = errRecord; len(b) > 4 && binary.BigEndian.Uint32(b) == crc32.Checksum(b[4:], castagnoli) {
		saved, err = decodeWithHeader(b[4:], &header)
	}
	switch {
	case header.Format > format:
		return fmt.Errorf("%s was written by a later version of nsqd (format %d; this version reads up to format %d): "+
			"run the later version", ledgerFile, header.Format, format)
	case err != nil:
		o.Log.Warn("ignoring the damaged replication ledger; some finished messages may be delivered again", "file", ledgerFile)
	case header.ID == o.ID:
		p.ledger = saved
		p.intact = header.Intact
		p.registry.config = header.Config
		p.placement.lastReplica = header.Replica
		p.placement.lastSite = header.Site
		p.lineage = header.Lineage
		p.forwards = assumeForwards(saved, saved.highestNumber())
	}
	return nil
}

// HasHolders reports whether the last known record lists a copy of this nsqd's messages.
func (p *Primary) HasHolders() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.registry.config.Holders()) > 0
}

// Start is called once the queues are loaded. It drops the finished messages that a crash has left
// in the channels, and starts delivery if no holder can have delivered any of the others.
func (p *Primary) Start() {
	p.Save() // the lineage must name this process before its first publish

	p.mu.Lock()
	saved := p.ledger.cloneSets()
	p.mu.Unlock()
	for _, queue := range saved.names() {
		if keys := &saved[queue].finished; !isTopic(queue) && !keys.Empty() { // for topics, see applyFinishes
			p.o.Queues.Discard(queue, keys)
		}
	}
	empty := p.o.Queues.Unfinished() == 0
	p.mu.Lock()
	p.holding = !empty
	if p.o.Required {
		p.beginSwitchover(p.o.Now()).initial = true
	}
	p.mu.Unlock()
	if empty {
		p.updateDelivery()
	}
}

// updateDelivery ends a hold once it is known which messages a holder has taken over, or the wait for that has
// expired. It then applies Primary.holding to the queues. A hold only avoids duplicates, so its expiry loses nothing.
func (p *Primary) updateDelivery() {
	p.resuming.Lock() // keeps the calls of Resume and Hold in the order of the decisions
	defer p.resuming.Unlock()
	p.mu.Lock()
	var known, expired bool
	if p.fence.fenced { // a fence is a hold too, but has its own conditions
		known, expired = p.fenceOver(p.o.Now())
	} else if p.holding {
		known, expired = p.holdOver(p.o.Now())
	}
	// A failed disk keeps the hold, whatever is known about the holders.
	if p.disk.failure == nil && (known || expired) {
		p.holding = false
		p.fence.fenced = false
	}
	deliver, fenced := !p.holding, p.fence.fenced
	p.mu.Unlock()

	switch {
	case deliver == p.resumed: // the queues are already in that state
	case deliver:
		if expired && !known {
			p.o.Log.Warn("failed to determine whether this nsqd's messages failed over to a replica; some may be delivered twice")
		}
		p.o.Queues.Resume()
	default:
		p.o.Queues.Hold()
		if fenced { // otherwise the disk has failed, which is reported elsewhere
			p.o.Log.Warn("this nsqd was frozen or isolated; delivery waits until it knows whether its messages failed over to a replica")
		}
	}
	p.resumed = deliver
}

// holdOver reports whether the hold of delivery after a start or a disk failure may end. known means that this nsqd
// has applied the finishes of any failover that it knows of, and expects news of no other. expired means that it has
// waited for holdTimeout. If the record shows a failover, holdOver also sets p.heir. mu is held.
func (p *Primary) holdOver(now time.Time) (known, expired bool) {
	c := p.registry.config
	waited := now.Sub(p.opened)
	// The state Resuming follows FailedOver, and lasts until this nsqd is in sync again. In both states, a holder has
	// taken over messages. That holder is the heir.
	if c.State == replicaset.FailedOver || c.State == replicaset.Resuming {
		p.heir = c.Failover.By.ID
	}

	// The replica's greeting reveals a failover even if the registry has missed it. A missed failover is unlikely once
	// the registry has given a final answer. The greeting is then awaited only briefly, and not at all if the record
	// names no replica.
	greeted := p.greeted[c.Replica.ID] // false if the record names no replica
	finalAnswer := p.registry.started || p.registry.unsupported || p.registry.cloned
	greetingWaived := finalAnswer && (c.Replica.ID == "" || waited >= greetingWait)

	// awaitsFinishes is true until the finishes of the heir and of the linked replica are applied.
	known = (greeted || greetingWaived) && !p.awaitsFinishes()
	return known, waited >= holdTimeout
}

// awaitsFinishes reports whether the finishes of the heir, of the linked replica or of a replaced link are not
// applied yet. mu is held.
func (p *Primary) awaitsFinishes() bool {
	l := p.streaming()
	awaitsHeir := p.registry.config.Holds(p.heir) && !p.greeted[p.heir]
	awaitsReplica := l != nil && !l.merge.applied
	return p.discarding > 0 || awaitsHeir || awaitsReplica
}

// StepLedger bounds and saves the ledger, and starts delivery when that is due.
func (p *Primary) StepLedger() time.Duration {
	p.updateDelivery()
	unhealthy := p.o.Queues.Health() != nil

	p.mu.Lock()
	// A save is also the test of the disk (primary_disk.go). An unchanged ledger is therefore saved while the nsqd
	// is unhealthy, and regularly while it has messages that a replica could deliver instead.
	probeDue := p.o.Now().Sub(p.disk.saved) >= probeInterval && p.ledger.count() > 0
	if p.o.Copies > 1 && (unhealthy || probeDue) {
		p.dirty = true
	}
	holdMayEnd := p.holding && p.disk.failure == nil
	p.forgetHistory()
	p.mu.Unlock()

	size := p.save()
	if holdMayEnd { // updateDelivery must notice the timeouts of the hold
		return retryInterval
	}
	return max(saveInterval, time.Duration(size)*time.Second/saveRate)
}

// forgetHistory bounds what the primary remembers for the merge of an outdated copy. It keeps little while the only
// copy is in sync, because no holder can then restore a lost message or lack a finish. mu is held.
func (p *Primary) forgetHistory() {
	l := p.inSync()
	recorded := l != nil && l.holder.ID == p.registry.config.Replica.ID && p.registry.config.State == replicaset.InSync
	if !recorded || len(p.registry.config.Holders()) != 1 {
		p.ledger.forget(memoryDegraded)
		return
	}

	for _, a := range p.ledger {
		a.lost = idset.Set{}
	}
	if l.position >= p.forwards.position { // the replica has all moved messages
		p.forwards = forwards{}
	}
	p.ledger.forget(memoryInSync)
}

// Save implements Log.
func (p *Primary) Save() { p.save() }

// Close saves the ledger after the queues have closed. No more IDs are assigned, so the saved range ends exactly,
// and the next process need not run ahead of the clock. Its IDs could otherwise conflict with a quick restore's.
func (p *Primary) Close() {
	p.mu.Lock()
	p.closed = true
	p.dirty = true
	p.mu.Unlock()
	p.save()
}

// save writes the ledger if it has changed, and returns its size in bytes.
func (p *Primary) save() int {
	p.saving.Lock()
	defer p.saving.Unlock()
	p.mu.Lock()
	if !p.dirty || p.retired {
		p.mu.Unlock()
		return 0
	}

	// The flag is cleared with the snapshot, so that a change during the write causes another save.
	now := p.o.Now()
	header := ledgerHeader{
		Format: format, ID: p.o.ID, Intact: p.intact, Config: p.registry.config,
		Replica: p.placement.lastReplica, Site: p.placement.lastSite,
	}
	sets := p.ledger.cloneSets()
	p.dirty = false
	p.disk.saved = now
	headroom := uint64(idHeadroom)
	if p.closed {
		headroom = 0
	}
	p.mu.Unlock()

	// The saved range also covers the IDs until the next save, which a crash keeps out of the ledger. That save can be
	// far away on an idle nsqd, so the IDs follow the clock only as far as a saved range permits.
	ids := p.o.Queues.IDs()
	header.Lineage = p.lineage.until(ids.Peek(now) + headroom)
	b := sets.appendTo(appendWithHeader(make([]byte, 4), header), recordQueue, recordFinish, recordUnfinished, recordLost)
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[4:], castagnoli))
	err := p.o.Disk.WriteFile(ledgerFile, b)
	if err == nil {
		ids.FollowClockUntil(now)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.disk.saves = streak{}
		return len(b)
	}
	if p.disk.saves.err == nil {
		p.o.Log.Warn("failed to save the replication ledger; after a restart, some finished messages may be delivered again", "err", err)
	} else if datadir.IsShortage(p.disk.saves.err) {
		p.disk.saves = streak{}
	}
	p.dirty = true
	p.disk.saves.add(err, p.o.Now())
	return len(b)
}

// retire ends a Primary with --copies=1 whose copies are all released.
func (p *Primary) retire() {
	p.updateDelivery()
	p.saving.Lock()
	defer p.saving.Unlock()
	p.mu.Lock()
	p.retired = true
	p.left = true
	p.ledger = make(ledger)
	p.mu.Unlock()
	p.o.Queues.IDs().FollowClockUntil(time.Time{})
	if err := errors.Join(p.o.Disk.Remove(ledgerFile), p.o.Disk.Remove(keyFile)); err != nil {
		p.o.Log.Warn("failed to remove the files of message replication", "err", err)
	}
	p.o.Log.Info("replication is disabled; former replicas delete their copies of this nsqd's messages")
}
