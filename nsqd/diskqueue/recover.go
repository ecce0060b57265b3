package diskqueue

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"nsqraft/nsqd/internal/datadir"
)

// maxMeta bounds the meta file: five numbers of at most 20 digits.
const maxMeta = 256

// maxProbe is the maximum number of segments that Open looks up by name. With more segments, or if
// one is missing, it lists the directory instead. Listing is avoided because it is slow when
// thousands of queues each list thousands of files.
const maxProbe = 1 << 10

// A state is the content of the meta file.
type state struct {
	depth    int64 // messages between the two positions
	released position
	tail     position
}

func (q *Queue) stateLocked() state {
	return state{depth: q.depth + q.holding, released: q.releasedLocked(), tail: q.tailLocked()}
}

// String returns the state in the format of the meta file.
func (s state) String() string {
	return fmt.Sprintf("%d\n%d,%d\n%d,%d\n", s.depth, s.released.segment, s.released.offset, s.tail.segment, s.tail.offset)
}

func parseState(text []byte) (s state, err error) {
	lines := bytes.Split(bytes.TrimSuffix(text, []byte("\n")), []byte("\n"))
	if len(lines) != 3 {
		return state{}, fmt.Errorf("found %d lines, expected 3", len(lines))
	}
	fields := append(strings.Split(string(lines[1]), ","), strings.Split(string(lines[2]), ",")...)
	if len(fields) != 4 {
		return state{}, fmt.Errorf("found %d position fields, expected 4", len(fields))
	}

	if s.depth, err = strconv.ParseInt(string(lines[0]), 10, 64); err != nil {
		return state{}, err
	}
	for i, into := range []*int64{&s.released.segment, &s.released.offset, &s.tail.segment, &s.tail.offset} {
		if *into, err = strconv.ParseInt(fields[i], 10, 64); err != nil {
			return state{}, err
		}
		if *into < 0 || *into > 1<<60 {
			return state{}, fmt.Errorf("position %d is out of range", *into)
		}
	}

	if s.tail.before(s.released) {
		return state{}, fmt.Errorf("the read position %d,%d is beyond the write position %d,%d",
			s.released.segment, s.released.offset, s.tail.segment, s.tail.offset)
	}
	return s, nil
}

func (p position) before(o position) bool {
	return p.segment < o.segment || p.segment == o.segment && p.offset < o.offset
}

// writeMeta atomically replaces the meta file. The caller runs a round, so calls do not overlap.
func (q *Queue) writeMeta(s state, u datadir.Urgency) error {
	err := q.saveGaps(s.released.segment) // with the new positions, Open could no longer determine them
	if err == nil {
		err = q.retry(maxMeta, func() error { return q.replaceMeta([]byte(s.String()), u) })
	}
	if err != nil {
		return fmt.Errorf("write positions of disk queue %s: %w", q.name, err)
	}
	q.mu.Lock()
	q.moved = q.stateLocked() != s ||
		slices.ContainsFunc(q.segments[q.indexLocked(s.released.segment):], func(s *segment) bool { return s.gaps.changed })
	q.mu.Unlock()
	return nil
}

func (q *Queue) replaceMeta(text []byte, u datadir.Urgency) error {
	if journal := q.dir.journal(); journal != nil {
		return journal.Replace(q.dir.path(q.meta()), text, u)
	}

	err := q.replaceText(q.meta(), text)
	if err == nil && !q.hasMeta {
		// Without a durable meta file, a queue whose segments were removed would look like a new
		// one.
		if err = q.dir.Sync(); err == nil {
			q.hasMeta = true
		}
	}
	return err
}

// forgetMeta truncates the meta file, which needs no disk space. The next Open then reads all
// existing segments. It is called before removing segments to which the meta file refers, if that
// file cannot be rewritten. After a crash, released messages may then be returned again, but the
// removed segments are not reported as lost.
func (q *Queue) forgetMeta() {
	f, err := q.dir.Open(q.meta(), os.O_RDWR)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err == nil {
		// If a power failure brought back the old positions, the gap after them would hide later segments.
		err = errors.Join(f.Truncate(0), f.Sync())
		f.Close()
	}
	if err != nil {
		q.report(fmt.Errorf("reset positions of disk queue %s: %w", q.name, err))
	}
}

