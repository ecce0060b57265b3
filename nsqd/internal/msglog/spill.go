package msglog

import (
	"cmp"
	"fmt"
	"slices"

	"nsqraft/nsqd/internal/datadir"
)

// urgentSpills is the number of streams that are spilled at a time when appends are about to wait.
const urgentSpills = 16

// trimTicks is the number of ticks for which the runs must be small before the log gives back their space.
const trimTicks = 4

// Spill commits the appends of the stream, and then stores those that precede the call and are not released.
func (s *Stream) Spill() error {
	l := s.log
	s.spilling.Lock()
	defer s.spilling.Unlock()
	l.mu.Lock()
	if err := l.awaitUnlocking(s.lastAppend); err != nil {
		l.mu.Unlock()
		return err
	}

	written, created, err := s.writeRunsUnlocking()
	if created != nil {
		if errCreated := s.reportCreatedUnlocking(created.segment); errCreated != nil {
			written, err = nil, errCreated
		}
	}
	s.storing = nil
	for _, w := range written {
		w.run.storedLocked(w.extents)
	}
	s.failed = err != nil
	spilled := s.spilled
	l.mu.Unlock()

	if len(written) > 0 && spilled != nil {
		spilled(created != nil)
	}
	if err != nil {
		err = fmt.Errorf("write the messages of %s from the message log to their file: %w", s.name, err)
		l.config.Failed(err)
	}
	return err
}

// reportCreatedUnlocking calls Config.Created. The owner learns of the files first, because that call changes their
// description even if it fails.
func (s *Stream) reportCreatedUnlocking(segment int64) error {
	s.newest = max(s.newest, segment)
	l, spilled := s.log, s.spilled
	return l.callUnlocking(func() error {
		if spilled != nil {
			spilled(false)
		}
		if l.config.Created == nil {
			return nil
		}
		return l.config.Created(l, s.name)
	})
}

// A writtenRun is a run whose first extents are durable in its file.
type writtenRun struct {
	run     *Run
	extents int
}

// writeRunsUnlocking writes the committed extents of the runs that are not released, up to the first error. created is
// the last run whose file it has begun, or nil.
func (s *Stream) writeRunsUnlocking() (written []writtenRun, created *Run, err error) {
	whole := make(map[*Run]bool)
	for _, r := range slices.Clone(s.runs) {
		extents := r.view.Extents[:len(r.view.Extents)-len(r.view.From(r.logged))]
		next := slices.IndexFunc(s.runs, func(r *Run) bool { return !whole[r] })
		isNext := next >= 0 && s.runs[next] == r // the stored bytes of a stream have no gap
		if !isNext || r.segment < s.released.Segment || len(extents) == 0 {
			continue
		}
		r.hasFile, s.storing = true, r
		if err := s.log.callUnlocking(func() error { return s.store(r.segment, extents) }); err != nil {
			return written, created, err
		}
		written = append(written, writtenRun{r, len(extents)})
		whole[r] = len(extents) == len(r.view.Extents)
		if extents[0].Offset == 0 {
			created = r
		}
	}
	return written, created, nil
}

// store durably appends extents to the file of a segment.
func (s *Stream) store(segment int64, extents []Extent) error {
	c := &s.log.config
	parts := make([][]byte, len(extents))
	for i, x := range extents {
		parts[i] = x.Data
	}
	if err := c.CheckDir(); err != nil {
		return err
	}
	if err := c.Store(s.name, Position{segment, extents[0].Offset}, parts); err != nil {
		return err
	}
	return c.CheckDir() // otherwise the file may be in another directory than the log
}

// storedLocked records that the file has the first n extents of the run.
func (r *Run) storedLocked(n int) {
	s, l := r.stream, r.stream.log
	if len(s.runs) == 0 || s.runs[0] != r { // it was released during the write
		return
	}
	extents := r.view.Extents
	owed := l.owed
	s.dropLocked(n)
	l.free -= owed - l.owed

	r.view = View{Stored: extents[n-1].end(), Extents: append([]Extent(nil), extents[n:]...)}
	r.since = l.ticks
	s.stored = Position{r.segment, r.view.Stored}
	s.changedLocked()
}

