package diskqueue

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"nsqraft/nsqd/internal/datadir"
)

// gaps are the known parts of a segment that have no usable message. Queue.mu guards them.
type gaps struct {
	unsynced spans // incomplete writes from before a crash
	corrupt  spans // reported, and preserved in the .bad file

	loaded  bool // the spans include those of the gap file
	changed bool // the gap file is outdated
}

const gapFormat = 1

// storedGaps is the content of a gap file, which the package comment describes.
type storedGaps struct {
	Format   int        `json:"format"`
	Unsynced [][2]int64 `json:"unsynced,omitempty"`
	Corrupt  [][2]int64 `json:"corrupt,omitempty"`
}

// gapFile returns the name of the gap file of a segment.
func (q *Queue) gapFile(number int64) string {
	return fmt.Sprintf("%s.diskqueue.%06d.gaps", q.name, number)
}

// loadGaps reads the gap file of s, once. Without a usable file, its gaps are reported as new corruption.
func (q *Queue) loadGaps(s *segment) {
	q.mu.Lock()
	loaded := s.gaps.loaded
	q.mu.Unlock()
	if loaded {
		return
	}

	var stored storedGaps
	text, err := datadir.ReadFile(q.dir.fs, q.dir.path(q.gapFile(s.number)))
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		q.o.Log.Warn(fmt.Sprintf("DISKQUEUE(%s): ignoring an unreadable file", q.name), "file", q.gapFile(s.number), "err", err)
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	s.gaps.loaded = true
	if err == nil && stored.Format == gapFormat {
		s.gaps.unsynced.addPairs(stored.Unsynced)
		s.gaps.corrupt.addPairs(stored.Corrupt)
	}
}

// saveGaps durably replaces the outdated gap files, from the numbered segment on. It is called in a round.
func (q *Queue) saveGaps(first int64) error {
	q.mu.Lock()
	outdated := slices.DeleteFunc(slices.Clone(q.segments[q.indexLocked(first):]), func(s *segment) bool { return !s.gaps.changed })
	q.mu.Unlock()

	for _, s := range outdated {
		q.mu.Lock()
		stored := storedGaps{Format: gapFormat, Unsynced: s.gaps.unsynced.pairs(), Corrupt: s.gaps.corrupt.pairs()}
		s.gaps.changed = false
		q.mu.Unlock()

		text, err := json.Marshal(stored)
		if err == nil {
			err = q.retry(int64(len(text)), func() error { return q.replaceText(q.gapFile(s.number), text) })
		}
		if err == nil {
			err = q.dir.Sync()
		}
		if err != nil {
			q.mu.Lock()
			s.gaps.changed = true
			q.mu.Unlock()
			return err
		}
	}
	return nil
}

// isTorn reports whether a gap in the numbered segment is a torn write. An empty gap is the end of a truncated file.
func (q *Queue) isTorn(number int64, gap span) bool {
	q.mu.Lock()
	i := q.indexLocked(number)
	if gap.from == gap.to || i == len(q.segments) || q.segments[i].number != number {
		q.mu.Unlock()
		return false
	}
	s := q.segments[i]
	q.mu.Unlock()

	q.loadGaps(s)
	q.mu.Lock()
	defer q.mu.Unlock()
	return s.gaps.unsynced.covers(gap)
}

// noteGap records that a reader could not use a part of s, and returns the damage to report. Unless a crash
// explains it, noteGap preserves that part, and counts the given number of messages if it was not known yet.
func (q *Queue) noteGap(s *segment, gap span, messages int64, reason string) *Damage {
	d := &Damage{File: q.file(s.number), From: gap.from, To: gap.to, Reason: reason}
	q.loadGaps(s)

	q.mu.Lock()
	s.damaged = true
	q.sealLocked(s)
	d.Unsynced = reason == reasonReplaceable || s.gaps.unsynced.covers(gap)
	if d.Unsynced || s.gaps.corrupt.covers(gap) {
		q.mu.Unlock()
		return d
	}
	first := len(s.gaps.corrupt) == 0
	s.gaps.corrupt.add(gap.from, gap.to)
	s.gaps.changed = true
	q.countSkipped(messages)
	q.changedLocked()
	q.mu.Unlock()

	q.preserve(s, first)
	return d
}

// countSkipped passes a positive number of messages to Options.Skipped.
func (q *Queue) countSkipped(messages int64) {
	if messages > 0 {
		q.o.Skipped(messages)
	}
}
