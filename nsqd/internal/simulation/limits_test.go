//go:build invariants

package simulation

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"

	"nsqraft/nsqd/internal/replication"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// A limit is an exception to the guarantees. The checks allow nothing else.
type limit string

const (
	// These permit a loss.
	removed      limit = "removed by the operator"
	dropped      limit = "dropped by a policy"
	inMemory     limit = "in memory"
	unflushed    limit = "shutdown on a failing disk"
	unsynced     limit = "not synced"
	oneCopy      limit = "acknowledged with one copy"
	releasedCopy limit = "copy released"
	notRetained  limit = "retention ended early"
	failedCopy   limit = "failed fsync of the copy, and loss of the original"

	// These permit a damaged, repeated or early delivery.
	tornBody         limit = "torn body"
	repeated         limit = "repeated by a fault"
	inFlight         limit = "in flight at a shutdown"
	repeatedBackfill limit = "backfill interrupted by a stop"
	retainedAgain    limit = "retained messages passed on again"
	lostDeadline     limit = "deadline not stored"
	recentChange     limit = "changed just before a crash"
	uncommitted      limit = "not committed by the file system"
	outdatedCopy     limit = "changed while the replica was not in sync"
	longStop         limit = "stopped for longer than the failover delay"
	lostState        limit = "state lost on a full or failing disk"

	// These permit a delivery out of order.
	alternation limit = "memory and disk take turns"
	redelivered limit = "delivered before"
	deferred    limit = "deferred publish"
	beforeGap   limit = "read ahead of a parked or removed message"
	compacted   limit = "read ahead of a compaction's rewrite before a restart"
	overtaken   limit = "overtaken by a rewrite under a policy, before a restart"
	relocated   limit = "moved, prioritized or failed over"
	unexpired   limit = "expired before a policy raised max-age"
	bypassed    limit = "topic backlog bypassed for a size limit, disk space or a delivery hold"
	restored    limit = "lent, rescued or restored after a disk fault or an unsynced power failure"

	// These permit other effects.
	unsavedPause   limit = "pause on a full disk"
	unheardPrimary limit = "primary lost while its replica was stopped"
	unremoved      limit = "retained messages left by a failing disk"
	badFile        limit = "file kept as damaged"

	lateRepair limit = "resynchronization when a read meets the damage of a crash"
	beingRead  limit = "deferred message counted as depth during its read"
)

const (
	guaranteesPage  = "concepts/guarantees.md"
	replicationPage = "concepts/message-replication.md"
	channelsPage    = "concepts/channels.md"
	storagePage     = "reference/storage.md"
	designPage      = "../nsqd/DESIGN.md"
)

// documented has the section of the manual that states each limit.
var documented = map[limit]struct{ page, heading string }{
	removed:          {guaranteesPage, "Retention and backpressure"},
	dropped:          {guaranteesPage, "Message delivery"},
	inMemory:         {storagePage, "Lost messages"},
	unflushed:        {storagePage, "Shutdown on a full disk"},
	unsynced:         {storagePage, "Lost messages"},
	oneCopy:          {guaranteesPage, "Durability"},
	releasedCopy:     {"reference/replication.md", "Disk space"},
	failedCopy:       {storagePage, "Failing or hung disks"},
	notRetained:      {channelsPage, "Consumers that start before their topic"},
	tornBody:         {storagePage, "Other effects of a power failure"},
	repeated:         {guaranteesPage, "Duplicates"},
	inFlight:         {guaranteesPage, "Duplicates"},
	repeatedBackfill: {guaranteesPage, "Duplicates"},
	retainedAgain:    {guaranteesPage, "Duplicates after a crash"},
	lostDeadline:     {guaranteesPage, "Deferred messages"},
	recentChange:     {guaranteesPage, "Duplicates after a crash"},
	uncommitted:      {storagePage, "Other effects of a power failure"},
	outdatedCopy:     {guaranteesPage, "Duplicates after a crash"},
	lostState:        {guaranteesPage, "Duplicates after a crash"},
	longStop:         {replicationPage, "Restarts and reboots"},
	unheardPrimary:   {replicationPage, "Failover delays"},
	unsavedPause:     {storagePage, "Disk reserve"},
	unremoved:        {storagePage, "Temporary write errors"},
	badFile:          {storagePage, "Damaged files"},
	lateRepair:       {storagePage, "Damaged files"},
	beingRead:        {"reference/http-api.md", "Health and diagnostics"},
	alternation:      {designPage, "Order"},
	redelivered:      {designPage, "Order"},
	deferred:         {designPage, "Order"},
	beforeGap:        {designPage, "Order"},
	compacted:        {designPage, "Order"},
	overtaken:        {designPage, "Order"},
	relocated:        {designPage, "Order"},
	unexpired:        {designPage, "Order"},
	bypassed:         {designPage, "Order"},
	restored:         {designPage, "Order"},
}

func TestLimitsAreDocumented(t *testing.T) {
	for name, section := range documented {
		text, err := os.ReadFile("../../../docs/" + section.page)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Contains(text, []byte("## "+section.heading+"\n")) {
			t.Errorf("the simulation allows %q, but %s has no section %q", name, section.page, section.heading)
		}
	}
}

