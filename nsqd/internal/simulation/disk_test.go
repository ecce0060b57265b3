//go:build invariants

package simulation

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const blockSize = 4096

// A condition is the state of a disk's hardware.
type condition int

const (
	working    condition = iota
	slow                 // it is overloaded
	hanging              // every operation blocks
	readOnly             // writes and fsyncs fail
	unreadable           // every operation fails
)

func (c condition) String() string {
	return [...]string{"working", "slow", "hanging", "read-only", "unreadable"}[c]
}

// A disk is a file system of a fixed size. A change is durable only after an fsync of its file or
// directory. Processes reach it through a mount.
type disk struct {
	size    int64
	latency latency // while it is working

	mu        sync.Mutex
	rng       *rand.Rand
	root      *inode
	used      int64 // by the files, in whole blocks
	foreign   int64 // by another program
	condition condition
	changed   chan struct{} // closed when condition changes
}

// An inode is a file, or a directory if entries is not nil.
type inode struct {
	references int // directory entries and open files
	modified   time.Time

	content, synced content
	dirtyFrom       int64 // the lowest offset that has changed since the last fsync

	entries, syncedEntries map[string]*inode
	changes                []map[string]*inode // since the last fsync; each is atomic, and nil removes a name
}

// content is the bytes of a file. They are zero from len(data) up to size.
type content struct {
	data []byte
	size int64
}

func (c *content) truncate(size int64) {
	c.data, c.size = c.data[:min(size, int64(len(c.data)))], size
}

func (c *content) write(b []byte, offset int64) {
	end := offset + int64(len(b))
	if n := end - int64(len(c.data)); n > 0 {
		c.data = append(c.data, make([]byte, n)...)
	}
	copy(c.data[offset:], b)
	c.size = max(c.size, end)
}

func (c *content) read(b []byte, offset int64) int {
	b = b[:max(0, min(int64(len(b)), c.size-offset))]
	clear(b[copy(b, c.data[min(offset, int64(len(c.data))):]):])
	return len(b)
}

func newDisk(size int64, latency latency, rng *rand.Rand) *disk {
	return &disk{size: size, latency: latency, rng: rng, root: newDirectory(), changed: make(chan struct{})}
}

func newDirectory() *inode {
	return &inode{entries: make(map[string]*inode), syncedEntries: make(map[string]*inode)}
}

func inBlocks(size int64) int64 { return (size + blockSize - 1) / blockSize * blockSize }

func (d *disk) freeLocked() int64 { return max(0, d.size-d.used-d.foreign) }

// An access is the kind of an operation.
type access int

const (
	reading access = iota
	writing
	syncing
)

// A latency is the longest duration of an operation, by access.
type latency [3]time.Duration

var (
	solidState = latency{0, 300 * time.Microsecond, 8 * time.Millisecond}
	rotating   = latency{10 * time.Millisecond, 10 * time.Millisecond, 30 * time.Millisecond}
	overloaded = latency{20 * time.Millisecond, 100 * time.Millisecond, 600 * time.Millisecond}
)

