package simdisk

import "slices"

// A Journal determines which unsynced changes can survive a power failure.
type Journal int

const (
	// Writeback keeps the changes of a directory in order. A file can have its new size, but old blocks.
	Writeback Journal = iota
	// Unordered keeps any subset of the changes of a directory, and any prefix of the changes of a file.
	Unordered
)

// MakeOverwritesAtomic keeps a power failure from tearing the overwrite of a block, as a real disk does for a sector.
// Otherwise, an Unordered disk can tear it at any byte.
func (d *Disk) MakeOverwritesAtomic() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.atomicOverwrites = true
}

// LosePower keeps a random part of the changes that were not synced. No file may be open.
func (d *Disk) LosePower() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.used = 0
	d.revertLocked(d.root, make(map[*inode]bool))
}

func (d *Disk) revertLocked(n *inode, seen map[*inode]bool) {
	if seen[n] {
		n.references++
		return
	}
	seen[n] = true
	n.references = 1
	if n.entries == nil {
		d.revertFileLocked(n)
		d.storeLocked(n)
	} else {
		d.revertDirectoryLocked(n)
		n.syncEntries()
		for _, name := range n.names() {
			d.revertLocked(n.entries[name], seen)
		}
	}
	d.used += d.inBlocks(n.content.size)
}

func (d *Disk) revertDirectoryLocked(n *inode) {
	kept := n.changes
	if d.journal == Unordered {
		kept = slices.DeleteFunc(kept, func(map[string]*inode) bool { return d.rng.IntN(2) == 0 })
	} else {
		kept = kept[:d.rng.IntN(len(kept)+1)]
	}
	n.entries = n.syncedEntries
	for _, change := range kept {
		applyChange(n.entries, change)
	}
}

func (d *Disk) revertFileLocked(n *inode) {
	n.writeFailed = false
	for i, b := range n.blocks {
		n.blocks[i].dirty = b.dirty && !b.dead
	}
	d.evictLocked(n)

	data := n.content.data
	end := int64(len(data))
	switch {
	case d.journal == Unordered:
		from := min(n.dirtyFrom, end)
		cut := from + d.rng.Int64N(end-from+1)
		if tearsOldBlock := cut < min(end, n.synced.size); tearsOldBlock && d.atomicOverwrites {
			cut = max(from, cut/d.blockSize*d.blockSize)
		}
		n.content = n.synced.clone()
		n.content.write(data[from:cut], from)
	case d.rng.IntN(2) == 0:
		n.content = n.synced.clone()
	default:
		for offset := n.dirtyFrom / d.blockSize * d.blockSize; offset < end; offset += d.blockSize {
			if d.rng.IntN(3) == 0 {
				block := data[offset:min(offset+d.blockSize, end)]
				clear(block[n.synced.read(block, offset):])
			}
		}
	}
}

// Restorable returns the size of each removed file that a power failure can bring back, by its path
// relative to Root.
func (d *Disk) Restorable() map[string]int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	sizes := make(map[string]int64)
	d.root.addRestorable(sizes, "")
	return sizes
}

func (n *inode) addRestorable(sizes map[string]int64, prefix string) {
	for _, entries := range append(slices.Clip(n.changes), n.syncedEntries) {
		for name, child := range entries {
			switch {
			case child == nil:
			case child.entries != nil:
				child.addRestorable(sizes, prefix+name+"/")
			case n.entries[name] != child:
				sizes[prefix+name] = child.content.size
			}
		}
	}
}
