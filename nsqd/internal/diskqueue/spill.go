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

// replaceLoggedMeta is replaceMeta for a Logged queue. s may be older than the last spill.
func (q *Queue) replaceLoggedMeta(s state, u datadir.Urgency) error {
	return q.stream.BetweenSpills(func() error {
		q.mu.Lock()
		current := s.reaching(q.lastSpilled, Position(q.stream.Released()))
		q.bare = q.bare && current.bare()
		text := current.padded()
		if q.closed { // a graceful stop leaves the file as upstream writes it
			text = current.String()
		}
		q.mu.Unlock()
		return q.dir.journal().Replace(q.dir.path(q.meta()), []byte(text), u)
	})
}

// Spill is msglog.Config.Store for the queue called name in dir.
func Spill(log *msglog.Log, dir, name string, at msglog.Position, parts [][]byte) error {
	err := newQueue(dir, name, Options{FS: log.FS, Checksums: true}).storeFrames(at, parts)
	if err != nil || at.Offset > 0 {
		return err
	}
	return newQueue(dir, name, Options{FS: log}).recordSegment(log, at.Segment)
}

// recordSegment durably moves the tail in the meta file itself to a segment that storeFrames has just created.
func (q *Queue) recordSegment(log *msglog.Log, segment int64) error {
	meta, err := q.readMeta()
	if err != nil {
		return err
	}
	sizeBefore, err := q.dir.Size(q.meta())
	if err != nil {
		return err
	}

	text := []byte(meta.reaching(segment, Position(log.Stream(q.name+StreamSuffix).Released())).padded())
	path := q.dir.path(q.meta())
	if err := log.Replace(path, text, datadir.Now); err != nil {
		return err
	}
	if err := datadir.Store(log.FS, path, text); err != nil {
		return err
	}
	if inPlace := sizeBefore == 0 || sizeBefore == int64(len(text)); inPlace { // storeFrames has synced the directory
		return nil
	}
	return q.dir.Sync()
}

// storeFrames durably makes the parts the end of a segment, from the position on. The file system is that beneath the log.
func (q *Queue) storeFrames(at msglog.Position, parts [][]byte) error {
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
