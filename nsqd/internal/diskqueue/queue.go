package diskqueue

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/iolock"
	"nsqraft/nsqd/internal/msglog"
)

// ErrClosed is returned by operations on a queue after Close or Delete.
var ErrClosed = errors.New("diskqueue: closed")

// Options configure a queue. The zero value selects the defaults.
type Options struct {
	// MaxBytesPerFile (--max-bytes-per-file, default 104857600) is the maximum size of a segment. A
	// larger message gets a segment of its own.
	MaxBytesPerFile int64

	// MinMessage (default 0) and MaxMessage (default 1 MiB plus 26) bound the length of a message,
	// in bytes. In a file, a length outside this range indicates corruption.
	MinMessage, MaxMessage int

	// SyncEvery (--sync-every, default 2500) is the number of messages after which a background
	// fsync starts. With twice that number unsynced, Put waits for the fsync. A full segment of at
	// least 16 MiB starts one too. If SyncEvery is
	// negative, only Sync, SyncTimeout and Close cause an fsync.
	SyncEvery int64

	// SyncTimeout (--sync-timeout, default 2s) is the maximum time between a change and the sync of
	// its messages and positions.
	SyncTimeout time.Duration

	// Budget, if not nil, limits the disk space of released messages. The queues of
	// a Budget also share 8 MiB of memory, from which Next serves the readers that keep up.
	Budget *Budget

	// MayLetGo, if not nil, is called before a read position is saved that may be past released messages. It returns
	// nil once their new holder has made them durable. After an error, the queue keeps its saved position and its
	// files, and asks again within SyncTimeout. The next Open would return those messages again. It must not call
	// the queue.
	MayLetGo func() error

	// RetryWrite, if not nil, performs writes of about size bytes by calling write. It may free disk space
	// and repeat a failed call. It must not call the queue.
	RetryWrite func(size int64, write func() error) error

	// Plausible reports whether a message can start with the given MinMessage bytes. The queue uses
	// it to find the next message after corrupt data. If it is nil, corruption loses the rest of
	// the segment.
	Plausible func(head []byte) bool

	// Checksums makes Put record each message in a checksum file. The messages must start with nsqd's
	// header, and MinMessage must be at least its 26 bytes. With such a MinMessage, existing checksum files
	// are verified and removed even without this option.
	Checksums bool

	// Unchecked states that the newest segments may have been written without checksums. Open then does not
	// assume that a power failure has lost their checksum files. See RecordUnchecked.
	Unchecked bool

	// SkipTorn makes reads treat an unverified message as corrupt if it has a zeroed sector. An intact body can
	// have one too, so Sync then also covers the checksums.
	SkipTorn bool

	// Restored states that a log has removed all incomplete writes and synced the files. Any gap that Open
	// finds is then corruption.
	Restored bool

	// MaybeTorn, if not nil, is called before an unverified message with a zeroed sector is returned. It must be
	// safe for concurrent use, and must not call the queue.
	MaybeTorn func(message []byte)

	// Listed has the numbers of the queue's segments, if the caller has listed the directory. Open then removes
	// all consumed segments, and otherwise only the segments directly before the read position.
	Listed []int64

	// FS is the file system of the directory. The default is that of the operating system. A *msglog.Log makes the
	// queue Logged, which requires Checksums and a negative SyncEvery; see logged.go.
	FS datadir.FS

	// Log, if not nil, logs the errors that are passed to Failed.
	Log hclog.Logger

	// Failed, if not nil, is called for corruption (*Damage) and for failures of background work,
	// which no caller receives. It must not call the queue.
	Failed func(error)

	// Skipped, if not nil, receives the number of messages that corruption or a missing file has cost, once. It
	// can follow the report of the damage, until Next has passed that segment. Preserved, if not nil, is called
	// after a .bad file was created or changed. Neither may block or call the queue.
	Skipped   func(messages int64)
	Preserved func()
}

func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = datadir.OS
	}
	if o.MaxBytesPerFile <= 0 {
		o.MaxBytesPerFile = 100 << 20
	}
	if o.MaxMessage <= 0 {
		o.MaxMessage = 1<<20 + 26
	}
	o.MaxMessage = min(o.MaxMessage, 1<<31-1)
	o.MinMessage = max(o.MinMessage, 0)

	if o.SyncEvery == 0 {
		o.SyncEvery = 2500
	}
	if o.SyncTimeout <= 0 {
		o.SyncTimeout = 2 * time.Second
	}

	if o.Log == nil {
		o.Log = hclog.NewNullLogger()
	}
	if o.Skipped == nil {
		o.Skipped = func(int64) {}
	}
	if o.Preserved == nil {
		o.Preserved = func() {}
	}
	return o
}

