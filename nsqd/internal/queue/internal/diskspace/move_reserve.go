package diskspace

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/datadir"
)

const (
	// moveReserveFileName names the file that occupies the space of a MoveReserve. Its content has no meaning.
	moveReserveFileName = "nsqd.moves.reserve"

	// moveReserveName is the key of a MoveReserve in the server's health. No queue has this name.
	moveReserveName = "move reserve"

	// recordOverhead exceeds the bytes that a message needs beyond its frame: a checksum and a deadline record.
	recordOverhead = 64
)

var ErrMoveReserved = fmt.Errorf("%w: the remaining space is reserved for moving dead letters", syscall.ENOSPC)

// A MoveReserve keeps disk space for dead letters and redrives in a preallocated file, while a policy has a
// dead-letter topic. A pending dead letter retains all later records of its channel, so on a full disk only its
// move can free space. A nil MoveReserve keeps no space. It is safe for concurrent use.
type MoveReserve struct {
	// Read-only.
	config  Config
	health  *Health
	reserve *Reserve     // may be nil
	owed    func() int64 // see SetOwed; may be nil

	file    reserveFile  // its headroom is the full size, and spending counts the moves that use freed space
	lacking atomic.Bool  // the file is incomplete, because moves use its space or the disk is full
	debt    atomic.Int64 // the most bytes that the message log has lacked at the start of a move, while lacking
}

// newMoveReserve returns nil if the options turn the reserve off.
func newMoveReserve(c Config, h *Health, r *Reserve) *MoveReserve {
	if c.Options.DiskReserve == 0 {
		return nil
	}
	path := filepath.Join(c.Options.DataPath, moveReserveFileName)
	return &MoveReserve{config: c, health: h, reserve: r, file: reserveFile{fs: c.FS, path: path}}
}

// open adopts the file that a crash or a shutdown on a full disk has left in dir, and adjusts it. A nil
// MoveReserve removes it. The policies must be loaded.
func (m *MoveReserve) open(fsys datadir.FS, dir string) error {
	path := filepath.Join(dir, moveReserveFileName)
	if info, err := fsys.Stat(path); err == nil && (m == nil || fsutil.IsSparse(info)) {
		if err := fsys.Remove(path); err != nil {
			return err
		}
	}
	if m == nil {
		return nil
	}
	size := m.config.Options.DiskReserve
	if total, err := fsys.TotalSpace(dir); err == nil {
		size = min(size, total/8)
	}
	m.file.headroom.Store(RoundUp(size))
	m.file.stat()
	return m.adjust()
}

// SetOwed sets the function that returns the free bytes that the message log needs. It must precede Monitor.Open.
func (m *MoveReserve) SetOwed(owed func() int64) {
	if m != nil {
		m.owed = owed
	}
}

// Credit is msglog.Config.Credit. A move pays for its own messages, but not for the space that another program has taken
// from the message log. That can exceed the whole file. Publishes are refused meanwhile.
func (m *MoveReserve) Credit() int64 {
	if m == nil || m.file.spending.Load() == 0 {
		return 0
	}
	return m.debt.Load()
}

// spare returns the free bytes that the messages in memory do not need. Unknown free space counts as unlimited.
func (m *MoveReserve) spare() int64 {
	if r := m.reserve; r != nil {
		r.remeasure()
		onDisk, _ := r.spare()
		return onDisk
	}
	const unlimited = math.MaxInt64 / 2
	free, err := m.config.FS.FreeSpace(filepath.Clean(m.config.Options.DataPath))
	if err != nil {
		return unlimited
	}
	if m.owed != nil {
		free -= m.owed()
	}
	return min(free, unlimited)
}

// adjust completes the file as far as the free space allows, or removes it if no policy has a dead-letter
// topic. A lack of space is not an error.
func (m *MoveReserve) adjust() error {
	if m == nil {
		return nil
	}
	if m.lacking.Load() {
		m.config.ReclaimSpace()
	}
	return m.resize()
}

// resize is adjust without the search for consumed segments.
func (m *MoveReserve) resize() (err error) {
	f := &m.file
	f.resizing.Lock()
	defer f.resizing.Unlock()
	lacking := false
	switch {
	case f.spending.Load() > 0:
		return nil
	case m.config.HasDeadLetterTopics():
		lacking, err = m.grow()
	case f.size.Load() > 0:
		err = m.remove()
	}
	if m.lacking.Swap(lacking) && !lacking {
		m.debt.Store(0)
		m.health.Succeeded(moveReserveName)
	}
	return err
}

