package diskspace

import (
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/iolock"
	"nsqraft/nsqd/internal/options"
)

const (
	// reserveFileName names the file that occupies the reserved space. Its content has no meaning, unless it
	// starts like a rescue file.
	reserveFileName = "nsqd.reserve"

	// growthTimeout bounds a publisher's wait for the file to grow, because the disk may hang.
	growthTimeout = time.Second
)

// A reserveFile keeps other programs from using the space of a reserve. It is not held open.
type reserveFile struct {
	// Read-only.
	fs   datadir.FS
	path string
	wake chan struct{} // asks the disk monitor to call reserve.adjust; has capacity 1

	size     atomic.Int64 // allocated bytes
	headroom atomic.Int64 // bytes to allocate beyond those that are needed; set by reserve.open
	outlook  atomic.Int32 // a growth
	spending atomic.Int32 // flushes in progress; see Reserve.Spend
	blocking atomic.Bool  // see Reserve.Yield

	filled  atomic.Bool // the file system cannot allocate space without writing it
	rescued atomic.Bool // it has rescued messages that are not loaded, so it must not shrink

	resizing iolock.Mutex // held while the size changes

	mu       sync.Mutex
	wanted   int64         // bytes that waiting publishers need
	adjusted chan struct{} // closed by the next adjustment; nil if no publisher waits
}

// A growth is the result of the last adjustment, which predicts that of the next one.
type growth int32

const (
	stuck   growth = iota // it failed or took too long, so nothing waits for the next one
	growing               // it reached its target
	starved               // it lacked only free space, so the next one succeeds if space has returned
)

func (f *reserveFile) growth() growth     { return growth(f.outlook.Load()) }
func (f *reserveFile) setGrowth(g growth) { f.outlook.Store(int32(g)) }

// open creates the file, or adopts the one that a crash or a shutdown on a full disk has left. A nil
// reserve removes it.
func (r *Reserve) open(fsys datadir.FS, o *options.Options) error {
	path := reservePath(o)
	rescued := hasRescued(fsys, path)
	if info, err := fsys.Stat(path); err == nil && !rescued && (r == nil || fsutil.IsSparse(info)) {
		if err := fsys.Remove(path); err != nil {
			return err
		}
	}
	if r == nil {
		return nil
	}
	headroom := o.DiskReserve
	if total, err := fsys.TotalSpace(o.DataPath); err == nil {
		headroom = min(headroom, total/4)
	}
	r.file.path = path
	r.file.rescued.Store(rescued)
	r.file.headroom.Store(max(headroom, rewriteMargin))
	return r.adjust()
}

// adjust resizes the file to the needed bytes plus the headroom, as far as the free space allows, and
// measures that space. A lack of space is not an error.
func (r *Reserve) adjust() error {
	if r == nil {
		return nil
	}

	f := &r.file
	f.mu.Lock()
	wanted, adjusted := f.wanted, f.adjusted
	f.wanted, f.adjusted = 0, nil
	f.mu.Unlock()
	if adjusted != nil {
		defer close(adjusted)
	}
	return r.resize(wanted)
}

// resize is adjust for the bytes that the waiting batches want, which is 0 if none waits.
func (r *Reserve) resize(wanted int64) error {
	f := &r.file
	f.resizing.Lock()
	defer f.resizing.Unlock()
	defer r.measure()

	// The gap between growing and shrinking keeps steady traffic from resizing the file.
	need := max(wanted, r.needed())
	headroom := f.headroom.Load()
	size := f.stat()
	target := RoundUp(need + headroom)
	blocking := f.blocking.Swap(false)
	sufficientSize := target - headroom/8

	// A flush needs the space that it frees. But a batch that was admitted before the flush must still be covered.
	if f.rescued.Load() || (f.spending.Load() > 0 && wanted == 0) {
		return nil
	}

	var err error
	refused := false

	// Only another program takes the last rewriteMargin bytes, and it would take the surplus too. If the file itself has
	// filled the disk, it must shrink, or no message could ever go to a queue file.
	hasSurplus := size > target+headroom && r.freeBytes() >= rewriteMargin
	mustYield := blocking && size > target
	switch {
	case size < sufficientSize:
		refused, err = r.grow(target, RoundUp(r.reserved.Load()))
	case hasSurplus, mustYield:
		f.size.Store(target) // first, so that a publisher sees the new size, or this function sees its claim
		if publisherNeedsOldSize := r.claims()+r.needed() > target; publisherNeedsOldSize {
			f.size.Store(size)
		} else {
			err = r.file.fs.Truncate(f.path, target)
		}
	}

	switch {
	case f.size.Load() >= sufficientSize:
		f.setGrowth(growing)
	case !refused && err == nil:
		f.setGrowth(starved)
	default:
		f.setGrowth(stuck)
	}
	return err
}

// usable returns the size less a part that other programs may take while a flush frees the file.
func (f *reserveFile) usable() int64 {
	size := f.size.Load()
	return size - min(size, f.headroom.Load())/8
}

// RoundUp returns the bytes of the blocks that a file of n bytes occupies.
func RoundUp(n int64) int64 { return (n + BlockSize - 1) / BlockSize * BlockSize }