// AwaitSpill returns when no spill of a released segment is in progress, so that its file can be removed.
// It does not wait for the spills of later segments, which may follow each other without a pause.
func (s *Stream) AwaitSpill() {
	s.log.mu.Lock()
	released := s.storing != nil && s.storing.segment < s.released.Segment
	s.log.mu.Unlock()
	if released {
		s.spilling.Lock()
		defer s.spilling.Unlock()
	}
}

// Describe serializes the writers of a small file that describes the stream's files: its owner, and Config.Created. f
// receives the newest segment for which a spill of this process has created a file, or 0. It must neither wait for a
// spill nor linger, because a spill waits for it.
//
// f also receives a released position that is safe to store without the log. The messages before it may have been
// appended again, so Describe commits the stream's appends first. If that fails, f receives an earlier position.
func (s *Stream) Describe(f func(newest int64, released Position) error) error {
	s.describing.Lock()
	defer s.describing.Unlock()
	s.log.mu.Lock()
	newest, released := s.newest, s.released
	if s.log.awaitUnlocking(s.lastAppend) == nil {
		s.described = released
	}
	s.log.mu.Unlock()
	return f(newest, s.described)
}

// relieve spills the largest streams until the runs take at most half of their bounds, or until a blocked append fits.
// It writes one file at a time, so that a commit waits for few operations of the disk, unless appends are about to
// wait. It returns the first error.
func (l *Log) relieve() (err error) {
	l.relieving.Lock()
	defer l.relieving.Unlock()
	if l.spillsNeeded() == 0 {
		return nil
	}

	err = l.Commit() // which frees the runs that were released before their commit
	streams := l.selectStreams(func(s *Stream) bool { return len(s.runs) > 0 })
	for n := l.spillsNeeded(); n > 0 && len(streams) > 0; n = l.spillsNeeded() {
		n = min(n, len(streams))
		err = cmp.Or(err, datadir.ForEach(streams[:n], (*Stream).Spill))
		streams = streams[n:]
	}
	return err
}

// relieveInTurn pauses after a failure, because each append asks for another attempt. Config.Failed receives the error.
func (l *Log) relieveInTurn() {
	if l.relieve() != nil {
		l.config.Work.Yield()
	}
}

// spillsNeeded returns how many streams relieve should spill now.
func (l *Log) spillsNeeded() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch fill := l.fillLocked(); {
	case l.closed || l.failing || fill <= 0.5:
		return 0
	case l.blocked > 0 && fill < 1: // the blocked appends fit now, and will ask for the remaining spills
		return 0
	case fill < 0.75:
		return 1
	}
	return urgentSpills
}

// tick runs twice per Config.MaxAge while there are runs, and asks for the spills of the old ones. The log then stays
// small, and programs that ignore it find most of a backlog. It trims the log's files once the runs have
// stayed small or are gone, and while a spill fails, which may need that space.
func (l *Log) tick() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ticks++
	l.calmTicks++
	if l.live > l.config.Size/16 {
		l.calmTicks = 0
	}
	var old []*Stream
	spillFails := false
	for _, s := range l.streams {
		if s.isOldLocked() {
			old = append(old, s)
			spillFails = spillFails || s.failed
		}
	}
	if !l.closed && (l.live == 0 || l.calmTicks == trimTicks || spillFails) {
		l.config.Work.Syncs.GoOnce(&l.awaitsTrim, l.trim)
	}
	if l.closed || l.live == 0 {
		l.timer = nil
		return
	}
	l.timer.Reset(l.config.MaxAge / 2)

	slices.SortFunc(old, func(a, b *Stream) int { return cmp.Compare(a.name, b.name) })
	for _, s := range old {
		l.config.Work.Syncs.GoOnce(&s.awaitsSpill, s.spillInTurn)
	}
}

func (s *Stream) isOldLocked() bool {
	return !s.log.closed && len(s.runs) > 0 && s.log.ticks-s.runs[0].since > 2
}

func (s *Stream) spillInTurn() {
	s.log.mu.Lock()
	old := s.isOldLocked()
	s.log.mu.Unlock()
	if old {
		s.Spill() // Config.Failed receives the error
		s.log.config.Work.Yield()
	}
}
