package diskqueue

import (
	"slices"
	"sort"
)

// A span is the part of a segment from an offset up to, but excluding, another.
type span struct{ from, to int64 }

// spans are sorted, and neither overlap nor touch.
type spans []span

func (s spans) contains(offset int64) bool { return s.covers(span{offset, offset + 1}) }

func (s spans) covers(part span) bool {
	i := sort.Search(len(s), func(i int) bool { return s[i].to >= part.to })
	return i < len(s) && s[i].from <= part.from
}

func (s spans) overlaps(part span) bool {
	i := sort.Search(len(s), func(i int) bool { return s[i].to > part.from })
	return i < len(s) && s[i].from < part.to
}

func (s *spans) add(from, to int64) {
	all := *s
	first := sort.Search(len(all), func(i int) bool { return all[i].to >= from })
	end := first
	for ; end < len(all) && all[end].from <= to; end++ {
		from, to = min(from, all[end].from), max(to, all[end].to)
	}
	*s = slices.Replace(all, first, end, span{from, to})
}

// pairs returns the spans as a gap file stores them.
func (s spans) pairs() (all [][2]int64) {
	for _, part := range s {
		all = append(all, [2]int64{part.from, part.to})
	}
	return all
}

// addPairs adds the valid spans of a gap file.
func (s *spans) addPairs(all [][2]int64) {
	for _, pair := range all {
		if 0 <= pair[0] && pair[0] < pair[1] {
			s.add(pair[0], pair[1])
		}
	}
}
