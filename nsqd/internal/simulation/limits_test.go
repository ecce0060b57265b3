//go:build invariants

package simulation

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"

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

	// These permit a damaged, repeated or early delivery.
	tornBody     limit = "torn body"
	repeated     limit = "repeated by a fault"
	inFlight     limit = "in flight at a shutdown"
	lostDeadline limit = "deadline not stored"
	recentChange limit = "changed just before a crash"
	uncommitted  limit = "not committed by the file system"
	outdatedCopy limit = "changed while the replica was not in sync"
	longStop     limit = "stopped for longer than the failover delay"
	lostState    limit = "state lost on a full or failing disk"

	// These permit other effects.
	unsavedPause   limit = "pause on a full disk"
	unheardPrimary limit = "primary lost while its replica was stopped"
	badFile        limit = "file kept as damaged"

	lostUncommitted limit = "write lost before its commit"
)

// guaranteePages are the page with the guarantees, and the reference pages that have its details.
var guaranteePages = []string{"concepts/guarantees.md", "reference/storage.md", "reference/replication-details.md"}

// documented has the words in which guaranteePages state each limit.
var documented = map[limit]string{
	removed:        "until their queue is emptied or deleted",
	dropped:        "or a [policy](queue-policies.md) removes it",
	inMemory:       "*Messages in memory* are",
	unflushed:      "If the disk fails, the messages in memory are lost",
	unsynced:       "*Unsynced writes* cover up to `--sync-timeout`",
	oneCopy:        "rows apply to messages acknowledged while",
	releasedCopy:   "a replica that runs out of disk space can",
	tornBody:       "a body that is partly zeroed",
	repeated:       "crashes, failovers, full or failing disks and publisher retries can cause duplicates",
	inFlight:       "A graceful restart repeats only the messages that were in flight",
	lostDeadline:   "Without `--sync-every=1`, a power failure can end the delay early",
	recentChange:   "After a process crash, nsqd has forgotten the finishes, deletions, attempts and `REQ` delays of about the last `--sync-timeout`",
	uncommitted:    "Without `--sync-every=1`, a power failure can also undo those that the file system had not committed yet",
	outdatedCopy:   "A failover also undoes the changes since replication was last in sync",
	lostState:      "A full, failing or corrupt disk can undo changes of any age",
	unsavedPause:   "a crash can undo a pause or unpause that was made on a full disk",
	badFile:        "nsqd keeps the damaged data in a file with the suffix `.bad`. Without `--sync-every=1`, a failed fsync also leaves such a file",
	longStop:       "A longer stop causes a [failover](message-replication.md#restarts-and-reboots), which can repeat the whole backlog",
	unheardPrimary: "Until it hears from that primary, it uses the longer of the two delays",

	lostUncommitted: "If the kernel discards a write that was not committed yet, nsqd reports that part of the file as damaged",
}

func TestLimitsAreDocumented(t *testing.T) {
	var text []byte
	for _, path := range guaranteePages {
		page, err := os.ReadFile("../../../docs/" + path)
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, page...)
	}

	for name, words := range documented {
		if !bytes.Contains(text, []byte(words)) {
			t.Errorf("the simulation allows %q, but none of %v says %q", name, guaranteePages, words)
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
	d.Walk(func(path string, data []byte) {
		if isRedoLog(path) { // it only repeats the queue files
			return
		}
		for rest := data; ; rest = rest[1:] {
			i := bytes.Index(rest, serialPrefix)
			if i < 0 {
				return
			}
			rest = rest[i:]
			m := l.findLocked(rest)
			if m != nil && bytes.HasPrefix(rest[serialSize:], m.filling()) {
				paths[m] = append(paths[m], path)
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
	l.degraded = true
	l.excuseLocked(oneCopy, func(m *message, _ channel) bool { return held(m) && !m.protected })
	l.excuseLocked(releasedCopy, func(m *message, _ channel) bool { return held(m) && m.released })
	return true
}

// notePowerLoss records a power failure, before it changes the disk. It may destroy the messages on that host
// that were not synced, unless another host has them.
func (l *ledger) notePowerLoss(h *host, replicaSurvives bool) {
	held := h.holdings()
	l.mu.Lock()
	defer l.mu.Unlock()
	covered := replicaSurvives && !l.degraded
	l.degraded = true
	l.excuseLocked(unsynced, func(m *message, _ channel) bool {
		return held(m) && !m.durable && !(covered && m.protected && !m.released)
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

// noteFlushed records that a graceful shutdown has synced all messages of a host without replication.
func (l *ledger) noteFlushed(h *host) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		m.durable = m.durable || m.origin == h && m.acknowledgedIn(time.Time{}, time.Now())
	}
}
