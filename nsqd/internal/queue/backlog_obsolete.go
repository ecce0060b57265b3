package queue

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"nsqraft/nsqd/internal/datadir"
)

// A disk queue cannot remove a record from its middle. The record of a message that was deleted or
// finished ahead of its turn is obsolete: the channel remembers the ID and discards the record when
// it reads it. NAME.obsolete.dat carries these IDs from a graceful shutdown to the next start.
// Without the file, the messages are delivered again; none is lost.

const obsoleteFormat = 1

// obsoleteFile is the content of NAME.obsolete.dat.
type obsoleteFile struct {
	Format int `json:"format"`
	// Queue is the content of the disk queue's meta file. It differs if a program that ignores
	// this file has used the queue since, and the records may then be gone.
	Queue string   `json:"queue"`
	IDs   []string `json:"ids"`
	// Checksums is optional. It has the CRC-32 (IEEE) of each message's body, or 0 if that is unknown.
	Checksums []uint32 `json:"checksums,omitempty"`
}

// storeFile returns the path of the file of the channel's store that has the given suffix.
func (c *Channel) storeFile(suffix string) string {
	return filepath.Join(c.env.opts.DataPath, c.backlog.store.name+suffix)
}

const (
	obsoleteSuffix  = ".obsolete.dat"
	queueMetaSuffix = ".diskqueue.meta.dat"
)

// maxCountedRewrites bounds the index entries that deferredRewrites examines for one request for stats.
const maxCountedRewrites = 1 << 14

// deferredRewritesLocked returns how many unread rewrites are deferred beyond now, in Unix nanoseconds, or
// an upper bound if the index is large.
func (b *backlog) deferredRewritesLocked(now int64) (n int64) {
	if b.rewrites.count == 0 || len(b.known) > maxCountedRewrites || b.store.deadlines.len() == 0 {
		return int64(b.rewrites.count)
	}
	for _, m := range b.known {
		if m.hasUnreadRewrite && m.notBefore/1e9 > now/1e9 { // the resolution of deadlines.countAfter
			n++
		}
	}
	return n
}

// skipObsoleteUnlocking reads past the obsolete records of a closing channel if they are near the head
// of the queue, so that upstream nsqd would not deliver them either.
func (c *Channel) skipObsoleteUnlocking() {
	b := &c.backlog
	maxWeight := b.held.unfinished + 2*compactThreshold
	for b.rewrites.obsolete > 0 && b.onDisk() > 0 && b.onDisk() <= compactThreshold && b.held.unfinished < maxWeight {
		if c.readAheadUnlocking() != nil {
			return // saveObsolete covers the rest
		}
	}
}

// saveObsolete stores the IDs of the obsolete records. The store must be closed. mu is not held.
func (c *Channel) saveObsolete() {
	file := obsoleteFile{Format: obsoleteFormat}
	c.mu.Lock()
	for id, m := range c.backlog.known {
		if m.finished && m.hasUnreadRewrite {
			file.IDs = append(file.IDs, id.String())
			m.dropBody()
			file.Checksums = append(file.Checksums, m.bodySum)
		}
	}
	c.mu.Unlock()
	if len(file.IDs) == 0 {
		return
	}
	meta, err := datadir.ReadFile(c.env.fs, c.storeFile(queueMetaSuffix))
	if err == nil {
		file.Queue = string(meta)
		text, _ := json.Marshal(file) // strings always have an encoding
		err = c.env.reserve.spend(int64(len(text)), func() error { return datadir.ReplaceFile(c.env.fs, c.storeFile(obsoleteSuffix), text) })
	}
	if err != nil {
		c.env.log.Warn("cannot save the IDs of deleted and finished messages; they will be delivered again",
			"topic", c.topic.name, "channel", c.name, "messages", len(file.IDs), "err", err)
	}
}

// loadObsolete restores the IDs that saveObsolete stored. The channel is not in use yet.
func (c *Channel) loadObsolete() {
	ids, err := c.takeObsoleteFile()
	if err != nil {
		c.env.log.Warn("ignoring the IDs of deleted and finished messages; they may be delivered again",
			"file", c.storeFile(obsoleteSuffix), "err", err)
	}
	b := &c.backlog
	for id, sum := range ids {
		b.store.mark.cover(idNumber(id))
		c.mu.Lock()
		b.recovered.invalidate() // the sizes of the records are unknown
		b.indexUnreadLocked(&Message{ID: id, finished: true, bodySum: sum, notBefore: b.store.deadlines.of(id)})
		c.mu.Unlock()
	}
}

// takeObsoleteFile reads and removes NAME.obsolete.dat, which is outdated once the queue is used. It
// returns the checksum of each ID.
func (c *Channel) takeObsoleteFile() (map[MessageID]uint32, error) {
	if !c.env.mayHaveFile(c.backlog.store.name + obsoleteSuffix) {
		return nil, nil
	}
	path := c.storeFile(obsoleteSuffix)
	text, err := datadir.ReadFile(c.env.fs, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var file obsoleteFile
	meta, err := datadir.ReadFile(c.env.fs, c.storeFile(queueMetaSuffix))
	switch err = errors.Join(err, json.Unmarshal(text, &file), c.env.fs.Remove(path)); {
	case err != nil:
		return nil, err
	case file.Format != obsoleteFormat:
		return nil, fmt.Errorf("unknown format %d", file.Format)
	case file.Queue != string(meta):
		return nil, errors.New("the disk queue has changed since the file was written")
	}
	ids := make(map[MessageID]uint32, len(file.IDs))
	for i, id := range file.IDs {
		if len(id) != len(MessageID{}) {
			return nil, fmt.Errorf("invalid message ID %q", id)
		}
		var sum uint32
		if i < len(file.Checksums) {
			sum = file.Checksums[i]
		}
		ids[MessageID([]byte(id))] = sum
	}
	return ids, nil
}