// stat updates and returns the size, because an operator may have deleted the file. f.resizing is held.
func (f *reserveFile) stat() (size int64) {
	if info, err := f.fs.Stat(f.path); err == nil {
		size = info.Size()
	}
	f.size.Store(size)
	return size
}

// grow extends the file to at most target bytes, and leaves publishMargin free. To reach the size accepted,
// which the messages in memory already need, it leaves only rewriteMargin free. refused means that the file system
// has denied space that it still shows as free, as it does at a quota. r.file.resizing is held.
func (r *Reserve) grow(target, accepted int64) (refused bool, err error) {
	f := &r.file
	size := f.size.Load()
	free := r.freeBytes()
	available := max(free-publishMargin, min(accepted-size, free-rewriteMargin))
	n := min(target-size, available) / BlockSize * BlockSize
	if n <= 0 {
		return false, nil
	}
	err = f.allocate(size, n)
	r.measure() // first, so that the space never counts both as free and as allocated
	f.stat()
	if datadir.IsFull(err) {
		return r.freeBytes() >= n+publishMargin, nil
	}
	return false, err
}

// allocate occupies n bytes at the offset, which is the end of the file. f.resizing is held.
func (f *reserveFile) allocate(offset, n int64) (err error) {
	file, err := f.fs.OpenFile(f.path, os.O_WRONLY|os.O_CREATE)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if !f.filled.Load() {
		if err = file.Allocate(offset, n); !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
		f.filled.Store(true)
	}
	// A compressing file system would store zeros in no space.
	_, err = io.CopyN(io.NewOffsetWriter(file, offset), rand.NewChaCha8([32]byte{}), n)
	if err = errors.Join(err, file.Sync()); err != nil {
		err = errors.Join(err, file.Truncate(offset))
	}
	return err
}

// requestGrowth asks for an adjustment without waiting for it.
func (f *reserveFile) requestGrowth() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// Yield makes the next adjustment free the surplus of the file, also on a full disk. It follows the
// refusal of a move or an import, which cannot use that space and may wait for nothing else.
func (r *Reserve) Yield() {
	if r != nil {
		r.file.blocking.Store(true)
	}
}

// awaitGrowth waits for an adjustment that tries to allocate at least the wanted bytes.
func (r *Reserve) awaitGrowth(wanted int64) {
	f := &r.file
	f.mu.Lock()
	f.wanted = max(f.wanted, wanted)
	if f.adjusted == nil {
		f.adjusted = make(chan struct{})
	}
	adjusted := f.adjusted
	f.mu.Unlock()
	f.requestGrowth()
	select {
	case <-adjusted:
	case <-r.stopping.Done():
		// The monitor has stopped, but the publishes that nsqd has already received are still acknowledged.
		r.resize(wanted) // after an error, the free space counts
	case <-time.After(growthTimeout):
		f.setGrowth(stuck)
	}
}

// BeginSpending lets Spend use the file's space until end is called.
func (r *Reserve) BeginSpending() (end func()) {
	if r == nil {
		return func() {}
	}
	r.file.spending.Add(1)
	return func() { r.file.spending.Add(-1) }
}

// Spend calls write, which needs about size bytes and changes nothing if it fails. If the disk is full
// during a flush, Spend frees that much of the file and tries again at once. Another program can
// take that space, so Spend leaves enough of the file for the messages that are in memory or admitted; see rescue.go.
func (r *Reserve) Spend(size int64, write func() error) error {
	err := write()
	if r == nil {
		return err
	}
	for more := true; more && datadir.IsFull(err) && r.file.spending.Load() > 0; {
		more = r.file.shrinkBy(RoundUp(size)+BlockSize, r.committed)
		err = write()
	}
	if datadir.IsFull(err) {
		r.measure()
	}
	return err
}

// SpendSpare is Spend for an optional write. Until the shutdown, one of more than a block must leave the reserve
// intact.
func (r *Reserve) SpendSpare(size int64, write func() error) error {
	if r != nil && size > BlockSize && r.file.spending.Load() == 0 {
		if !r.Claim(size) {
			return ErrReserved
		}
		defer r.Release(size)
	}
	return r.Spend(size, write)
}

// shrinkBy frees up to n of the bytes beyond the result of keep, and reports whether there were any.
func (f *reserveFile) shrinkBy(n int64, keep func() int64) bool {
	f.resizing.Lock()
	defer f.resizing.Unlock()
	size := f.stat()
	if size <= RoundUp(keep()) || f.rescued.Load() {
		return false
	}

	// A concurrent admission either sees the smaller size, or counts in the second call of keep.
	f.size.Store(max(0, size-n))
	target := min(size, max(size-n, RoundUp(keep())))
	f.size.Store(target)
	return target < size && f.fs.Truncate(f.path, target) == nil
}

// close removes the file after the last write. On a full disk it keeps the file, so that the next start
// can accept messages.
func (r *Reserve) close() error {
	if r == nil || r.file.path == "" || r.file.rescued.Load() {
		return nil
	}
	f := &r.file
	f.resizing.Lock()
	defer f.resizing.Unlock()
	if headroom := f.headroom.Load(); r.freeBytes() < headroom+publishMargin {
		f.stat()
		_, err := r.grow(headroom, 0)
		return err
	}
	return datadir.RemoveIfExists(r.file.fs, f.path)
}