// Damage is an error that describes a part of a file from which no message could be read.
type Damage struct {
	File     string // file name, without the directory
	From, To int64  // byte offsets, if known
	Reason   string

	// Unsynced marks a write that a crash has left incomplete or unverified. That is no corruption, so it creates
	// no .bad file and does not reach Options.Skipped.
	Unsynced bool
}

func (d *Damage) Error() string {
	if d.From >= d.To {
		return fmt.Sprintf("diskqueue: %s is damaged: %s", d.File, d.Reason)
	}
	return fmt.Sprintf("diskqueue: %s is damaged from byte %d to %d: %s", d.File, d.From, d.To, d.Reason)
}

// unknown is the value of segment.left for a segment from an earlier process whose messages were
// not counted.
const unknown = -1

// A segment is one data file.
type segment struct {
	number  int64
	size    int64 // bytes that belong to the queue; decreases only if the file was truncated
	left    int64 // messages that Next has not returned, or unknown
	keep    bool  // to be renamed to .bad instead of removed
	strikes int   // I/O errors of Reread since it last gave up a message
	damaged bool  // see HasDamage
	sought  bool  // a round has tried to restore its missing file
	gaps    gaps

	checksummed atomic.Bool // it has a checksum file, or should have one
	distrusted  spans       // see Distrust

	extents []*extent // of the snapshots that still have to read it

	run *msglog.Run // read-only; nil unless the log has had a part of the segment in this process
}

// A Position is a location in a queue. The zero value precedes all messages. A position at the end of a segment, or in
// a missing segment, denotes the start of the next segment.
type Position struct{ Segment, Offset int64 }

// Before reports whether p precedes other.
func (p Position) Before(other Position) bool {
	return p.Segment < other.Segment || (p.Segment == other.Segment && p.Offset < other.Offset)
}

// A Queue is a FIFO of byte slices on disk, in the file format of
// nsqio/go-diskqueue 1.1.
type Queue struct {
	// Read-only after Open.
	dir    directory
	name   string
	o      Options
	format format
	stream *msglog.Stream // nil unless the queue is Logged

	unchecked bool // Options.Unchecked has applied to a segment; see RecordUnchecked
	unsettled bool // Open has reported damage that the next Open would find again, unless the positions are written

	// writing serializes appends. It is held during write(2) and while a segment is opened. It is
	// not held during an fsync, except in one case described in writePieces.
	writing iolock.Mutex
	begun   bool // a meta file exists, possibly an empty one

	// reading serializes reads. It is held during pread(2).
	reading  iolock.Mutex
	in       file // nil: closed
	inNumber int64
	window   window
	lengths  []int32  // buffer reused by each Next
	strikes  int      // consecutive read errors at struck
	struck   Position // position of the last read error

	// mu guards the following fields. It is acquired after the locks above, and never held during
	// I/O.
	mu       sync.Mutex
	segments []*segment // in order; those before the released position await removal
	next     int64      // number of the next segment to create
	head     Position   // read position of Next
	held     []held     // in order
	holding  int64      // messages in held
	depth    int64
	losses   []loss  // in order; included in depth
	skipped  bool    // corruption was reported that may have made the depth wrong
	missed   *Damage // a loss that advanceLocked has found, to be reported by the next call of Next
	sealed   bool    // the last segment accepts no more messages
	out      file    // the last segment, if open; replaced only under writing
	rolled   []file  // earlier segments, which the next round syncs and closes
	created  bool    // a segment was created since the directory was synced
	moved    bool    // the positions differ from those in the meta file
	full     bool    // the disk is full, so the next round frees all the space that it can

	bare bool                  // the queue has had no file since the meta file last referred to none; only for a Logged queue
	runs map[int64]*msglog.Run // those of an earlier process, by segment; nil after Open

	batch    *batch // the puts since the last round began
	running  *batch // the batch of the round in progress; nil if there is none
	unsynced int64  // number of messages in batch; sealUndone adds one
	failed   error  // error of the last round; cleared by the next Put

	unsafe   *failedSync // see Durable; nil if no fsync has failed
	rewrites rewrites    // the puts that write held messages again
	recent   recent

	trimming bool  // see Trim
	charged  int64 // bytes that count towards Options.Budget
	freeing  bool  // the budget has requested a round, which has not succeeded yet

	hasMeta bool // Open has read a non-empty meta file, or a round has synced one; owned by the round in progress
	keeping bool // Options.MayLetGo has refused; owned by the round in progress

	uncommitted error // the log has failed to commit the last positions; owned by the round in progress

	unremoved []*segment // consumed segments whose removal has failed; owned by the round in progress
	orphans   []*segment // segments of failed puts whose removal has failed; changed only under writing
	removing  bool       // unremoved or orphans was not empty after the last round
	bypassed  []*segment // orphans that a later segment follows

	timer    *time.Timer // nil until first armed
	armed    bool        // the timer is pending or tick is running; counted in background
	again    bool        // tick must run again immediately
	activity int64       // increases with each change, so that tick can recognize an idle queue
	seen     int64       // value of activity at the last check by tick
	settled  time.Time   // when tick last wrote the positions
	closed   bool
	observer Observer // may be nil

	replaceable atomic.Pointer[func(message []byte) bool] // see Distrust; not guarded by mu

	background sync.WaitGroup // tick
	closing    iolock.Once
	closeErr   error
}

