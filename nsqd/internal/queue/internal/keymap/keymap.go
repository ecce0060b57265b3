// Package keymap provides a compact ordered map for the indexes that have an entry per message.
package keymap

import (
	"iter"
	"slices"
	"sort"
)

// A Map maps the keys of message IDs (see idset.Key) to numbers other than 0. It needs about 16
// bytes per entry, a third of a Go map, and frees memory as it shrinks. The zero value is empty.
type Map struct {
	blocks [][]keyEntry // not empty, and sorted by key within and across blocks
	count  int
	recent int // the block that Set last found; only a hint, because blocks move
}

type keyEntry struct {
	key   uint64
	value int64
}

// keyBlock is the number of entries at which a block is split.
const keyBlock = 256

// find returns where the key is or belongs. There must be a block.
func (m *Map) find(key uint64) (block, at int, found bool) {
	block = m.blockOf(key)
	entries := m.blocks[block]
	at = sort.Search(len(entries), func(i int) bool { return entries[i].key >= key })
	return block, at, at < len(entries) && entries[at].key == key
}

// blockOf returns the last block that starts at or before the key, or else the first block.
func (m *Map) blockOf(key uint64) int {
	startsAfter := func(i int) bool { return i >= len(m.blocks) || m.blocks[i][0].key > key }

	// A queue is read in about the order of its IDs, so consecutive keys mostly share a block.
	if !startsAfter(m.recent) && startsAfter(m.recent+1) {
		return m.recent
	}
	return max(0, sort.Search(len(m.blocks), startsAfter)-1)
}

// Get returns the value of the key, or 0.
func (m *Map) Get(key uint64) int64 {
	if m.count > 0 && key <= m.LastKey() {
		if block, at, found := m.find(key); found {
			return m.blocks[block][at].value
		}
	}
	return 0
}

// LastKey returns the highest key. The map must not be empty.
func (m *Map) LastKey() uint64 {
	block := m.blocks[len(m.blocks)-1]
	return block[len(block)-1].key
}

// Set sets the value of the key. The value 0 removes it.
func (m *Map) Set(key uint64, value int64) {
	if m.count == 0 {
		if value != 0 {
			m.blocks, m.count = [][]keyEntry{{{key, value}}}, 1
		}
		return
	}
	if value != 0 && key > m.LastKey() {
		m.push(keyEntry{key, value})
		return
	}

	block, at, found := m.find(key)
	m.recent = block
	switch {
	case found && value != 0:
		m.blocks[block][at].value = value
	case found:
		m.remove(block, at)
	case value != 0:
		m.insert(block, at, keyEntry{key, value})
	}
}

// push adds an entry whose key is the highest. It needs no search and moves no entries.
func (m *Map) push(e keyEntry) {
	m.count++
	if last := &m.blocks[len(m.blocks)-1]; len(*last) < keyBlock-1 {
		*last = append(*last, e)
		return
	}
	m.blocks = append(m.blocks, append(make([]keyEntry, 0, keyBlock), e))
}

func (m *Map) insert(block, at int, e keyEntry) {
	m.count++
	entries := slices.Insert(m.blocks[block], at, e)
	if len(entries) < keyBlock {
		m.blocks[block] = entries
		return
	}
	// Keys mostly ascend, so the lower half gets no spare capacity.
	m.blocks[block] = slices.Clone(entries[:keyBlock/2])
	m.blocks = slices.Insert(m.blocks, block+1, slices.Delete(entries, 0, keyBlock/2))
}

func (m *Map) remove(block, at int) {
	entries := slices.Delete(m.blocks[block], at, at+1)
	m.count--
	switch {
	case m.count == 0:
		m.blocks = nil
	case len(entries) == 0:
		m.blocks = slices.Delete(m.blocks, block, block+1)
	case len(entries) <= cap(entries)/4:
		m.blocks[block] = slices.Clone(entries)
	default:
		m.blocks[block] = entries
	}
}

// All yields the keys and their values in ascending order. The map must not change meanwhile.
func (m *Map) All() iter.Seq2[uint64, int64] {
	return func(yield func(uint64, int64) bool) {
		for _, block := range m.blocks {
			for _, e := range block {
				if !yield(e.key, e.value) {
					return
				}
			}
		}
	}
}

// Len returns the number of entries.
func (m *Map) Len() int { return m.count }