// recover rebuilds the queue's state from its files. It trusts the meta file only as far as the
// segments confirm it, because that file may be outdated or missing.
func (q *Queue) recover() error {
	var meta state
	sound := false // the meta file exists and is valid
	text, err := q.dir.Read(q.meta(), maxMeta)
	switch {
	case err == nil:
		q.begun = true
		if len(text) == 0 {
			break // never written
		}
		q.hasMeta = true
		if meta, err = parseState(text); err != nil {
			q.report(&Damage{File: q.meta(), To: int64(len(text)), Reason: err.Error() + "; all segments are read from the beginning"})
			q.unsettled = true
			meta = state{}
			break
		}
		sound = true
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}

	complete, err := q.find(meta, sound)
	if err != nil {
		return err
	}
	if err := q.findChecksums(meta.tail); err != nil {
		return err
	}
	var missing []*Damage
	if sound && !complete && !q.forgotten(meta) {
		missing = q.missing(meta)
	}
	q.head = meta.released
	q.next = max(meta.tail.segment, meta.released.segment)
	if n := len(q.segments); n > 0 {
		q.next = max(q.next, q.segments[n-1].number+1)
	} else {
		q.next, q.head = q.nextOf(meta), position{}
		q.head.segment = q.next
		q.moved = q.hasMeta && (!sound || meta != q.stateLocked())
		q.reportMissing(missing, meta.depth)
		if sound && complete {
			q.removeStale(meta.released.segment)
		}
		return nil
	}

	// An fsync of the earlier process may have failed. On ext4, later writes to the same block would then be lost
	// although their own fsync succeeds. A new segment also keeps messages with and without checksums apart.
	q.sealed = true

	first := q.segments[0]
	switch {
	case first.number != q.head.segment:
		q.head = position{segment: first.number}
	case q.head.offset > first.size:
		// The file was truncated below the read position, so nothing in it is left to read.
		q.head.offset = first.size
	}

	// Do not scan the part that the meta file covers, because it may be very large.
	from := q.head
	trusted := sound && complete && meta.depth >= 0 && meta.released == q.head
	if trusted {
		from = meta.tail
		q.depth = meta.depth
	}
	lost := meta.depth
	newer := unrecorded{from: meta.tail, unsynced: !q.o.Restored && (sound || len(text) == 0)}
	for _, s := range q.segments {
		known := trusted && (s.number < from.segment || s.number == from.segment && from.offset > 0)
		if known {
			s.left = unknown
		}
		if s.number < from.segment {
			continue
		}
		offset := int64(0)
		if s.number == from.segment {
			offset = from.offset
		}
		n, err := q.survey(s, offset, newer)
		if err != nil {
			return err
		}
		q.depth += n
		switch {
		case len(missing) == 0 || s.number > meta.tail.segment:
		case s.number == meta.tail.segment && s.size > meta.tail.offset:
			// Messages after the recorded write position are not included in the recorded depth.
			before, err := q.count(s, q.offsetIn(s), meta.tail.offset)
			if err != nil {
				return err
			}
			lost -= before
		default:
			lost -= n
		}
		if !known {
			s.left = n
		}
	}
	q.advanceLocked()
	q.moved = !sound || q.stateLocked() != meta
	q.reportMissing(missing, lost)
	if trusted || sound && first.number <= meta.tail.segment { // a segment confirms the read position
		q.removeStale(meta.released.segment)
	}
	return nil
}

// forgotten reports whether meta comes from a log that has missed a forgetMeta, because its commits were failing.
// The first segments are then absent because they were consumed.
func (q *Queue) forgotten(meta state) bool {
	size, err := q.dir.Size(q.meta())
	emptied := (err == nil && size == 0) || errors.Is(err, fs.ErrNotExist)
	return emptied && (len(q.segments) == 0 || q.segments[0].number > meta.released.segment)
}

// offsetIn returns the offset of the first unread byte in s.
func (q *Queue) offsetIn(s *segment) int64 {
	if s.number == q.head.segment {
		return q.head.offset
	}
	return 0
}

// missing returns the data that meta refers to but the segments lack.
func (q *Queue) missing(meta state) (all []*Damage) {
	if meta.released == meta.tail {
		return nil // there was nothing to read
	}

	from, to := meta.released.segment, meta.tail.segment
	// least returns the minimum expected size of segment n.
	least := func(n int64) int64 {
		switch n {
		case to:
			return meta.tail.offset
		case from:
			return meta.released.offset
		}
		return 0
	}
	gone := func(first, last int64) {
		d := &Damage{File: q.file(first), To: least(first), Reason: "the file is missing"}
		if first == from {
			d.From = meta.released.offset
		}
		if last > first {
			d.Reason = fmt.Sprintf("the file is missing, as are all files up to %s", q.file(last))
		}
		all = append(all, d)
	}

	next := from
	for _, s := range q.segments {
		if s.number > to {
			break
		}
		if s.number > next {
			gone(next, s.number-1)
		}
		next = s.number + 1
		switch end := least(s.number); {
		case s.size < end:
			all = append(all, &Damage{
				File: q.file(s.number), From: s.size, To: end,
				Reason: "the file is shorter than the queue's metadata records",
			})
		case s.size == 0 && s.number < to:
			all = append(all, &Damage{File: q.file(s.number), Reason: emptied})
		}
	}

	if meta.tail.offset == 0 {
		to-- // the last segment may not have been created yet
	}
	if next <= to {
		gone(next, to)
	}
	return all
}

const emptied = "the file is empty"

