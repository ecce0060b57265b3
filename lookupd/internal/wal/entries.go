package wal

import "fmt"

// entryIndex is the in-memory index from log indexes to file positions.
type entryIndex struct {
	first     uint64 // log index of locations[0], if there is one
	locations []entryLocation
}

// An entryLocation is the location of one entry in a segment.
type entryLocation struct {
	segment      *segment
	offset, size uint32 // bytes
}

// last returns the index of the last entry, 0 if there is none.
func (e *entryIndex) last() uint64 {
	if len(e.locations) == 0 {
		return 0
	}
	return e.first + uint64(len(e.locations)) - 1
}

func (e *entryIndex) find(index uint64) (entryLocation, bool) {
	if len(e.locations) == 0 || index < e.first || index > e.last() {
		return entryLocation{}, false
	}
	return e.locations[index-e.first], true
}

// check returns an error unless index is greater than the last index.
func (e *entryIndex) check(index uint64) error {
	if last := e.last(); index <= last || index == 0 {
		return fmt.Errorf("entry %d cannot follow entry %d", index, last)
	}
	return nil
}

// add appends an entry. If it leaves a gap, all earlier entries are dropped.
func (e *entryIndex) add(index uint64, p entryLocation) {
	if last := e.last(); last == 0 || index != last+1 {
		e.first = index
		e.locations = nil
	}
	e.locations = append(e.locations, p)
}

// truncateFrom drops the entries from index on.
func (e *entryIndex) truncateFrom(index uint64) {
	if last := e.last(); index <= last {
		e.locations = e.locations[:max(index, e.first)-e.first]
	}
}

// dropThrough drops the entries up to and including index, which must be below the last index.
func (e *entryIndex) dropThrough(index uint64) {
	if index >= e.first {
		e.locations = e.locations[index-e.first+1:]
		e.first = index + 1
	}
}