// await waits for as long as an operation takes, and returns its error. ctx ends with the process.
func (d *disk) await(ctx context.Context, a access) error {
	d.mu.Lock()
	longest := d.latency[a]
	if d.condition == slow {
		longest = overloaded[a]
	}
	delay := upTo(d.rng, longest)
	d.mu.Unlock()
	time.Sleep(delay)
	for ctx.Err() == nil {
		d.mu.Lock()
		condition, changed := d.condition, d.changed
		d.mu.Unlock()
		switch {
		case condition == unreadable, condition == readOnly && a != reading:
			return syscall.EIO
		case condition != hanging:
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return syscall.EIO
}

// resizeLocked accounts for a new size of n. The caller has checked the free space.
func (d *disk) resizeLocked(n *inode, size int64) {
	d.used += inBlocks(size) - inBlocks(n.content.size)
	n.dirtyFrom, n.modified = min(n.dirtyFrom, n.content.size, size), time.Now()
	n.content.truncate(size)
}

// changeLocked applies one atomic change to a directory.
func (d *disk) changeLocked(dir *inode, change map[string]*inode) {
	for _, n := range change {
		if n != nil {
			n.references++
		}
	}
	for name := range change {
		if old := dir.entries[name]; old != nil {
			d.releaseLocked(old)
		}
	}
	applyChange(dir.entries, change)
	dir.changes = append(dir.changes, change)
}

func applyChange(entries, change map[string]*inode) {
	for name, n := range change {
		entries[name] = n
		if n == nil {
			delete(entries, name)
		}
	}
}

func (d *disk) releaseLocked(n *inode) {
	n.references--
	if n.references == 0 {
		d.used -= inBlocks(n.content.size)
	}
}

func (n *inode) sync() {
	if n.entries != nil {
		n.syncedEntries, n.changes = maps.Clone(n.entries), nil
		return
	}
	from := min(n.dirtyFrom, int64(len(n.content.data)))
	n.synced.truncate(from)
	n.synced.write(n.content.data[from:], from)
	n.synced.truncate(n.content.size)
	n.dirtyFrom = n.content.size
}

func (d *disk) setCondition(c condition) {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.changed)
	d.condition, d.changed = c, make(chan struct{})
}

func (d *disk) state() (c condition, free int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.condition, d.freeLocked()
}

// fill lets another program take all space but the given bytes. unfill frees that space.
func (d *disk) fill(leave int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.foreign += max(0, d.freeLocked()-inBlocks(leave))
}

func (d *disk) unfill() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.foreign = 0
}

// losePower keeps a random part of the changes that were not synced. No file may be open.
func (d *disk) losePower() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.used = 0
	d.revertLocked(d.root, make(map[*inode]bool))
}

func (d *disk) revertLocked(n *inode, seen map[*inode]bool) {
	if seen[n] {
		n.references++
		return
	}
	seen[n], n.references = true, 1
	if n.entries != nil {
		n.entries = n.syncedEntries
		for _, change := range n.changes[:d.rng.IntN(len(n.changes)+1)] {
			applyChange(n.entries, change)
		}
		for _, name := range slices.Sorted(maps.Keys(n.entries)) {
			d.revertLocked(n.entries[name], seen)
		}
	} else if d.rng.IntN(2) == 0 {
		n.content = content{slices.Clone(n.synced.data), n.synced.size}
	} else { // the size was stored, but not every block
		for offset := n.dirtyFrom / blockSize * blockSize; offset < int64(len(n.content.data)); offset += blockSize {
			if block := n.content.data[offset:min(offset+blockSize, int64(len(n.content.data)))]; d.rng.IntN(3) == 0 {
				clear(block[n.synced.read(block, offset):])
			}
		}
	}
	n.dirtyFrom = 0
	n.sync()
	d.used += inBlocks(n.content.size)
}

// walkLocked calls visit for each file, in the order of their paths.
func (d *disk) walkLocked(dir *inode, prefix string, visit func(path string, n *inode)) {
	for _, name := range slices.Sorted(maps.Keys(dir.entries)) {
		if n := dir.entries[name]; n.entries != nil {
			d.walkLocked(n, prefix+name+"/", visit)
		} else {
			visit(prefix+name, n)
		}
	}
}

// files returns the size of each file, by path.
func (d *disk) files() map[string]int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	sizes := make(map[string]int64)
	d.walkLocked(d.root, "", func(path string, n *inode) { sizes[path] = n.content.size })
	return sizes
}

// removeDamaged removes the files in which nsqd has preserved damage.
func (d *disk) removeDamaged() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name := range d.root.entries {
		if strings.HasSuffix(name, ".bad") {
			d.changeLocked(d.root, map[string]*inode{name: nil})
		}
	}
}

// corrupt zeroes one block, or changes one byte, of a random file with messages or checksums. It returns
// the file's path, or "" if there is no such file.
func (d *disk) corrupt() (path string, offset int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var victim *inode
	total := 0
	d.walkLocked(d.root, "", func(p string, n *inode) {
		segment := strings.Contains(p, ".diskqueue.0") || strings.HasSuffix(p, ".log")
		if size := len(n.content.data); segment && size > 0 {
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
		offset = offset / blockSize * blockSize
		damage = make([]byte, blockSize)
	}
	for _, c := range []*content{&victim.content, &victim.synced} {
		copy(c.data[min(offset, len(c.data)):], damage)
	}
	return path, offset
}