// reportMissing reports the results of missing together with lost, the number of lost messages,
// which is negative if unknown. It reports nothing if lost is 0: either an earlier Open has
// reported the loss, or a failed Put has left an empty segment.
func (q *Queue) reportMissing(missing []*Damage, lost int64) {
	if len(missing) == 0 || lost == 0 {
		return
	}
	q.unsettled = true
	q.countSkipped(lost)
	for _, d := range missing {
		switch {
		case lost < 0 && d.Reason == emptied:
			continue
		case lost < 0:
		case len(missing) == 1:
			d.Reason += fmt.Sprintf(", %d messages are missing", lost)
		default:
			d.Reason += fmt.Sprintf(", %d messages are missing in total", lost)
		}
		q.report(d)
	}
}

// settleAfterOpen schedules a write of the positions, so that the next Open does not report the same
// damage again.
func (q *Queue) settleAfterOpen() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.unsettled {
		q.changedLocked()
	}
}

// nextOf returns the number for the first segment of a queue that currently has none.
func (q *Queue) nextOf(meta state) int64 {
	n := max(meta.tail.segment, meta.released.segment)
	if meta.tail.offset > 0 || n == meta.released.segment && meta.released.offset > 0 {
		n++ // that number was already used
	}
	return n
}

// find fills in q.segments. complete is false if a segment that meta refers to is missing or
// truncated.
func (q *Queue) find(meta state, sound bool) (complete bool, err error) {
	add := func(number int64) (found bool, err error) {
		size, err := q.dir.Size(q.file(number))
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		q.segments = append(q.segments, &segment{number: number, size: size})
		return true, nil
	}

	from, to := meta.released.segment, meta.tail.segment
	complete = sound
	if to-from > maxProbe || to < from {
		complete = false
	}
	for n := from; complete && n <= to; n++ {
		found, err := add(n)
		if err != nil {
			return false, err
		}
		// The last segment may not have been created yet.
		complete = found || n == to && meta.tail.offset == 0
		if found {
			size := q.segments[len(q.segments)-1].size
			if n == from && size < meta.released.offset || n == to && size < meta.tail.offset || n < to && size == 0 {
				complete = false
				break
			}
		}
	}
	if !complete && q.begun {
		// The files do not match the meta file, so list the whole directory.
		q.segments = nil
		numbers, err := q.list()
		if err != nil {
			return false, err
		}
		known := int64(0) // segments that match the meta file
		for _, n := range numbers {
			if n < from {
				continue
			}
			found, err := add(n)
			if err != nil {
				return false, err
			}
			if found && n <= to {
				size := q.segments[len(q.segments)-1].size
				if (n > from || size >= meta.released.offset) && (n < to && size > 0 || n == to && size >= meta.tail.offset) {
					known++
				}
			}
		}
		return sound && to >= from && known == to-from+1, nil
	}
	// Look for segments that are newer than the meta file, or for all segments if there is no meta
	// file. Two consecutive missing numbers end the search, unless the caller has listed a later one.
	n := to + 1
	if !sound {
		n = 0
	}
	listed := slices.Sorted(slices.Values(q.o.Listed))
	for missing := 0; ; n++ {
		if missing >= 2 {
			i, _ := slices.BinarySearch(listed, n)
			if !sound || i == len(listed) {
				break
			}
			n = listed[i]
		}
		found, err := add(n)
		if err != nil {
			return false, err
		}
		missing++
		if found {
			missing = 0
		}
	}
	return complete, nil
}

// list returns the sorted numbers of all the queue's segments in the directory.
func (q *Queue) list() ([]int64, error) {
	names, err := q.dir.List()
	if err != nil {
		return nil, err
	}
	var numbers []int64
	for _, name := range names {
		digits, ok := strings.CutPrefix(name, q.name+".diskqueue.")
		if !ok {
			continue
		}
		digits, ok = strings.CutSuffix(digits, ".dat")
		if !ok {
			continue
		}
		n, err := strconv.ParseInt(digits, 10, 64)
		if err == nil && n >= 0 && n < 1<<60 && q.file(n) == name {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, nil
}

// removeStale removes the consumed segments numbered below first. A crash leaves them behind if it
// occurs between writing the positions and removing the segments, or before a failed removal is repeated.
func (q *Queue) removeStale(first int64) {
	numbers := slices.DeleteFunc(slices.Clone(q.o.Listed), func(n int64) bool { return n >= first })
	for n := first - 1; q.o.Listed == nil && n >= max(0, first-maxProbe); n-- {
		if _, err := q.dir.Size(q.file(n)); err != nil {
			break
		}
		numbers = append(numbers, n)
	}
	slices.Sort(numbers) // in this order, an interruption leaves no gap
	stale := make([]*segment, len(numbers))
	for i, n := range numbers {
		q.o.Log.Warn(fmt.Sprintf("DISKQUEUE(%s): removing a consumed segment", q.name), "file", q.file(n))
		stale[i] = &segment{number: n, gaps: gaps{loaded: true}} // its gap file may be outdated
		stale[i].checksummed.Store(true)                         // it may have a checksum file
	}
	if err := q.removeSegments(stale); err != nil {
		q.report(err)
		q.mu.Lock()
		defer q.mu.Unlock()
		q.changedLocked() // the next round repeats the removal
	}
}
