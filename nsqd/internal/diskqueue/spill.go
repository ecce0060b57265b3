package diskqueue

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/msglog"
)

// Upstream nsqd ignores the log. If it starts after a crash, it appends after the tail's segment in the meta file, and
// overwrites any later segment. The log has no copy of spilled messages, so the meta file itself follows two rules:
//
//   - Its tail is durably in a new segment before the log forgets the first messages of that segment.
//   - Its tail never returns to a segment before the last spilled one.

// paddedMeta is the size in bytes to which a meta file is padded while it changes. The log can then update the file in
// place, which is cheaper than a replacement and needs no disk space.
const paddedMeta = 64

// IsMeta is msglog.Config.IsShared. Upstream nsqd would take an empty meta file for that of a new queue.
func IsMeta(path string) bool { return strings.HasSuffix(path, metaSuffix) }

// padded is String with leading zeros in the depth.
func (s state) padded() string {
	_, positions, _ := strings.Cut(s.String(), "\n")
	return fmt.Sprintf("%0*d\n%s", max(1, paddedMeta-1-len(positions)), s.depth, positions)
}

// reaching returns s with a tail that is in the given segment or later. If the depth is then unknown, the next Open
// counts the messages.
//
// released is the position of the stream. As in adoptLogged, it applies only from the tail of s on, where segments may
// never have had a file. An earlier one can be that of a previous process, whose messages the queue is repeating.
func (s state) reaching(segment int64, released Position) state {
	start := Position{Segment: segment}
	switch {
	case s.tail.Segment >= segment:
		return s
	case !released.Before(start):
		return state{released: start, tail: start}
	case !released.Before(s.tail):
		s.released = released
	}
	return state{depth: unknown, released: s.released, tail: start}
}

// writeLoggedMeta calls write with the path and the content of the meta file. s may be older than the last spill.
func (q *Queue) writeLoggedMeta(s state, write func(path string, content []byte) error) error {
	return q.stream.Describe(func(newest int64, released msglog.Position) error {
		current := s.reaching(newest, Position(released))
		q.mu.Lock()
		q.bare = q.bare && current.bare()
		text := current.padded()
		if q.closed { // a graceful stop leaves the file as upstream writes it
			text = current.String()
		}
		q.mu.Unlock()
		return write(q.dir.path(q.meta()), []byte(text))
	})
}

// storeMetaPastLog gives the meta file itself the positions that the log has failed to write, in its present block if
// the disk is full. It reports whether the file no longer has earlier positions.
func (q *Queue) storeMetaPastLog(s state) bool {
	return q.Logged() && q.writeLoggedMeta(s, func(path string, content []byte) error {
		return datadir.StoreOrEmpty(q.o.FS, path, content)
	}) == nil
}

// RecordSegment is msglog.Config.Created. If the stream is that of a queue in dir, it durably moves the tail in the meta
// file itself to the newest segment.
func RecordSegment(log *msglog.Log, dir, stream string) error {
	name, isQueue := strings.CutSuffix(stream, StreamSuffix)
	if !isQueue {
		return nil
	}
	q := newQueue(dir, name, Options{FS: log})
	return log.Stream(stream).Describe(func(newest int64, released msglog.Position) error {
		s, err := q.stateReaching(newest, Position(released))
		if err != nil {
			return err
		}
		path, text := q.dir.path(q.meta()), []byte(s.padded())
		if err := log.Replace(path, text)(datadir.Now); err != nil {
			return err
		}

		f, err := log.FS.OpenFile(path, os.O_WRONLY)
		if err == nil && errors.Join(f.SyncData(), f.Close()) == nil { // Spill has synced the directory
			return nil
		}
		return datadir.ReplaceFile(log.FS, path, text) // the fsync may have reported an earlier write
	})
}

// stateReaching is state.reaching for the stored positions of a queue that need not be open.
func (q *Queue) stateReaching(segment int64, released Position) (state, error) {
	meta, err := q.readMeta()
	s := meta.reaching(segment, released)
	if err != nil || meta.valid || s.bare() {
		return s, err
	}

	// Open would report the segments before the first one as missing.
	numbers, err := q.list()
	if len(numbers) > 0 && numbers[0] > s.released.Segment {
		s.released = Position{Segment: numbers[0]}
	}
	return s, err
}

// Spill is msglog.Config.Store for the queue called name in dir. o.FS is the file system beneath the log.
func Spill(dir, name string, o Options, at msglog.Position, parts [][]byte) error {
	o.Checksums = true
	q := newQueue(dir, name, o)
	if at.Offset == 0 { // see create
		f, err := q.dir.Open(q.meta(), os.O_RDWR|os.O_CREATE)
		if err != nil {
			return err
		}
		f.Close()
	}

	return datadir.StoreEnd(q.o.FS, q.dir.path(q.file(at.Segment)), at.Offset, func(f file) error {
		f, err := q.withChecksums(&segment{number: at.Segment, size: at.Offset}, f)
		if errors.Is(err, errBadSector) { // a run cannot move to another segment, and readers ignore such a file anyway
			q.o.FS.Truncate(q.dir.path(q.checksumFile(at.Segment)), 0) // the next attempt succeeds, or repeats this
		}
		if err != nil {
			return err
		}
		checksums := f.(*checksumWriter).checksums
		defer checksums.Close()

		pooled := buffers.Get().(*[]byte)
		defer buffers.Put(pooled)
		for offset := at.Offset; len(parts) > 0 && err == nil; {
			frames := parts[0]
			parts = parts[1:]
			if len(frames) < windowSize { // small parts are joined
				frames = append((*pooled)[:0], frames...)
				for ; len(parts) > 0 && len(frames)+len(parts[0]) <= 2*windowSize; parts = parts[1:] {
					frames = append(frames, parts[0]...)
				}
				*pooled = frames
			}
			err = q.writeFrames(f, frames, offset)
			offset += int64(len(frames))
		}
		return cmp.Or(err, checksums.SyncData())
	})
}
