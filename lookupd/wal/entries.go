package wal

import "fmt"

// entries is the in-memory index from log indexes to file positions.
type entries struct {
	first  uint64 // log index of places[0], if there is one
	places []place
}

// A place is the location of one entry in a segment.
type place struct {
	segment  *segment
	at, size uint32 // bytes
}

// last returns the index of the last entry, 0 if there is none.
func (e *entries) last() uint64 {
	if len(e.places) == 0 {
		return 0
	}
	return e.first + uint64(len(e.places)) - 1
}

func (e *entries) find(index uint64) (place, bool) {
	if len(e.places) == 0 || index < e.first || index > e.last() {
		return place{}, false
	}
	return e.places[index-e.first], true
}

// check returns an error unless index is greater than the last index.
func (e *entries) check(index uint64) error {
	if last := e.last(); index <= last || index == 0 {
		return fmt.Errorf("entry %d cannot follow entry %d", index, last)
	}
	return nil
}

// add appends an entry. If it leaves a gap, all earlier entries are dropped.
func (e *entries) add(index uint64, p place) {
	if last := e.last(); last == 0 || index != last+1 {
		e.first, e.places = index, nil
	}
	e.places = append(e.places, p)
}

// cut drops the entries from index on.
func (e *entries) cut(index uint64) {
	if last := e.last(); index <= last {
		e.places = e.places[:max(index, e.first)-e.first]
	}
}

// forget drops the entries up to and including index, which must be below the last index.
func (e *entries) forget(index uint64) {
	if index >= e.first {
		e.places = e.places[index-e.first+1:]
		e.first = index + 1
	}
}
