package msglog

import (
	"errors"
	"math"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskwork"
	"nsqraft/nsqd/internal/iolock"
)

// A Config describes a Log. All fields but Created, IsShared, Full and Credit are required.
type Config struct {
	FS  datadir.FS
	Dir string

	// Size bounds the memory of the runs, in bytes. Spills begin at half of it.
	Size int64

	// MaxAge is the time after which a run is spilled in its turn.
	MaxAge time.Duration

	// Linger is how long a change with the urgency datadir.Soon waits for the commit of another.
	Linger time.Duration

	// Store durably makes the parts the end of a segment of the named stream, from the position on.
	Store func(name string, at Position, parts [][]byte) error

	// Created follows the calls of Store that have begun a file of the named stream. The log keeps those bytes unless
	// it returns nil; see Stream.Describe.
	Created func(l *Log, name string) error

	// IsShared reports whether a program that ignores the log reads the small file at path. A power failure then leaves
	// it with an earlier content at worst, but not empty.
	IsShared func(path string) bool

	// CheckDir returns an error if Dir was deleted or replaced. The log then stores no file there.
	CheckDir func() error

	// Claim durably records that Dir needs Recover. It is the last step of the first commit, which fails with it. A
	// claimed log is therefore never empty, and has the result of Recovery.Relocate.
	Claim func() error

	// Full is the error of an append that lacks disk space. It must wrap syscall.ENOSPC, which nil stands for.
	Full error

	// Credit returns the bytes that the spills may lack on the disk without refusing an append. It must not block.
	Credit func() int64

	// Work runs the background I/O.
	Work *diskwork.Scheduler

	// Failed receives the error of a spill. The log tries again.
	Failed func(error)
}

// A Log is a datadir.Journal that also holds the streams of disk queues. It is safe for concurrent use.
type Log struct {
	datadir.FS // the underlying file system
	config     Config

	relieving    iolock.Mutex // held by relieve
	awaitsRelief atomic.Bool
	awaitsTrim   atomic.Bool
	dirChanged   atomic.Bool // the next commit relies on a change of the directory

	writing iolock.Mutex // held by the round in progress
	writer  writer

	mu      sync.Mutex
	streams map[string]*Stream
	small   map[string]*smallFile
	shared  [1024]*Body // recent bodies, by a hash of their start
	closed  bool
	blocked int // the appends that wait for relieve

	// Sizes in bytes.
	live       int64 // the memory of the runs, which also bounds their records
	tableBytes int64 // bounds the records of a snapshot, apart from live and smallBytes
	smallBytes int64 // of the contents of the small files
	reserved   int64 // of each log file
	owed       int64 // the disk space that the spills of all runs need
	free       int64 // on the disk, at the time measured and less the spills since
	measured   time.Time

	changes    uint64 // the number of the last change
	committed  uint64 // the number of the last committed change
	lastAppend uint64 // the change of the last append
	lastEnd    uint64 // the change that last ended the log's state of a file
	pending    changed
	running    *round        // nil if there is none
	roundEnded chan struct{} // closed at the end of the next round; nil if nothing lingers
	failing    bool          // the last round has failed, or there has been none
	trimming   bool          // each round begins a generation in a shortened file; see trim
	group      group

	ticks     int64       // the calls of tick
	calmTicks int64       // those since the runs were last large
	timer     *time.Timer // runs tick; nil while no stream has a run
}

// changed lists what has changed since the last round began.
type changed struct {
	ended   []string
	streams []*Stream
	small   []*smallFile
}

// New returns a Log that continues the recovered one, whose positions must describe the files. It does no I/O, so that
// a full disk fails only commits.
func New(c Config, r Recovery) *Log {
	c.Dir = filepath.Clean(c.Dir)
	l := &Log{FS: c.FS, config: c, streams: make(map[string]*Stream), small: make(map[string]*smallFile), failing: true, changes: 1}
	if !r.Found() {
		r.id, r.generation = 1+rand.Uint64N(math.MaxUint64), 0
	}
	l.writer = writer{fs: c.FS, dir: c.Dir, id: r.id, generation: r.generation, current: r.file}

	l.mu.Lock()
	defer l.mu.Unlock()
	for name, content := range r.small {
		l.setSmallLocked(name, content)
	}
	for name, stored := range r.streams {
		l.adoptLocked(name, stored)
	}
	return l
}

// adoptLocked creates the stream of a recovered one.
func (l *Log) adoptLocked(name string, recovered *recoveredStream) {
	s := &Stream{log: l, name: name, released: recovered.released, stored: recovered.stored}
	s.listLocked()
	var r *Run
	for _, a := range recovered.appends {
		if r == nil || r.segment != a.at.Segment {
			r = s.NewRun(a.at.Segment, a.at.Offset)
			r.hasFile = true // a spill may have been interrupted
		}
		l.chargeLocked(a.body, 1)
		r.appendLocked(a.body)
		r.logged = r.view.Size()
	}
	s.file = r
}

// Close spills all streams, stores the small files, and closes the log and Config.Work. No append may be in progress
// or follow. If it returns nil, the directory needs no recovery.
func (l *Log) Close() error {
	err := datadir.ForEach(l.selectStreams(func(s *Stream) bool { return len(s.runs) > 0 }), (*Stream).Spill)

	l.mu.Lock()
	l.awaitUnlocking(l.changes) // if the log must stay, this spares the next start some duplicates
	l.closed = true
	if l.timer != nil {
		l.timer.Stop()
	}
	l.mu.Unlock()
	l.config.Work.Close()

	l.writing.Lock()
	defer l.writing.Unlock()
	l.writer.close()
	if l.config.CheckDir() != nil {
		return err
	}
	return errors.Join(err, datadir.StoreFiles(l.FS, l.config.Dir, l.smallContents()))
}
