package copies

import (
	"encoding/binary"
	"iter"
	"math/bits"
	"slices"
)

// An idSet is a compact set of message IDs. IDs are consecutive hexadecimal numbers, so those of
// one batch differ only in their last two digits. They are stored as bitmaps of 64 IDs, called
// groups.
type idSet struct {
	groups map[ID]uint64 // by the group name from groupOf, with one bit for each ID
	size   int
}

func newIDSet() *idSet { return &idSet{groups: make(map[ID]uint64)} }

const digits = "0123456789abcdef"

// groupOf returns the name of id's group and its bit in that group. The name of a regular group
// ends with a zero byte. An ID that does not end with two hex digits forms its own group, named by
// the ID itself. If such an ID ends with a zero byte, it instead uses the second bit in the group
// of the ID that ends with 1.
func groupOf(id ID) (group ID, bit uint64) {
	high, low := valueOf(id[len(id)-2]), valueOf(id[len(id)-1])
	if high > 0xf || low > 0xf {
		if id[len(id)-1] == 0 {
			id[len(id)-1] = 1
			return id, 1 << 1
		}
		return id, 1
	}
	id[len(id)-2], id[len(id)-1] = high>>2, 0
	return id, 1 << (high&3<<4 | low)
}

// valueOf returns the value of a hex digit, or more than 15 for any other byte.
func valueOf(digit byte) byte {
	if digit >= 'a' {
		return digit - 'a' + 10
	}
	if digit > '9' {
		return 0xff
	}
	return digit - '0'
}

func (s *idSet) has(id ID) bool {
	group, bit := groupOf(id)
	return s.groups[group]&bit != 0
}

func (s *idSet) add(ids ...ID) {
	for len(ids) > 0 {
		group, some := groupOf(ids[0])
		n := 1
		for ; n < len(ids); n++ {
			next, bit := groupOf(ids[n])
			if next != group {
				break
			}
			some |= bit
		}
		before := s.groups[group]
		s.groups[group] = before | some
		s.size += bits.OnesCount64(some &^ before)
		ids = ids[n:]
	}
}

// remove removes id and reports whether the set contained it.
func (s *idSet) remove(id ID) bool {
	group, bit := groupOf(id)
	before := s.groups[group]
	if before&bit == 0 {
		return false
	}
	s.size--
	if before == bit {
		delete(s.groups, group)
	} else {
		s.groups[group] = before &^ bit
	}
	return true
}

// hasAll reports whether other is a subset of s.
func (s *idSet) hasAll(other *idSet) bool {
	for group, some := range other.groups {
		if some&^s.groups[group] != 0 {
			return false
		}
	}
	return true
}

// groupSize is the length of an encoded group: its name and its bits.
const groupSize = len(ID{}) + 8

func (s *idSet) appendGroups(b []byte) []byte {
	for group, some := range s.groups {
		b = binary.BigEndian.AppendUint64(append(b, group[:]...), some)
	}
	return b
}

// addGroups adds the IDs that appendGroups encoded. len(b) must be a multiple of groupSize.
func (s *idSet) addGroups(b []byte) {
	for g := range slices.Chunk(b, groupSize) {
		group := ID(g)
		some := binary.BigEndian.Uint64(g[len(ID{}):])
		s.size += bits.OnesCount64(some &^ s.groups[group])
		s.groups[group] |= some
	}
}

func (s *idSet) clear() {
	clear(s.groups)
	s.size = 0
}

func (s *idSet) all() iter.Seq[ID] {
	return func(yield func(ID) bool) {
		for group, some := range s.groups {
			for ; some != 0; some &= some - 1 {
				id := group
				place := bits.TrailingZeros64(some)
				switch {
				case group[len(group)-1] == 0:
					id[len(id)-2], id[len(id)-1] = digits[group[len(group)-2]<<2|byte(place>>4)], digits[place&0xf]
				case place == 1:
					id[len(id)-1] = 0
				}
				if !yield(id) {
					return
				}
			}
		}
	}
}
