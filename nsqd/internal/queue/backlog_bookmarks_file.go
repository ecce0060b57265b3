package queue

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"

	"nsqraft/nsqd/internal/datadir"
)

// NAME.bookmarks.dat carries a channel's bookmarks from a graceful shutdown to the next start, which removes
// it. Other programs ignore the file. Without it, the messages are delivered in their turn, with the attempt
// counts of their records. Integers are big-endian.
//
//	 1 byte   the format number
//	38 bytes  for each bookmark, in queue order: the segment (8), the offset (8), the length (4), the
//	          attempts (2) and the message ID (16)
//	 4 bytes  the CRC-32 of the disk queue's meta file followed by the preceding bytes
//
// The meta file differs if another program has used the queue since, so the checksum also detects an
// outdated file.

const (
	bookmarksSuffix = ".bookmarks.dat"
	bookmarksFormat = 1
	bookmarkSize    = 22 + len(MessageID{})
)

var errBookmarksChecksum = errors.New("the file is damaged, or the disk queue has changed since it was written")

func bookmarksChecksum(meta, content []byte) uint32 {
	return crc32.Update(crc32.ChecksumIEEE(meta), crc32.IEEETable, content)
}

// encodeBookmarks returns the content of the file. meta is the content of the disk queue's meta file.
func encodeBookmarks(list []bookmark, meta []byte) []byte {
	b := append(make([]byte, 0, 1+len(list)*bookmarkSize+crc32.Size), bookmarksFormat)
	for _, k := range list {
		b = binary.BigEndian.AppendUint64(b, uint64(k.Segment))
		b = binary.BigEndian.AppendUint64(b, uint64(k.Offset))
		b = binary.BigEndian.AppendUint32(b, uint32(k.Length))
		b = binary.BigEndian.AppendUint16(b, k.attempts)
		b = append(b, k.id[:]...)
	}
	return binary.BigEndian.AppendUint32(b, bookmarksChecksum(meta, b))
}

// decodeBookmarks is the inverse of encodeBookmarks.
func decodeBookmarks(content, meta []byte) (list []bookmark, err error) {
	end := len(content) - crc32.Size
	switch {
	case len(content) > 0 && content[0] != bookmarksFormat:
		return nil, fmt.Errorf("unknown format %d", content[0])
	case end < 1 || (end-1)%bookmarkSize != 0 || binary.BigEndian.Uint32(content[end:]) != bookmarksChecksum(meta, content[:end]):
		return nil, errBookmarksChecksum
	}
	for b := range slices.Chunk(content[1:end], bookmarkSize) {
		k := bookmark{attempts: binary.BigEndian.Uint16(b[20:]), id: MessageID(b[22:])}
		k.Segment, k.Offset = int64(binary.BigEndian.Uint64(b)), int64(binary.BigEndian.Uint64(b[8:]))
		k.Length = int(binary.BigEndian.Uint32(b[16:]) & (1<<31 - 1))
		list = append(list, k)
	}
	return list, nil
}

// saveBookmarks stores the bookmarks of the unfinished messages. It adds the attempt counts of those that
// were read ahead, because their records are not written again. The store must be closed. mu is not held.
func (c *Channel) saveBookmarks() {
	b := &c.backlog
	if b.store == nil {
		return
	}
	var list []bookmark
	c.mu.Lock()
	for _, k := range b.store.bookmarks.clear() {
		m := b.known[k.id]
		if m != nil && m.hasUnreadCopy {
			k.attempts = m.Attempts
		}
		if b.store.queue.IsUnread(k.Position) && (m == nil || !m.finished) {
			list = append(list, k)
		}
	}
	c.mu.Unlock()
	if len(list) == 0 {
		return
	}
	slices.SortFunc(list, func(a, b bookmark) int {
		return cmp.Or(cmp.Compare(a.Segment, b.Segment), cmp.Compare(a.Offset, b.Offset))
	})
	if err := c.writeBookmarksFile(list); err != nil {
		c.env.log.Warn("cannot save the positions of ready messages; they will be delivered later after the next start",
			"topic", c.topic.name, "channel", c.name, "messages", len(list), "err", err)
	}
}

// writeBookmarksFile writes the file, unless that needs the space that is reserved for messages.
func (c *Channel) writeBookmarksFile(list []bookmark) error {
	meta, err := datadir.ReadFile(c.env.fs, c.storeFile(queueMetaSuffix))
	if err != nil {
		return err
	}
	content := encodeBookmarks(list, meta)
	if !c.env.reserve.claim(int64(len(content)), rewriteMargin) {
		return ErrReserved
	}
	defer c.env.reserve.release(int64(len(content)))
	return datadir.ReplaceFile(c.env.fs, c.storeFile(bookmarksSuffix), content)
}

// loadBookmarks turns bookmarks on, and restores those that saveBookmarks stored. The channel is not in use yet.
func (c *Channel) loadBookmarks() {
	list, err := c.takeBookmarksFile()
	if err != nil {
		c.env.log.Warn("ignoring the positions of ready messages; they will be delivered in queue order",
			"file", c.storeFile(bookmarksSuffix), "err", err)
	}
	c.backlog.store.bookmarks.enable(bookmarkThreshold)
	c.backlog.store.bookmarks.restore(list)
}

// takeBookmarksFile reads and removes the file, which is outdated once the queue is used.
func (c *Channel) takeBookmarksFile() ([]bookmark, error) {
	if !c.env.mayHaveFile(c.backlog.store.name + bookmarksSuffix) {
		return nil, nil
	}
	path := c.storeFile(bookmarksSuffix)
	content, err := datadir.ReadFile(c.env.fs, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	meta, errMeta := datadir.ReadFile(c.env.fs, c.storeFile(queueMetaSuffix))
	if err = errors.Join(err, errMeta, c.env.fs.Remove(path)); err != nil {
		return nil, err
	}
	return decodeBookmarks(content, meta)
}
