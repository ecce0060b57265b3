package msglog

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/iolock"
)

// A Position is a location in a stream.
type Position struct{ Segment, Offset int64 }

func (p Position) before(o Position) bool {
	return p.Segment < o.Segment || (p.Segment == o.Segment && p.Offset < o.Offset)
}

// A Stream is the log's state of one disk queue or append-only file. It has one owner, whose calls of Admit and Append
// must not overlap. Only Admit, Sync, Spill, AwaitSpill and Describe do I/O or wait for it.
type Stream struct {
	// Read-only.
	log  *Log
	name string

	spilling    iolock.Mutex
	describing  iolock.Mutex
	described   Position // the released position that Describe last passed on; guarded by describing
	awaitsSpill atomic.Bool

	// Guarded by Log.mu.
	runs             []*Run // those with extents, in order
	file             *Run   // the only run of an append-only file; may be nil
	storing          *Run   // the last run that the spill in progress has written to; may be nil
	released, stored Position
	newest           int64  // see Describe
	bytes            int64  // of the extents
	last, lastAppend uint64 // changes
	listed           bool   // it is in Log.streams
	pending          bool   // it is in Log.pending
	failed           bool   // the last spill has failed
	spilled          func(created bool)
}

// A Run is the end of one segment, as far as its file lacks it. Its methods do no I/O.
type Run struct {
	// Read-only.
	stream  *Stream
	segment int64

	// Guarded by Log.mu.
	view    View
	logged  int64 // the offset after the committed extents
	since   int64 // Log.ticks when the first extent was appended
	hasFile bool
}

// Stream returns the stream with the name. If it is new, the log ignores it until its first append.
func (l *Log) Stream(name string) *Stream {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.streams[name]; s != nil {
		return s
	}
	return &Stream{log: l, name: name}
}

// Names returns the names of the streams that have had an append and are not closed.
func (l *Log) Names() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Sorted(maps.Keys(l.streams))
}

// selectStreams returns the matching streams, the largest first. match is called with mu held.
func (l *Log) selectStreams(match func(*Stream) bool) (list []*Stream) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.streams {
		if match(s) {
			list = append(list, s)
		}
	}
	slices.SortFunc(list, func(a, b *Stream) int { return cmp.Or(cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.name, b.name)) })
	return list
}

// Adopt returns the released position and the runs that an earlier process has left, by segment. From now on, spilled
// is called after each spill, with whether that has created a file, and with false before Config.Created. It must not
// wait for a call of the Stream.
func (s *Stream) Adopt(spilled func(created bool)) (released Position, runs map[int64]*Run) {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	s.spilled = spilled
	runs = make(map[int64]*Run, len(s.runs))
	for _, r := range s.runs {
		runs[r.segment] = r
	}
	return s.released, runs
}

// NewRun returns an empty run for a segment whose file has the given number of durable bytes.
func (s *Stream) NewRun(segment, stored int64) *Run {
	return &Run{stream: s, segment: segment, view: View{Stored: stored}, logged: stored}
}

// View returns the present content of the run.
func (r *Run) View() View {
	r.stream.log.mu.Lock()
	defer r.stream.log.mu.Unlock()
	return r.view
}

// HasFile reports whether the segment may have a file. The result is final once a later segment is released.
func (r *Run) HasFile() bool {
	r.stream.log.mu.Lock()
	defer r.stream.log.mu.Unlock()
	return r.hasFile
}

// Append adds admitted writes to their runs, which must be the last ones of the stream. A commit has all or none.
func (s *Stream) Append(writes []Write) {
	l := s.log
	l.mu.Lock()
	defer l.mu.Unlock()
	s.listLocked()
	for _, w := range writes {
		w.Run.appendLocked(w.body)
	}
	s.changedLocked()
	s.lastAppend, l.lastAppend = s.last, s.last

	// The runs behind a stored backlog will hardly be released soon, and each snapshot would write them again.
	behindBacklog := s.released.before(s.stored) && s.bytes >= l.config.Size/8
	if l.fillLocked() > 0.5 {
		l.calmTicks = 0 // a burst can end between two ticks
		l.config.Work.Spills.GoOnce(&l.awaitsRelief, l.relieveInTurn)
	} else if behindBacklog {
		l.config.Work.Spills.GoOnce(&s.awaitsSpill, func() { s.Spill() }) // Config.Failed receives the error
	}
}

