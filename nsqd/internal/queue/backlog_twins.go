package queue

import (
	"bytes"
	"hash/crc32"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/queue/internal/parkindex"
)

// A power failure can tear a record that nsqd was copying, such as a topic's message on its way to a channel.
// The topic then passes the message again, and the channel has twins: records with one ID and different bodies.
// Either can be the intact one, so both are delivered. A record is a duplicate only if its body is equal too.

// dropBody frees the body of a finished or unloaded message, and keeps its checksum for hasBody.
func (m *Message) dropBody() {
	m.bodySum = m.bodyChecksum()
	m.Body = nil
}

// bodyChecksum returns the CRC-32 (IEEE) of the body, also after dropBody, or 0 if it is unknown.
func (m *Message) bodyChecksum() uint32 {
	if m.Body == nil {
		return m.bodySum
	}
	return crc32.ChecksumIEEE(m.Body)
}

// hasBody reports whether body is the message's. It is true if neither the body nor its checksum is known.
func (m *Message) hasBody(body []byte) bool {
	if m.Body != nil {
		return bytes.Equal(m.Body, body)
	}
	return m.bodySum == 0 || m.bodySum == crc32.ChecksumIEEE(body)
}

// newIDLocked returns an unused ID for a twin, because FIN must identify one message. IDs can repeat after the
// clock was set back.
func (b *backlog) newIDLocked() MessageID {
	for {
		id := b.store.ids.ID(b.store.ids.Take(time.Now(), 1))
		discarded := b.discarded != nil && b.discarded.Has(idset.Key(id))
		if b.known[id] == nil && b.store.deadlines.Of(id) == 0 && !discarded {
			return id
		}
	}
}

// renameLocked gives a message that was just read a new ID. Its record keeps the old one.
func (b *backlog) renameLocked(m *Message) {
	b.recovered.remove(m)
	id := b.newIDLocked()
	if m.holdsDeadline {
		b.store.deadlines.Rename(m.ID, id)
	}
	m.ID = id
}

// originalOfLocked returns the known message of which m, which was just read, is a duplicate. It returns nil if
// there is none, and renames m if it is a twin.
func (b *backlog) originalOfLocked(m *Message) *Message {
	known := b.known[m.ID]
	if known != nil && !known.hasBody(m.Body) {
		b.renameLocked(m)
		return nil
	}
	return known
}

// compareWithParkedUnlocking prepares messages that were just read for hold, which takes each one with the ID of a
// parked message for a duplicate. It renames twins. A message whose parked record is damaged replaces that
// record, because replication restores a message by appending it. The caller holds the disk lock.
func (b *backlog) compareWithParkedUnlocking(messages []*Message) {
	if b.parked.Len() == 0 {
		return
	}

	candidates := make(map[uint64][]*Message)
	for _, m := range messages {
		// A known message is compared now, because it can be parked during the read below.
		if b.originalOfLocked(m) == nil && b.isParkedLocked(m.ID) {
			key := idset.Key(m.ID)
			candidates[key] = append(candidates[key], m)
		}
	}

	// The index cannot be searched by ID.
	var list []parkindex.Entry
	for p := range b.parked.All() {
		if len(list) == len(candidates) {
			break
		}
		if candidates[p.Key] != nil {
			list = append(list, p)
		}
	}

	originals, _, err := b.readParkedUnlocking(list)
	for i, p := range list {
		if err == nil && originals[i] == nil {
			m := candidates[p.Key][0]
			m.Attempts = max(m.Attempts, p.Attempts)
			m.notBefore = b.dropParkedLocked(p)
			b.recovered.remove(m)
			continue
		}

		// After a failed read, a duplicate delivery is safer than dropping a possible twin.
		for _, m := range candidates[p.Key] {
			if err != nil || !originals[i].hasBody(m.Body) {
				b.renameLocked(m)
			}
		}
	}
}

// tornRecords has the IDs of a disk queue's records that lack a checksum and look torn. The replication ledger
// knows only IDs, so the finish of such a record would discard its twin at the next start. The zero value is
// empty. It is safe for concurrent use.
type tornRecords struct {
	found atomic.Bool // keys is not empty
	mu    sync.Mutex
	keys  idset.Set
}

// add implements diskqueue.Options.MaybeTorn.
func (t *tornRecords) add(record []byte) {
	key := idset.Key(recordID(record))
	t.mu.Lock()
	defer t.mu.Unlock()
	t.keys.Add(idset.Range{First: key, Last: key})
	t.found.Store(true)
}

func (t *tornRecords) has(id MessageID) bool {
	if !t.found.Load() {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.keys.Has(idset.Key(id))
}

// reportFinishLocked reports a finished message to replication, unless it may have a twin.
func (b *backlog) reportFinishLocked(id MessageID) {
	if b.source != nil && b.store.torn.has(id) {
		b.unreported = append(b.unreported, id)
		return
	}
	b.replication.finished(id)
}

// reportTornLocked reports the finishes that reportFinish has withheld, once no twin can be left.
func (b *backlog) reportTornLocked() {
	if len(b.unreported) == 0 || b.source.Bytes() > 0 || b.store.Bytes() > 0 {
		return
	}
	for _, id := range b.unreported {
		b.replication.finished(id)
	}
	b.unreported = nil
	b.replication.flush()
}
