package simdisk

import "path"

// This file lets a test inspect and damage files in any condition of the disk. Paths are relative to Root.

// walkLocked calls visit for each file.
func (d *Disk) walkLocked(dir *inode, prefix string, visit func(path string, n *inode)) {
	for _, name := range dir.names() {
		if n := dir.entries[name]; n.entries != nil {
			d.walkLocked(n, prefix+name+"/", visit)
		} else {
			visit(prefix+name, n)
		}
	}
}

// Files returns the size of each file, by path.
func (d *Disk) Files() map[string]int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	sizes := make(map[string]int64)
	d.walkLocked(d.root, "", func(path string, n *inode) { sizes[path] = n.content.size })
	return sizes
}

// Walk calls visit with the data of each file, without the preallocated space at its end. visit must
// not keep or change data, or use the disk.
func (d *Disk) Walk(visit func(path string, data []byte)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.walkLocked(d.root, "", func(path string, n *inode) { visit(path, n.content.data) })
}

// Contents returns a copy of each file, by path.
func (d *Disk) Contents() map[string][]byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	contents := make(map[string][]byte)
	d.walkLocked(d.root, "", func(path string, n *inode) {
		contents[path] = make([]byte, n.content.size)
		n.content.read(contents[path], 0)
	})
	return contents
}

// Overwrite durably replaces the content of an existing file, also for the processes that have it open.
func (d *Disk) Overwrite(path string, data []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.findLocked(path)
	d.resizeLocked(n, int64(len(data)))
	n.content.write(data, 0)
	d.storeLocked(n)
}

// RemoveFiles removes the files that match, without an fsync.
func (d *Disk) RemoveFiles(match func(path string) bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.walkLocked(d.root, "", func(p string, _ *inode) {
		if match(p) {
			dir, name := path.Split(p)
			d.changeLocked(d.findLocked(dir), map[string]*inode{name: nil})
		}
	})
}

// Corrupt zeroes one block, or changes one byte, of a random file that matches. It returns the file's
// path, or "" if there is no such file.
func (d *Disk) Corrupt(match func(path string) bool) (path string, offset int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var victim *inode
	total := 0
	d.walkLocked(d.root, "", func(p string, n *inode) {
		if size := len(n.content.data); match(p) && size > 0 {
			total += size
			if d.rng.IntN(total) < size {
				path, victim = p, n
			}
		}
	})
	if victim == nil {
		return "", 0
	}

	offset = d.rng.IntN(len(victim.content.data))
	damage := []byte{^victim.content.data[offset]}
	if d.rng.IntN(2) == 0 {
		offset -= offset % int(d.blockSize)
		damage = make([]byte, d.blockSize)
	}
	for _, c := range []*content{&victim.content, &victim.synced} {
		copy(c.data[min(offset, len(c.data)):], damage)
	}
	return path, offset
}
