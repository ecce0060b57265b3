package deferral

import (
	"iter"
	"slices"

	"nsqraft/nsqd/internal/queue/internal/keymap"
)

// records counts the unfinished records of a message.
type records struct {
	unread, held int32
	presumed     bool // one of the unread records awaits its confirmation by the recount
	parked       bool // one of the held records is parked
}

// An entry describes one message. The zero value means that it has no deadline.
type entry struct {
	until int64
	records
}

// usualRecords are the states of a message with one record.
var usualRecords = [1 << stateBits]records{{unread: 1}, {unread: 1, presumed: true}, {held: 1}, {held: 1, parked: true}}

const stateBits = 2

// entries maps the keys of message IDs to entries. A queue can have millions, so a usual entry takes one word:
// its deadline and its index in usualRecords. The zero value is empty.
type entries struct {
	usual keymap.Map
	other map[uint64]entry
}

func unpack(word int64) entry {
	return entry{int64(uint64(word) >> stateBits), usualRecords[word&(1<<stateBits-1)]}
}

func (s *entries) len() int { return s.usual.Len() + len(s.other) }

func (s *entries) get(key uint64) entry {
	if word := s.usual.Get(key); word != 0 {
		return unpack(word)
	}
	return s.other[key]
}

// set stores the entry, or removes the key if e is the zero value.
func (s *entries) set(key uint64, e entry) {
	var word int64
	if i := slices.Index(usualRecords[:], e.records); i >= 0 && e.until>>(64-stateBits) == 0 {
		word = e.until<<stateBits | int64(i)
	}
	s.usual.Set(key, word)

	switch {
	case word != 0 || e.until == 0:
		delete(s.other, key)
		if len(s.other) == 0 {
			s.other = nil // a map never frees its buckets
		}
	case s.other == nil:
		s.other = map[uint64]entry{key: e}
	default:
		s.other[key] = e
	}
}

// all yields the keys and their entries, which must not change meanwhile.
func (s *entries) all() iter.Seq2[uint64, entry] {
	return func(yield func(uint64, entry) bool) {
		for key, word := range s.usual.All() {
			if !yield(key, unpack(word)) {
				return
			}
		}
		for key, e := range s.other {
			if !yield(key, e) {
				return
			}
		}
	}
}