// Open opens or creates the queue called name in the directory dir. It creates no file before the
// first Put.
//
// After a crash, all synced messages are present and count in Depth. Messages that were read during
// the last SyncTimeout, or read and not released, may be returned again. Open truncates and reports
// an incomplete message at the end of a segment. It also reports missing and truncated segments.
func Open(dir, name string, o Options) (*Queue, error) {
	if o.Checksums && o.MinMessage < headerSize {
		return nil, fmt.Errorf("open disk queue %s: Options.Checksums requires a MinMessage of at least %d", name, headerSize)
	}
	q := newQueue(dir, name, o)
	if log, ok := o.FS.(*msglog.Log); ok {
		q.stream = log.Stream(name + StreamSuffix)
	}
	if err := q.recover(); err != nil {
		return nil, fmt.Errorf("open disk queue %s: %w", name, err)
	}

	o.Budget.addOpen(1)
	q.trimAfterOpen()
	q.settleAfterOpen()
	return q, nil
}

func newQueue(dir, name string, o Options) *Queue {
	o = o.withDefaults()
	q := &Queue{
		dir:    directory{o.FS, dir},
		name:   name,
		o:      o,
		format: format{min: o.MinMessage, max: o.MaxMessage, plausible: o.Plausible},
		batch:  newBatch(),
	}
	q.window.format = q.format
	return q
}

func (q *Queue) file(number int64) string {
	return fmt.Sprintf("%s.diskqueue.%06d.dat", q.name, number)
}

const metaSuffix = ".diskqueue.meta.dat"

func (q *Queue) meta() string { return q.name + metaSuffix }

// Depth returns the number of messages that were put and not yet returned by Next. After
// corruption, it may be too high until Next has passed the affected segment. It is 0 if and only if
// nothing is left to read.
func (q *Queue) Depth() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.depthLocked()
}

func (q *Queue) depthLocked() int64 {
	q.advanceLocked()
	if q.head == q.tailLocked() {
		return 0
	}
	lost, _ := q.lostLocked()
	return max(q.depth-lost, 1)
}

// Empty drops all messages, including held ones, and removes the segments. Messages that Next
// returned earlier must not be released afterwards.
func (q *Queue) Empty() error {
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		return ErrClosed
	}
	q.mu.Unlock()
	q.o.Log.Info(fmt.Sprintf("DISKQUEUE(%s): emptying", q.name))
	return q.drop(false)
}

// Delete empties and closes the queue, and removes all its files except .bad files.
func (q *Queue) Delete() error {
	q.o.Log.Info(fmt.Sprintf("DISKQUEUE(%s): deleting", q.name))
	q.stop()
	return q.drop(true)
}