// appendLocked adds a body that was charged.
func (r *Run) appendLocked(b *Body) {
	s, l := r.stream, r.stream.log
	if len(r.view.Extents) == 0 {
		s.runs = append(s.runs, r)
		if at := (Position{r.segment, r.view.Stored}); at.before(s.stored) { // a stored file was deleted between two processes
			s.stored = at
		}
		r.since = l.ticks
		l.owed += runSpace
		l.tableBytes += s.recordSize()
	}
	r.view.Extents = append(r.view.Extents, Extent{r.view.Size(), b})
	s.bytes += int64(len(b.Data))
	if l.timer == nil {
		l.timer = time.AfterFunc(l.config.MaxAge/2, l.tick)
	}
}

// dropLocked frees the first n extents of the stream's first run, and removes that run if it has no others. It does
// not change the run's view.
func (s *Stream) dropLocked(n int) {
	l, extents := s.log, s.runs[0].view.Extents
	for _, x := range extents[:n] {
		l.chargeLocked(x.Body, -1)
		s.bytes -= int64(len(x.Data))
	}
	if n == len(extents) {
		s.runs = slices.Delete(s.runs, 0, 1)
		l.owed -= runSpace
		l.tableBytes -= s.recordSize()
	}
}

// recordSize bounds the size of the stream's record without its extents, in bytes.
func (s *Stream) recordSize() int64 { return int64(len(s.name)) + 64 }

func (s *Stream) listLocked() {
	if !s.listed {
		s.listed = true
		s.log.streams[s.name] = s
		s.log.tableBytes += s.recordSize()
	}
}

func (s *Stream) changedLocked() {
	l := s.log
	l.changes++
	s.last = l.changes
	if !s.pending {
		s.pending = true
		l.pending.streams = append(l.pending.streams, s)
	}
}

// appendStateLocked appends the positions and the uncommitted extents of the stream, or with all, all its extents.
func (s *Stream) appendStateLocked(states []streamState, all bool) []streamState {
	state := streamState{stream: s, released: s.released, stored: s.stored}
	for _, r := range s.runs {
		extents := r.view.Extents
		if !all {
			extents = r.view.From(r.logged)
		}
		if len(extents) > 0 {
			state.run, state.extents = r, extents
			states = append(states, state)
		}
	}
	if state.run == nil && s.listed {
		states = append(states, state)
	}
	return states
}

// Release states that the bytes before the position are no longer needed, which the next commit makes durable. The
// runs of earlier segments are never spilled, and must receive no further append. Their views stay readable.
func (s *Stream) Release(upTo Position) {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	if !s.released.before(upTo) {
		return
	}
	s.released = upTo
	if s.listed {
		s.changedLocked()
		s.dropReleasedLocked()
	}
}

// dropReleasedLocked frees the runs before the released segment. An uncommitted run stays, so that every acknowledged
// message has been synced, and so that Admit also limits the appends to a disk that commits nothing.
func (s *Stream) dropReleasedLocked() {
	for len(s.runs) > 0 {
		r := s.runs[0]
		if r.segment >= s.released.Segment || r.logged < r.view.Size() {
			return
		}
		s.dropLocked(len(r.view.Extents))
	}
}

// Sync returns nil once the appends of the stream are durable. With positions, that includes its released position.
func (s *Stream) Sync(positions bool, u datadir.Urgency) error {
	s.log.mu.Lock()
	change := s.lastAppend
	if positions {
		change = s.last
	}
	s.log.mu.Unlock()
	return s.log.await(change, u)
}

// Close drops the stream with its runs, which the next commit makes durable. No spill may be in progress.
func (s *Stream) Close() {
	l := s.log
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(s.runs) > 0 {
		s.dropLocked(len(s.runs[0].view.Extents))
	}
	if s.listed {
		s.listed = false
		delete(l.streams, s.name)
		l.tableBytes -= s.recordSize()
		l.endLocked(s.name)
	}
}