// serialPrefix starts the body of each of the first 65,536 messages.
var serialPrefix = bytes.Repeat([]byte{0xff}, serialSize-2)

// stored returns the path of the file for each whole body on the disk.
func (l *ledger) stored(d *simdisk.Disk) map[*message][]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	paths := make(map[*message][]string)
	walkQueues(d, func(path string, data []byte) {
		for rest := data; ; rest = rest[1:] {
			i := bytes.Index(rest, serialPrefix)
			if i < 0 {
				return
			}
			rest = rest[i:]
			m := l.findLocked(rest)
			if m != nil && bytes.HasPrefix(rest[serialSize:], m.filling()) {
				paths[m] = append(paths[m], path)
				rest = rest[serialSize-1:] // the end of a serial number and the next byte could pass for another
			}
		}
	})
	return paths
}

// countRecords updates fate.records from a disk.
func (l *ledger) countRecords(d *simdisk.Disk) {
	stored := l.stored(d)
	l.mu.Lock()
	defer l.mu.Unlock()
	for m, paths := range stored {
		counts := make(map[string]int) // by queue
		for _, path := range paths {
			queue, _, _ := strings.Cut(path, ".diskqueue.")
			counts[queue]++
		}
		within := func(c channel) int { return counts[c.topic] + counts[c.topic+":"+c.name] }
		for c, f := range m.fates {
			f.records = max(f.records, within(c)+within(m.origin.w.deadLetters()))
			if c == ordersB && m.retained { // a crash repeats an unfinished backfill
				f.records = max(f.records, within(c)+counts[c.topic+":"+replication.RetainedChannel])
			}
		}
	}
}

// holdings selects the messages that were published to the host or are on its disk now.
func (h *host) holdings() scope {
	stored := h.w.ledger.stored(h.currentDisk())
	return func(m *message) bool { return m.origin == h || stored[m] != nil }
}

// loseMemory excuses the messages of the host that are not in their channel's files.
func (h *host) loseMemory(why limit) {
	if !h.volatile() {
		return
	}
	stored := h.w.ledger.stored(h.currentDisk())
	h.w.ledger.excuse(why, func(m *message, c channel) bool {
		for _, path := range stored[m] {
			queue, _, _ := strings.Cut(path, ".diskqueue.")
			if queue == c.topic+":"+c.name {
				return false
			}
		}
		return m.origin == h
	})
}

// beginDataLoss permits a fault that destroys data on the host's disk, unless the last one is not repaired yet.
// That fault may destroy only the messages on that host that have one copy.
func (l *ledger) beginDataLoss(h *host) (permitted bool) {
	held := h.holdings()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.degraded {
		return false
	}
	l.degraded, l.destroyed = true, h
	l.excuseLocked(failedCopy, func(m *message, _ channel) bool { return held(m) && m.copyFailed })
	l.excuseLocked(oneCopy, func(m *message, _ channel) bool { return held(m) && !m.protected })
	l.excuseLocked(releasedCopy, func(m *message, _ channel) bool { return held(m) && m.released })
	return true
}

// notePowerLoss records a power failure, before it changes the disk. It may destroy the messages on that host
// that were not synced, unless another host has them.
func (l *ledger) notePowerLoss(h *host, replicaSurvives bool) {
	held := h.holdings()
	if h.w.SyncEvery > 1 {
		l.exemptFromOrder(restored, func(m *message, _ channel) bool { return held(m) })
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	covered := replicaSurvives && !l.degraded
	l.degraded = true
	l.excuseLocked(unsynced, func(m *message, _ channel) bool {
		onReplica := covered && m.protected && !m.released && !m.copyFailed
		lostOriginal := l.destroyed != nil && m.mayBeOn(l.destroyed)
		unsyncedCopy := h.w.SyncEvery > 1 && m.writtenOn.has(h) && !m.syncedOn.has(h)
		return (held(m) && !m.durable && !onReplica) || (lostOriginal && unsyncedCopy)
	})
	for _, m := range l.messages {
		if held(m) && h.w.SyncEvery > 1 { // see lostDeadline
			m.mayBeEarly = true
			m.mayNeedRepair = m.mayNeedRepair || !m.durable
		}
	}
}

// noteReleased records that a holder has deleted its copy of the primary's messages for lack of disk space.
func (l *ledger) noteReleased(primary *host) {
	held := primary.holdings()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		m.released = m.released || held(m)
	}
}

// noteFailedCopies records that a replica without --sync-every=1 has failed to sync the messages, which it has already
// acknowledged. They may be lost if a fault destroys their originals too, before replication is in sync again.
func (l *ledger) noteFailedCopies(messages []*message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range messages {
		m.copyFailed = true
	}
	l.excuseLocked(failedCopy, func(m *message, _ channel) bool {
		return m.copyFailed && l.degraded && (m.mayBeOn(l.destroyed) || m.mayNeedRepair)
	})
}

// noteFlushed records that a graceful shutdown has synced all messages of a host without replication.
func (l *ledger) noteFlushed(h *host) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		m.durable = m.durable || (m.origin == h && m.acknowledgedIn(time.Time{}, time.Now()))
	}
}