// drop removes every segment. If deleting is true, it also removes the meta file. Otherwise it writes the positions
// of an empty queue. It runs as a round and holds both I/O locks, so that nothing uses the files meanwhile.
//
// The meta file stops referring to the segments before any of them is removed. After a crash, Open therefore does not
// report the dropped messages as lost.
func (q *Queue) drop(deleting bool) error {
	q.mu.Lock()
	round := q.beginUnlocking()
	// A failed fsync no longer matters, because its messages are dropped.
	q.unsafe = nil
	q.rewrites.failed = nil
	q.mu.Unlock()
	q.writing.Lock()
	q.reading.Lock()

	q.mu.Lock()
	// hadSegments includes the segments that were removed earlier, because their removal may not be durable yet.
	hadSegments := q.next > 0
	segments, state := q.clearAndUnlock()
	q.window = window{format: q.format}

	// Unless the queue is being deleted, the positions are written first, so that a crash leaves either the whole
	// queue or none of it. On a full disk, that write can fail. It is then repeated below, after the removal has freed
	// space.
	var errs []error
	written := false
	if !deleting {
		written = q.writeMeta(state, datadir.Now) == nil
	} else if q.Logged() { // a crash must not bring back the messages for a later queue with this name
		errs = append(errs, q.stream.Sync(true, datadir.Now))
		q.uncommitted = nil // no later round could remove the files
		defer q.stream.Close()
	}
	if !written && len(segments) > 0 {
		// The write has failed or the queue is being deleted, so the meta file still refers to the segments that are
		// removed below. forgetMeta empties that file, which needs no space.
		q.forgetMeta()
	}
	q.syncBeforeRemoval(segments) // a power failure must not bring back the old positions
	for _, s := range segments {
		if err := q.removeFiles(s); err != nil {
			errs = append(errs, fmt.Errorf("empty disk queue %s: %w", q.name, err))
			q.unremoved = append(q.unremoved, s)
		}
	}

	if deleting {
		// The meta file is removed last. After a crash, Open searches the directory for remaining segments only if
		// that file exists.
		errs = append(errs, q.dir.Remove(q.meta()))
		if hadSegments {
			// The removals must be durable, because nothing would remove the files that a power failure brings back.
			errs = append(errs, q.dir.Sync())
		}
	} else if !written {
		errs = append(errs, q.writeMeta(state, datadir.Now))
	}

	q.reading.Unlock()
	q.writing.Unlock()
	q.mu.Lock()
	q.endLocked(round, nil) // the messages of the waiting puts are dropped, so they need no fsync
	err := errors.Join(errs...)
	if err != nil {
		q.changedLocked() // a later round repeats the failed steps
	}
	q.mu.Unlock()
	return err
}

// clearAndUnlock drops all segments from the queue's state and closes their files. It returns the segments
// and the positions after them. It is called in a round with all locks held, and releases mu.
func (q *Queue) clearAndUnlock() ([]*segment, state) {
	files := q.openLocked()
	segments := q.withBypassedLocked(q.segments, q.next)
	q.segments = nil
	q.held = nil
	q.holding = 0
	q.depth = 0
	q.sealed = false
	q.skipped = false
	q.missed = nil
	q.head = Position{Segment: q.next}
	q.forgetRecentLocked()
	if q.Logged() {
		q.releaseLoggedLocked(q.head)
	}
	q.moved = true
	s := q.stateLocked()
	q.mu.Unlock()
	for _, f := range files {
		f.Close()
	}
	q.closeReader()
	return segments, s
}

// Close syncs the messages and positions and closes the files. Held messages are returned again
// after the next Open. Close may be called twice.
func (q *Queue) Close() error {
	q.closing.Do(func() {
		q.o.Log.Debug(fmt.Sprintf("DISKQUEUE(%s): closing", q.name))
		q.stop()
		if q.Logged() {
			q.closeErr = q.closeLogged()
		} else {
			q.closeErr = q.flush(true)
		}
	})
	return q.closeErr
}

// stop rejects new operations and waits for the background goroutine.
func (q *Queue) stop() {
	q.mu.Lock()
	if !q.closed {
		q.o.Budget.addOpen(-1)
	}
	q.closed = true
	if q.armed && q.timer.Stop() {
		q.armed = false
		q.background.Done()
	}
	q.mu.Unlock()
	q.background.Wait()
	// Wait for the reads and writes in progress.
	q.writing.Lock()
	q.reading.Lock()
	q.lengths = nil

	q.mu.Lock()
	q.forgetRecentLocked()
	q.mu.Unlock()
	q.reading.Unlock()
	q.writing.Unlock()
}

// openLocked detaches and returns the files that are open for writing.
func (q *Queue) openLocked() []file {
	files := q.rolled
	if q.out != nil {
		files = append(files, q.out)
	}
	q.rolled, q.out = nil, nil
	return files
}

// indexLocked returns the index of the first segment whose number is number or
// above.
func (q *Queue) indexLocked(number int64) int {
	i, _ := slices.BinarySearchFunc(q.segments, number, func(s *segment, n int64) int { return cmp.Compare(s.number, n) })
	return i
}

