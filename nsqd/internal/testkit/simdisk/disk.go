// Package simdisk is the simulated disk of nsqd's tests. It implements datadir.FS in memory, with
// latency, limited space, I/O errors, corruption and power loss.
package simdisk

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Root is the path of the root directory of every Mount.
const Root = "/simulated"

// A Condition is the state of a disk's hardware.
type Condition int

// The conditions of a disk.
const (
	Working      Condition = iota
	Slow                   // it is overloaded
	Hanging                // every operation blocks
	ReadOnly               // writes and fsyncs fail
	Unreadable             // every operation fails
	LosingWrites           // writes reach only the page cache, and the fsync of a changed file fails
)

func (c Condition) String() string {
	return [...]string{"working", "slow", "hanging", "read-only", "unreadable", "losing writes"}[c]
}

// A Config describes a Disk. Size, BlockSize and Rand are required.
type Config struct {
	Size      int64   // in bytes
	BlockSize int64   // the unit of allocation and of torn writes, in bytes
	Latency   Latency // in the condition Working
	Journal   Journal
	// ReportsLostBlocks makes the read of a lost block fail, as on Linux 7.3. Otherwise it returns zeros.
	ReportsLostBlocks bool
	// Rand is the only source of randomness. With one goroutine and no latency, a run repeats exactly.
	Rand *rand.Rand
}

// A Disk is a file system. A change is durable only after an fsync of its file or directory. Processes
// reach it through a Mount. It is safe for concurrent use.
type Disk struct {
	// Read-only.
	blockSize   int64
	latency     Latency
	journal     Journal
	reportsLost bool

	mu        sync.Mutex
	rng       *rand.Rand
	size      int64
	inodes    int // the number of inodes ever created
	root      *inode
	used      int64 // by the files, in whole blocks
	foreign   int64 // by another program
	condition Condition
	changed   chan struct{} // closed when condition changes

	atomicOverwrites bool // see MakeOverwritesAtomic
}

// An inode is a file, or a directory if entries is not nil.
type inode struct {
	number     int // in the order of creation
	references int // directory entries and open files
	modified   time.Time

	content, synced content
	dirtyFrom       int64   // the lowest offset that has changed since the last successful fsync
	blocks          []block // those of content.data
	writeFailed     bool    // a writeback has failed, and no fsync has reported that yet

	entries, syncedEntries map[string]*inode
	changes                []map[string]*inode // since the last fsync; each is atomic, and nil removes a name
}

// content is the bytes of a file. They are zero from len(data) up to size.
type content struct {
	data []byte
	size int64
}

func (c *content) clone() content { return content{slices.Clone(c.data), c.size} }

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

// New returns an empty, working disk.
func New(c Config) *Disk {
	return &Disk{
		size: c.Size, blockSize: c.BlockSize, latency: c.Latency, journal: c.Journal, rng: c.Rand,
		reportsLost: c.ReportsLostBlocks, root: newDirectory(), changed: make(chan struct{}),
	}
}

// names returns a directory's entries, the oldest file first. An order by name would depend on the
// random names of temporary files.
func (n *inode) names() []string {
	return slices.SortedFunc(maps.Keys(n.entries), func(a, b string) int {
		return cmp.Or(n.entries[a].number-n.entries[b].number, cmp.Compare(a, b))
	})
}

func newDirectory() *inode {
	return &inode{entries: make(map[string]*inode), syncedEntries: make(map[string]*inode)}
}

func (d *Disk) inBlocks(size int64) int64 {
	return (size + d.blockSize - 1) / d.blockSize * d.blockSize
}

func (d *Disk) freeLocked() int64 { return max(0, d.size-d.used-d.foreign) }

// An access is the kind of an operation.
type access int

const (
	reading access = iota
	writing
	syncing
)

// A Latency is the longest duration of an operation, by access.
type Latency [3]time.Duration

// The latencies of typical devices.
var (
	SolidState = Latency{0, 300 * time.Microsecond, 8 * time.Millisecond}
	Rotating   = Latency{10 * time.Millisecond, 10 * time.Millisecond, 30 * time.Millisecond}
	overloaded = Latency{20 * time.Millisecond, 100 * time.Millisecond, 600 * time.Millisecond}
)

// await waits for as long as an operation takes, and returns its error. ctx ends with the process.
func (d *Disk) await(ctx context.Context, a access) error {
	d.mu.Lock()
	longest := d.latency[a]
	if d.condition == Slow {
		longest = overloaded[a]
	}
	var delay time.Duration
	if longest > 0 {
		delay = time.Duration(d.rng.Int64N(int64(longest) + 1))
	}
	d.mu.Unlock()
	time.Sleep(delay)

	for ctx.Err() == nil {
		d.mu.Lock()
		condition, changed := d.condition, d.changed
		d.mu.Unlock()
		switch {
		case condition == Unreadable, condition == ReadOnly && a != reading:
			return syscall.EIO
		case condition != Hanging:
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
func (d *Disk) resizeLocked(n *inode, size int64) {
	d.used += d.inBlocks(size) - d.inBlocks(n.content.size)
	n.dirtyFrom = min(n.dirtyFrom, n.content.size, size)
	n.modified = time.Now()
	if size < int64(len(n.content.data)) {
		n.blocks = n.blocks[:d.inBlocks(size)/d.blockSize]
		d.dirtyLocked(n, size, size) // the rest of a partial block is zeroed
	}
	n.content.truncate(size)
}

// changeLocked applies one atomic change to a directory.
func (d *Disk) changeLocked(dir *inode, change map[string]*inode) {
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

func (d *Disk) releaseLocked(n *inode) {
	n.references--
	if n.references == 0 {
		d.used -= d.inBlocks(n.content.size)
	}
}

func (n *inode) syncEntries() { n.syncedEntries, n.changes = maps.Clone(n.entries), nil }

// SetCondition changes the condition, also for the operations that are blocked.
func (d *Disk) SetCondition(c Condition) {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.changed)
	d.condition = c
	d.changed = make(chan struct{})
}

// Size returns the size of the file system in bytes.
func (d *Disk) Size() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.size
}

// Resize changes the size of the file system. It removes no data.
func (d *Disk) Resize(size int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.size = size
}

// State returns the condition and the free bytes.
func (d *Disk) State() (c Condition, free int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.condition, d.freeLocked()
}

// Fill lets another program take all space but the given bytes.
func (d *Disk) Fill(leave int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.foreign += max(0, d.freeLocked()-d.inBlocks(leave))
}

// KeepFull lets another program take all space, including the space that is freed later.
func (d *Disk) KeepFull() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.foreign = d.size
}

// Unfill frees the space that Fill or KeepFull has taken.
func (d *Disk) Unfill() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.foreign = 0
}
