// Package idset stores sets of message IDs as ranges.
//
// A message ID is converted to a key, such that the IDs that one nsqd assigns consecutively have
// consecutive keys. A backlog of millions of messages then takes a few ranges.
package idset

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/tidwall/btree"
)

const (
	counterBits = 12
	nodeBits    = 10
	numberBits  = 64 - nodeBits
)

// parseHex returns the value of eight lowercase hexadecimal digits, one per byte, and reports whether
// all are valid. It converts them in parallel.
func parseHex(digits uint64) (n uint64, ok bool) {
	const ones = 0x0101010101010101
	v := (digits&(0x0f*ones) + digits>>6&ones*9) & (0x0f * ones)
	letters := (v + 6*ones) >> 4 & ones
	ok = digits == v+'0'*ones+letters*('a'-'0'-10)
	v = (v | v>>4) & 0x00ff00ff00ff00ff
	v = (v | v>>8) & 0x0000ffff0000ffff
	return (v | v>>16) & 0xffffffff, ok
}

// Key returns the key of a message ID. An ID holds a timestamp, a node ID and a counter; its key
// has the node ID first. An ID that is not hexadecimal, which no nsqd assigns, is hashed.
func Key(id [16]byte) uint64 {
	if key, ok := Parse(&id); ok {
		return key
	}
	return xxhash.Sum64String(string(id[:]))
}

// Parse returns the key of a hexadecimal ID, from which ID restores it. ok is false for any other ID.
func Parse(id *[16]byte) (key uint64, ok bool) {
	high, highOK := parseHex(binary.BigEndian.Uint64(id[:8]))
	low, lowOK := parseHex(binary.BigEndian.Uint64(id[8:]))
	n := high<<32 | low
	node := n >> counterBits & (1<<nodeBits - 1)
	return node<<numberBits | n>>(counterBits+nodeBits)<<counterBits | n&(1<<counterBits-1), highOK && lowOK
}

// Number returns the timestamp and the counter in a key, which increase over time.
func Number(key uint64) uint64 { return key & (1<<numberBits - 1) }

// A Range holds the keys from First to Last, inclusive.
type Range struct{ First, Last uint64 }

// Append appends key to ranges, and extends the last range if key follows it.
func Append(ranges []Range, key uint64) []Range {
	if n := len(ranges); n > 0 && key > 0 && ranges[n-1].Last == key-1 {
		ranges[n-1].Last = key
		return ranges
	}
	return append(ranges, Range{key, key})
}

// A Set is a set of keys. The zero value is empty. It is not safe for concurrent use, and Clone
// counts as a write.
type Set struct {
	ranges btree.Map[uint64, uint64] // First by Last; disjoint and not adjacent
	count  uint64
}

// Of returns the set of the keys in ranges.
func Of(ranges ...Range) *Set {
	s := new(Set)
	for _, r := range ranges {
		s.Add(r)
	}
	return s
}

// Clone returns an independent copy in constant time.
func (s *Set) Clone() *Set { return &Set{ranges: *s.ranges.Copy(), count: s.count} }

// Count returns the number of keys.
func (s *Set) Count() int64 { return int64(min(s.count, math.MaxInt64)) }

// Ranges returns the number of ranges.
func (s *Set) Ranges() int { return s.ranges.Len() }

// Empty reports whether the set has no keys.
func (s *Set) Empty() bool { return s.ranges.Len() == 0 }

// from returns the first range that ends at or after key.
func (s *Set) from(key uint64) (r Range, ok bool) {
	s.ranges.Ascend(key, func(last, first uint64) bool {
		r, ok = Range{first, last}, true
		return false
	})
	return r, ok
}

// Has reports whether key is in the set.
func (s *Set) Has(key uint64) bool { return s.Overlaps(Range{key, key}) }

// Overlaps reports whether any key of r is in the set.
func (s *Set) Overlaps(r Range) bool {
	next, ok := s.from(r.First)
	return ok && next.First <= r.Last
}

func (s *Set) insert(r Range) {
	s.ranges.Set(r.Last, r.First)
	s.count += r.Last - r.First + 1
}

func (s *Set) delete(r Range) {
	s.ranges.Delete(r.Last)
	s.count -= r.Last - r.First + 1
}

// Add adds the keys of r.
func (s *Set) Add(r Range) {
	for {
		next, ok := s.from(max(r.First, 1) - 1)
		if !ok || (next.First > 0 && next.First-1 > r.Last) {
			break
		}
		s.delete(next)
		r = Range{min(r.First, next.First), max(r.Last, next.Last)}
	}
	s.insert(r)
}

// Remove removes the keys of r.
func (s *Set) Remove(r Range) {
	for {
		next, ok := s.from(r.First)
		if !ok || next.First > r.Last {
			return
		}
		s.delete(next)
		if next.First < r.First {
			s.insert(Range{next.First, r.First - 1})
		}
		if next.Last > r.Last {
			s.insert(Range{r.Last + 1, next.Last})
		}
		if next.Last >= r.Last {
			return
		}
	}
}

// All yields the ranges in ascending order. The set must not change meanwhile.
func (s *Set) All() iter.Seq[Range] {
	return func(yield func(Range) bool) {
		s.ranges.Scan(func(last, first uint64) bool { return yield(Range{first, last}) })
	}
}

// AddAll adds the keys of other, which must not be s.
func (s *Set) AddAll(other *Set) {
	for r := range other.All() {
		s.Add(r)
	}
}

// RemoveAll removes the keys of other, which must not be s.
func (s *Set) RemoveAll(other *Set) {
	for r := range other.All() {
		s.Remove(r)
	}
}

// Intersect returns the keys that are in both sets.
func (s *Set) Intersect(other *Set) *Set {
	if other.Ranges() < s.Ranges() {
		s, other = other, s
	}
	both := new(Set)
	for r := range s.All() {
		other.ranges.Ascend(r.First, func(last, first uint64) bool {
			if first <= r.Last {
				both.insert(Range{max(first, r.First), min(last, r.Last)})
			}
			return last < r.Last
		})
	}
	return both
}

// Without returns the keys of s that are in none of the others.
func (s *Set) Without(others ...*Set) *Set {
	rest := s.Clone()
	for _, other := range others {
		rest.RemoveAll(rest.Intersect(other))
	}
	return rest
}

// KeepNewest removes the oldest ranges, by Number, until at most n remain.
func (s *Set) KeepNewest(n int) {
	if s.Ranges() <= n {
		return
	}
	all := slices.SortedStableFunc(s.All(), func(a, b Range) int { return cmp.Compare(Number(a.Last), Number(b.Last)) })
	for _, r := range all[:len(all)-n] {
		s.delete(r)
	}
}

// Encode appends ranges to b. Ranges that are close to their predecessor take two bytes.
func Encode(b []byte, ranges []Range) []byte {
	var previous uint64
	for _, r := range ranges {
		b = binary.AppendUvarint(binary.AppendVarint(b, int64(r.First-previous)), r.Last-r.First)
		previous = r.Last
	}
	return b
}

// Decode returns the ranges that Encode wrote, and reports whether b is valid.
func Decode(b []byte) (ranges []Range, ok bool) {
	var previous uint64
	for len(b) > 0 {
		gap, n := binary.Varint(b)
		if n <= 0 {
			return nil, false
		}
		span, m := binary.Uvarint(b[n:])
		first := previous + uint64(gap)
		if m <= 0 || first+span < first {
			return nil, false
		}
		b = b[n+m:]
		previous = first + span
		ranges = append(ranges, Range{first, previous})
	}
	return ranges, true
}
