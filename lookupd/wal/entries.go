package wal

import "fmt"

// entries say where the entries of a log are.
type entries struct {
	first  uint64 // index of the first, if there is one
	places []place
}

// A place is where one entry is.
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

// check returns an error if an entry cannot be added at index, because another is there.
func (e *entries) check(index uint64) error {
	if last := e.last(); index <= last || index == 0 {
		return fmt.Errorf("entry %d cannot follow entry %d", index, last)
	}
	return nil
}

// add adds an entry. If it does not follow the last, the ones before are forgotten.
func (e *entries) add(index uint64, p place) {
	if last := e.last(); last == 0 || index != last+1 {
		e.first, e.places = index, nil
	}
	e.places = append(e.places, p)
}

// cut forgets the entries from index on.
func (e *entries) cut(index uint64) {
	if last := e.last(); index <= last {
		e.places = e.places[:max(index, e.first)-e.first]
	}
}

// forget forgets the entries up to index, which is not the last.
func (e *entries) forget(index uint64) {
	if index >= e.first {
		e.places = e.places[index-e.first+1:]
		e.first = index + 1
	}
}