// advanceLocked moves the head from the end of a segment to the start of the next segment, if there is one. The meta
// file therefore never has a position at the end of a segment with a successor, which go-diskqueue would treat as
// corruption.
//
// It also corrects the depth, because reaching the end of a segment reveals how many messages that segment really
// had.
func (q *Queue) advanceLocked() {
	for {
		// i is the index of the head's segment, or else of the next segment that exists.
		i := q.indexLocked(q.head.Segment)
		if i == len(q.segments) { // the head is never past the last segment, so the queue has no segments
			return
		}
		s := q.segments[i]
		if s.number > q.head.Segment { // the head's segment does not exist
			q.head = Position{Segment: s.number}
			q.moved = true
		}
		if q.head.Offset < s.size {
			return
		}

		// The head is at the end of s.
		q.correctDepthLocked(s, q.segments[i+1:])
		if i+1 == len(q.segments) {
			// The head stays at the tail, where the next Put may append. No message is unread, so a depth other
			// than 0 is a miscount.
			if q.depth != 0 {
				q.depth = 0
				q.moved = true
			}
			return
		}
		q.head = Position{Segment: q.segments[i+1].number}
		q.moved = true
	}
}

// correctDepthLocked removes the lost messages from the depth when the head is at the end of s. later has the segments
// after s. s.left is the number of messages that s should still have, or the constant unknown.
func (q *Queue) correctDepthLocked(s *segment, later []*segment) {
	switch {
	case s.left > 0:
		// Next has not found these messages, so they were lost to corruption.
		q.countSkipped(s.left)
		q.depth -= s.left
		s.left = 0
		q.moved = true
	case s.left == unknown:
		// Open does not count the messages of the segments that start before the tail in the meta file. Those segments
		// come first in the queue, and the meta file has only their total. A loss in them therefore shows only at the
		// end of the last uncounted segment.
		s.left = 0
		if len(later) == 0 || later[0].left != unknown {
			q.settleDepthLocked(s, later)
		}
	}
}

// settleDepthLocked makes the depth exact after Next has passed last, the final segment with an
// unknown message count. Only then is it known whether those segments held as many messages as the
// meta file recorded.
func (q *Queue) settleDepthLocked(last *segment, rest []*segment) {
	var depth int64
	for _, s := range rest {
		depth += s.left
	}
	missing := q.depth - depth
	q.countSkipped(missing)
	if missing > 0 && !q.skipped { // otherwise an earlier report explains the loss
		q.missed = &Damage{
			File:   q.file(last.number),
			Reason: fmt.Sprintf("%d messages are missing from the segments up to and including this one", missing),
		}
	}
	if missing != 0 {
		q.depth = depth
		q.moved = true
	}
}

// sealLocked ensures that no later Put appends to s.
func (q *Queue) sealLocked(s *segment) {
	if n := len(q.segments); n > 0 && q.segments[n-1] == s {
		q.sealed = true
	}
}

// tailLocked returns the current write position.
func (q *Queue) tailLocked() Position {
	if n := len(q.segments); n > 0 {
		return Position{q.segments[n-1].number, q.segments[n-1].size}
	}
	return Position{Segment: q.next}
}

// drainedLocked reports whether the queue has segments, and all their messages are read and
// released.
func (q *Queue) drainedLocked() bool {
	q.advanceLocked()
	return len(q.segments) > 0 && len(q.held) == 0 && q.head == q.tailLocked()
}

// releasedLocked returns the position at which the next Open would start reading.
func (q *Queue) releasedLocked() Position {
	if len(q.held) > 0 {
		return q.held[0].at
	}
	return q.head
}

// hasConsumedSegmentLocked reports whether a whole segment precedes the released position, and so awaits its removal.
func (q *Queue) hasConsumedSegmentLocked() bool {
	return q.indexLocked(q.releasedLocked().Segment) > 0
}

// report logs corruption or a background failure and passes it to Options.Failed.
func (q *Queue) report(err error) {
	if err == nil {
		return
	}
	d, damage := errors.AsType[*Damage](err)
	if damage {
		q.mu.Lock()
		if q.unsafe != nil {
			q.unsafe.damaged = true
		}
		q.mu.Unlock()
	}

	if damage && d.Unsynced {
		q.o.Log.Warn(fmt.Sprintf("DISKQUEUE(%s): skipping data that was not synced before a crash", q.name),
			"file", d.File, "from", d.From, "to", d.To, "reason", d.Reason)
	} else {
		q.o.Log.Error(fmt.Sprintf("DISKQUEUE(%s) failed", q.name), "err", err)
	}
	if q.o.Failed != nil {
		q.o.Failed(err)
	}
}
