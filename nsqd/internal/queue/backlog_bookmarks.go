package queue

import (
	"slices"
	"sync"
	"time"

	"nsqraft/nsqd/diskqueue"
)

// A channel reads its disk queue in order, so a ready message behind many deferred ones would wait until
// all of those are indexed. The store therefore bookmarks such a message when it writes it, and a round
// that finds no ready message reads bookmarked ones ahead of their turn. Their records then count as unread
// copies, like those that compaction writes.
//
// A bookmark is only a hint. It is used if its record is unread and has its ID, and the deadlines decide
// whether the message is ready. A message without a usable bookmark is delivered in its turn.

const (
	// bookmarkThreshold is the number of deferred messages from which a channel sets bookmarks. One read
	// passes fewer.
	bookmarkThreshold = readMessages

	// maxBookmarked is the weight of the messages that may have a bookmark: 8,192 small messages, or 16 MiB
	// of large ones. It bounds the memory of the messages that are read ahead, which cannot be spilled or parked.
	maxBookmarked = 8192
)

// A bookmark is the location of a message that was ready when it was written.
type bookmark struct {
	diskqueue.Record
	id       MessageID
	attempts uint16 // made before the last shutdown; the record may have fewer
}

func (k bookmark) weight() int { return weightOf(1, int64(k.Length)) }

// bookmarks holds the bookmarks of a store until the sequential read passes them. It is safe for concurrent
// use. The zero value, which a topic has, sets no bookmarks.
type bookmarks struct {
	mu        sync.Mutex
	threshold int64      // see bookmarkThreshold; 0 turns bookmarks off
	list      []bookmark // in queue order, except among concurrent puts
	used      int        // the first so many were returned by next
	weight    int        // of list
}

// enable turns bookmarks on from the given number of deferred messages.
func (s *bookmarks) enable(threshold int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.threshold = threshold
}

// wants reports whether add would bookmark a message of the batch, which at most the given number of unread
// deferred messages precede.
func (s *bookmarks) wants(batch []chunk, deferred int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.threshold == 0 || deferred < s.threshold || s.weight >= maxBookmarked {
		return false
	}
	wall := time.Now().UnixNano()
	return slices.ContainsFunc(batch, func(p chunk) bool { return p.single == nil || p.single.notBefore <= wall })
}

// add bookmarks the ready messages of a batch that was written to the records, up to maxBookmarked.
func (s *bookmarks) add(batch []chunk, records []diskqueue.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wall := time.Now().UnixNano()
	eachMessage(batch, func(m *Message) {
		if m.notBefore <= wall {
			s.appendLocked(bookmark{Record: records[0], id: m.ID})
		}
		records = records[1:]
	})
}

// restore adds saved bookmarks, which are in queue order, up to maxBookmarked.
func (s *bookmarks) restore(list []bookmark) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range list {
		s.appendLocked(k)
	}
}

func (s *bookmarks) appendLocked(k bookmark) {
	if s.weight < maxBookmarked {
		s.list, s.weight = append(s.list, k), s.weight+k.weight()
	}
}

// pending reports whether next would return a bookmark.
func (s *bookmarks) pending() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used < len(s.list)
}

// next returns the first bookmarks that it has not returned before, within the bounds of one read.
func (s *bookmarks) next() []bookmark {
	s.mu.Lock()
	defer s.mu.Unlock()
	from := s.used
	for size := 0; s.used < min(len(s.list), from+readMessages) && size < readSizeLimit; s.used++ {
		size += s.list[s.used].Length
	}
	return slices.Clone(s.list[from:s.used])
}

// pass drops the bookmarks that the sequential read has passed. batch is the result of that read, and
// receives their attempt counts.
func (s *bookmarks) pass(batch []*Message, isUnread func(diskqueue.Position) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.list) > 0 && !isUnread(s.list[0].Position) {
		k := s.list[0]
		s.list, s.used, s.weight = s.list[1:], max(0, s.used-1), s.weight-k.weight()
		if k.attempts == 0 {
			continue
		}
		if i := slices.IndexFunc(batch, func(m *Message) bool { return m.ID == k.id }); i >= 0 {
			batch[i].Attempts = max(batch[i].Attempts, k.attempts)
		}
	}
	if len(s.list) == 0 {
		s.list = nil // frees the array
	}
}

// clear drops all bookmarks, and returns them.
func (s *bookmarks) clear() (list []bookmark) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list, s.list, s.used, s.weight = s.list, nil, 0, 0
	return list
}