// grow extends the file, and reports whether it still lacks space. m.file.resizing is held.
func (m *MoveReserve) grow() (lacking bool, err error) {
	f := &m.file
	size := f.stat()
	missing := f.headroom.Load() - size
	if missing < BlockSize {
		return false, nil
	}
	n := min(missing, m.spare()-rewriteMargin) / BlockSize * BlockSize
	if n <= 0 || !m.reserve.Claim(n) {
		return true, nil
	}
	defer m.reserve.Release(n)
	err = f.allocate(size, n)
	m.reserve.Wrote(n)
	f.stat()
	if datadir.IsFull(err) {
		return true, nil
	}
	return err == nil && missing-n >= BlockSize, err
}

// remove deletes the file. m.file.resizing is held.
func (m *MoveReserve) remove() error {
	if err := m.config.FS.Remove(m.file.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	m.file.size.Store(0)
	return nil
}

// LimitsPublishes reports whether a publish must call AdmitPublish, because the file is incomplete for lack of
// space. With a Reserve, publishMargin already keeps publishes from the space of a move.
func (m *MoveReserve) LimitsPublishes() bool { return m != nil && m.reserve == nil && m.lacking.Load() }

// AdmitPublish completes the file, and returns an error if that fails for lack of space. Otherwise publishes
// would take the space that the moves have borrowed.
func (m *MoveReserve) AdmitPublish() error {
	m.resize() // the disk monitor reports an error
	if !m.lacking.Load() {
		return nil
	}
	m.health.Failed(moveReserveName, ErrMoveReserved)
	return ErrMoveReserved
}

// MakeRoom frees the part of the file that a move to the given number of queues needs beyond the free space.
// It returns how many of the messages the move should write, which is at least one. size returns the bytes of
// the first n messages in each queue, and in a file that the queues share. The file does not grow until end is called.
func (m *MoveReserve) MakeRoom(messages, queues int, size func(n int) (each, shared int64)) (n int, end func()) {
	needed := func(n int) int64 {
		each, shared := size(n)
		return int64(queues)*(each+int64(n)*recordOverhead+QueueOverhead) + shared + rewriteMargin
	}
	n = messages
	if m == nil || m.file.size.Load() == 0 || m.spare() >= needed(n) {
		return n, func() {}
	}
	f := &m.file
	end = m.beginSpending()
	m.config.ReclaimSpace()
	spare := m.spare() + m.Credit()
	for n > 1 && needed(n) > spare+f.size.Load() {
		n /= 2
	}
	for spare < needed(n) && f.shrinkBy(RoundUp(needed(n)-spare), keepNothing) {
		spare = m.spare() + m.Credit()
	}
	return n, end
}

// keepNothing lets reserveFile.shrinkBy free the whole file.
func keepNothing() int64 { return 0 }

// beginSpending keeps the file from growing, and publishes from taking its space, until end is called.
func (m *MoveReserve) beginSpending() (end func()) {
	f := &m.file
	f.resizing.Lock()
	defer f.resizing.Unlock()
	f.spending.Add(1)
	m.lacking.Store(true)
	if m.owed != nil {
		m.debt.Store(max(m.debt.Load(), -m.spare()))
	}
	return func() { f.spending.Add(-1) }
}

// Spend calls write, and while that fails for lack of space, frees more of the file and calls it again.
// The estimate of MakeRoom can be too low: XFS needs about 200 KiB to create a file, and the free space may
// not reflect a quota.
func (m *MoveReserve) Spend(write func() error) error {
	err := write()
	if m == nil || !datadir.IsFull(err) || m.file.size.Load() == 0 {
		return err
	}
	defer m.beginSpending()()
	for n := int64(rewriteMargin); datadir.IsFull(err) && m.file.shrinkBy(n, keepNothing); n *= 2 {
		err = write()
	}
	return err
}

// close removes the file, unless the disk is so full that the next start might not get the space.
func (m *MoveReserve) close() error {
	if m == nil || m.file.size.Load() == 0 {
		return nil
	}
	m.file.resizing.Lock()
	defer m.file.resizing.Unlock()
	if m.spare() < m.file.headroom.Load()+publishMargin {
		return nil
	}
	return m.remove()
}
