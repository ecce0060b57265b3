package diskqueue

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"nsqraft/nsqd/internal/datadir"
)

// Open rebuilds a queue from the meta file and the segments. They can disagree: the meta file is usually behind the
// segments after a crash, and either can be missing or damaged. Scanning all segments would always give the right
// depth, but would make the start of a large queue slow. Open therefore follows these rules:
//
//   - It relies on the meta file only as far as the sizes of the segments confirm it, and scans everything else.
//   - Without a valid read position, it reads every segment that it finds. That repeats messages, but loses none.
//   - It removes only the segments before a valid read position, and a torn write at the end of a segment.

// maxMeta bounds the meta file: five numbers of at most 20 digits.
const maxMeta = 256

// maxProbe is the maximum number of segments that Open looks up by name. With more segments, or if
// one is missing, it lists the directory instead. Listing is avoided because it is slow when
// thousands of queues each list thousands of files.
const maxProbe = 1 << 10

// A state is the content of the meta file.
type state struct {
	depth    int64 // messages between the two positions
	released Position
	tail     Position
}

// stateLocked returns the content of the meta file.
func (q *Queue) stateLocked() state {
	if q.Logged() {
		return q.storedLocked(q.wholeStateLocked())
	}
	return q.wholeStateLocked()
}

// wholeStateLocked is stateLocked with the messages that are only in a log.
func (q *Queue) wholeStateLocked() state {
	return state{depth: q.depth + q.holding, released: q.releasedLocked(), tail: q.tailLocked()}
}

// String returns the state in the format of the meta file.
func (s state) String() string {
	return fmt.Sprintf("%d\n%d,%d\n%d,%d\n", s.depth, s.released.Segment, s.released.Offset, s.tail.Segment, s.tail.Offset)
}

// truncated reports whether seg is shorter than the positions require. seg must be one of the segments from the
// released position to the tail.
func (s state) truncated(seg *segment) bool {
	if seg.number == s.released.Segment && seg.size < s.released.Offset {
		return true
	}
	if seg.number == s.tail.Segment {
		return seg.size < s.tail.Offset
	}
	return seg.size == 0 // a segment before the tail was created for at least one message
}

// firstUnused returns the lowest segment number to which the positions prove no write.
func (s state) firstUnused() int64 {
	if s.tail.Offset > 0 {
		return s.tail.Segment + 1
	}
	return s.tail.Segment
}

// parseState parses a meta file. In a valid state, the released position is never after the tail.
func parseState(text []byte) (s state, err error) {
	text = bytes.TrimRight(text, "\x00") // a crash can interrupt datadir.StoreOrEmpty after it has extended the file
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
	for i, into := range []*int64{&s.released.Segment, &s.released.Offset, &s.tail.Segment, &s.tail.Offset} {
		if *into, err = strconv.ParseInt(fields[i], 10, 64); err != nil {
			return state{}, err
		}
		if *into < 0 || *into > 1<<60 {
			return state{}, fmt.Errorf("position %d is out of range", *into)
		}
	}

	if s.tail.Before(s.released) {
		return state{}, fmt.Errorf("the read position %d,%d is beyond the write position %d,%d",
			s.released.Segment, s.released.Offset, s.tail.Segment, s.tail.Offset)
	}
	return s, nil
}

// writeMeta atomically replaces the meta file. The caller runs a round, so calls do not overlap.
func (q *Queue) writeMeta(s state, u datadir.Urgency) error {
	q.mu.Lock()
	wasBare := q.bare
	q.bare = q.Logged() && s.bare() // before the write, so that a spill during it counts
	q.mu.Unlock()

	err := q.saveGaps(s.released.Segment) // with the new positions, Open could no longer determine them
	switch {
	case err != nil:
	case wasBare && s.bare(): // only the number of the next segment has changed, which the stream has
		err = q.stream.Sync(true, u)
	default:
		err = q.retry(maxMeta, func() error { return q.replaceMeta(s, u) })
	}

	// A recovery would miss the files that the log still refers to, so they stay. Only a full disk needs their removal.
	q.uncommitted = nil
	if q.Logged() && !datadir.IsFull(err) {
		q.uncommitted = err
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if err != nil {
		q.bare = q.bare && wasBare
		return fmt.Errorf("write positions of disk queue %s: %w", q.name, err)
	}

	// Positions or gaps that have changed during the write need another one.
	q.moved = q.stateLocked() != s || q.holdsRunLocked() ||
		slices.ContainsFunc(q.segments[q.indexLocked(s.released.Segment):], func(s *segment) bool { return s.gaps.changed })
	return nil
}

// replaceMeta atomically gives the meta file the content s. Without a log, a power failure can bring back the
// previous content until the directory is synced. That only repeats messages; see also syncBeforeRemoval.
func (q *Queue) replaceMeta(s state, u datadir.Urgency) error {
	if q.Logged() {
		var await func(datadir.Urgency) error
		q.writeLoggedMeta(s, func(path string, content []byte) error { // cannot fail
			await = q.dir.journal().Replace(path, content)
			return nil
		})
		return await(u) // which may linger, and so must not keep a spill from recording its segment
	}

	err := q.replaceText(q.meta(), []byte(s.String()))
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
		// If a power failure brought back the old positions, the missing numbers after them would hide later segments.
		err = errors.Join(f.Truncate(0), f.Sync())
		f.Close()
	}
	if err != nil {
		q.report(fmt.Errorf("reset positions of disk queue %s: %w", q.name, err))
	}
}

// A storedMeta is the meta file as Open has found it. A missing or empty file is neither valid nor corrupt.
type storedMeta struct {
	state   // zero unless valid
	valid   bool
	corrupt bool
}

// readMeta reads the meta file. It reports a corrupt file, but returns no error for it, because the segments can
// be read without it.
func (q *Queue) readMeta() (storedMeta, error) {
	text, err := q.dir.Read(q.meta(), maxMeta)
	if errors.Is(err, fs.ErrNotExist) {
		return storedMeta{}, nil
	}
	if err != nil {
		return storedMeta{}, err
	}

	q.begun = true
	if len(text) == 0 { // see create and forgetMeta
		return storedMeta{}, nil
	}
	q.hasMeta = true
	s, err := parseState(text)
	if err != nil {
		q.report(&Damage{File: q.meta(), To: int64(len(text)), Reason: err.Error() + "; all segments are read from the beginning"})
		q.unsettled = true
		return storedMeta{corrupt: true}, nil
	}
	return storedMeta{state: s, valid: true}, nil
}

// recover rebuilds the queue's state from its files for Open, by the rules at the top of this file. The queue is not
// in use yet, so recover needs no lock.
func (q *Queue) recover() error {
	// A queue that has failed to close can leave uncommitted puts in its stream. They may be rewrites, whose earlier
	// records this queue would take for consumed ones.
	if q.Logged() {
		if err := q.stream.Sync(false, datadir.Now); err != nil {
			return err
		}
	}

	meta, err := q.readMeta()
	if err != nil {
		return err
	}
	if q.Logged() {
		meta = q.adoptLogged(meta)
	}
	// q.find fills in q.segments. It omits the segments before a valid released position, although their files may
	// still exist. complete means that the positions are valid, and that no segment to which they refer is missing or
	// truncated.
	complete, err := q.find(meta)
	if err != nil {
		return err
	}
	if err := q.findChecksums(meta.tail); err != nil {
		return err
	}

	// Only valid positions can prove that data is missing, and only if they are not outdated. q.forgotten detects
	// outdated ones: the log has supplied an old copy of the meta file, which still refers to segments that the
	// earlier process had consumed and removed.
	var missing []*Damage
	if meta.valid && !complete && !q.forgotten(meta.state) {
		missing = q.missing(meta.state)
	}
	if len(q.segments) > 0 {
		return q.recoverSegments(meta, complete, missing)
	}

	// q.segments is empty, so the queue starts empty. If data is missing, all messages that meta counts are lost.
	q.next = meta.firstUnused()
	q.head = Position{Segment: q.next}
	// The meta file must be rewritten if it is corrupt or differs from the empty queue. A missing or empty file leaves
	// q.hasMeta false, and has no positions to correct.
	q.moved = q.hasMeta && (!meta.valid || meta.state != q.stateLocked())
	q.reportMissing(missing, meta.depth)
	if complete { // the positions are confirmed, so any files that q.find has omitted are consumed
		q.removeStale(meta.released.Segment)
	}
	return nil
}

// recoverSegments completes recover for a queue that has segments. complete means that the positions in meta are
// valid, and that no segment to which they refer is missing or truncated. missing lists the data that the meta file
// refers to but the segments lack.
func (q *Queue) recoverSegments(meta storedMeta, complete bool, missing []*Damage) error {
	first, last := q.segments[0], q.segments[len(q.segments)-1]

	// The last segments may be missing. A new one must still follow the recorded positions, or the next Open could
	// mistake its messages for consumed ones.
	q.next = max(meta.firstUnused(), last.number+1)

	// The next Put starts a new segment, because an fsync of the earlier process may have failed. On ext4, later
	// writes to the same block would then be lost although their own fsync succeeds. A new segment also keeps
	// messages with and without checksums apart.
	q.sealed = true

	q.head = meta.released // zero without valid positions
	switch {
	case first.number != q.head.Segment:
		// The segment of the head does not exist, so reading starts with the first one that does.
		q.head = Position{Segment: first.number}
	case q.head.Offset > first.size:
		// The file was truncated below the read position, so nothing in it is left to read.
		q.head.Offset = first.size
	}

	// The recorded depth counts the messages between the recorded positions. It is trusted only if all their data is
	// present, and if reading starts at the recorded position. A negative depth is unknown.
	trusted := complete && meta.depth >= 0 && meta.released == q.head
	lost, err := q.countMessages(meta, trusted, len(missing) > 0)
	if err != nil {
		return err
	}
	q.advanceLocked()
	q.moved = !meta.valid || q.stateLocked() != meta.state // the meta file must be rewritten
	q.reportMissing(missing, lost)

	// removeStale deletes the segments before the released position. Only the meta file states that they are
	// consumed, so the other files must confirm its positions. They do so if at least one segment between the
	// positions exists.
	hasRecordedSegment := meta.valid && first.number <= meta.tail.Segment
	if hasRecordedSegment {
		q.removeStale(meta.released.Segment)
	}
	return nil
}

// countMessages scans the segments for Open, and sets the depth and the message count of each segment. trusted means
// that the depth in meta is correct. countMessages then scans only the data after the recorded tail, because the
// earlier data may be very large. Otherwise it scans from the head.
//
// With countLost, the result lost is the number of messages that meta counts but the segments lack. Without
// countLost, lost is meaningless. trusted and countLost are never both true.
func (q *Queue) countMessages(meta storedMeta, trusted, countLost bool) (lost int64, err error) {
	scanFrom := q.head
	if trusted {
		scanFrom = meta.tail
		q.depth = meta.depth
	}
	lost = meta.depth

	// A gap after the recorded tail can be a torn write. There are two exceptions, in which every gap counts as
	// corruption. With Restored, the recovery of a log has removed all torn writes. With a corrupt meta file, it is
	// unknown which data was synced.
	newer := unrecorded{from: meta.tail, unsynced: !q.o.Restored && !meta.corrupt}

	for _, s := range q.segments {
		// With trusted, the unread messages before scanFrom are not scanned. The meta file has only their total, so
		// the count of a segment that starts before scanFrom stays unknown. Without trusted, scanFrom is the head, and
		// the messages before it are consumed.
		hasUnscanned := trusted && Position{Segment: s.number}.Before(scanFrom)
		if hasUnscanned {
			s.left = unknown
		}
		if s.number < scanFrom.Segment {
			continue
		}

		offset := int64(0)
		if s.number == scanFrom.Segment {
			offset = scanFrom.Offset
		}
		n, err := q.survey(s, offset, newer) // n is the number of messages from offset on
		if err != nil {
			return 0, err
		}
		q.depth += n
		if !hasUnscanned {
			s.left = n
		}

		if countLost {
			recorded, err := q.countRecorded(s, n, meta.tail) // those before the recorded tail, which meta.depth includes
			if err != nil {
				return 0, err
			}
			lost -= recorded
		}
	}
	return lost, nil
}

// countRecorded returns how many of the n unread messages of s precede the recorded tail. The recorded depth
// includes only those.
func (q *Queue) countRecorded(s *segment, n int64, tail Position) (int64, error) {
	switch {
	case s.number > tail.Segment:
		return 0, nil
	case s.number == tail.Segment && s.size > tail.Offset:
		return q.count(s, q.offsetIn(s), tail.Offset)
	}
	return n, nil
}

// forgotten reports whether meta comes from a log that has missed a forgetMeta or a storeMetaPastLog, because its
// commits were failing. The first segments are then absent because they were consumed.
func (q *Queue) forgotten(meta state) bool {
	text, err := datadir.ReadFile(q.o.FS, q.dir.path(q.meta())) // the file itself
	emptied := (err == nil && len(text) == 0) || errors.Is(err, fs.ErrNotExist)
	stored, _ := parseState(text) // the zero state is never ahead
	ahead := stored.released.Segment > meta.released.Segment
	return (emptied || ahead) && (len(q.segments) == 0 || q.segments[0].number > meta.released.Segment)
}

// offsetIn returns the offset of the first unread byte in s.
func (q *Queue) offsetIn(s *segment) int64 {
	if s.number == q.head.Segment {
		return q.head.Offset
	}
	return 0
}

// missing returns the data that meta refers to but q.segments lack, in order. The result has one Damage for each run
// of missing files, and one for each file that is too short.
//
// It uses only the sizes of the files, and meta records no size for the segments between its two positions. If such a
// segment was truncated but is not empty, the loss goes unnoticed until Next reads that segment.
func (q *Queue) missing(meta state) (all []*Damage) {
	if meta.released == meta.tail {
		return nil // there was nothing to read
	}

	from, to := meta.released.Segment, meta.tail.Segment
	// least returns the minimum size of segment n, which is the offset of the position that meta has in n, or else 0.
	// If both positions are in n, the tail applies, because it is the later one.
	least := func(n int64) int64 {
		switch n {
		case to:
			return meta.tail.Offset
		case from:
			return meta.released.Offset
		}
		return 0
	}
	// gone adds one Damage for the missing segments from first to last. Its byte range refers to the file of first. The
	// range is empty unless first is the tail's segment, because meta does not record where any other segment ends.
	gone := func(first, last int64) {
		d := &Damage{File: q.file(first), To: least(first), Reason: "the file is missing"}
		if first == from { // the bytes before the released position were consumed, and are no loss
			d.From = meta.released.Offset
		}
		if last > first {
			d.Reason = fmt.Sprintf("the file is missing, as are all files up to %s", q.file(last))
		}
		all = append(all, d)
	}

	next := from // the number that the next segment should have
	for _, s := range q.segments {
		if s.number > to { // s is newer than the meta file, which requires nothing of it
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
		case s.size == 0 && s.number < to: // a segment before the tail was created for at least one message
			all = append(all, &Damage{File: q.file(s.number), Reason: emptied})
		}
	}

	// The loop has found the missing files that precede an existing one. The files from next to the last segment with a
	// recorded message are missing too.
	if meta.tail.Offset == 0 {
		to-- // the tail's segment has no recorded message, and may not have been created yet
	}
	if next <= to {
		gone(next, to)
	}
	return all
}

// emptied is the Damage.Reason for an empty segment before the tail.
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
			continue // a failed Put can leave an empty segment, so only a count could prove a loss
		case lost < 0: // the report has no number
		case len(missing) == 1:
			d.Reason += fmt.Sprintf(", %d messages are missing", lost)
		default:
			d.Reason += fmt.Sprintf(", %d messages are missing in total", lost)
		}
		q.report(d)
	}
}

// settleAfterOpen schedules a write of the positions, so that the next Open does not report the same
// damage again. With a log, it also does so for any outdated positions, which may omit a segment; see spill.go.
func (q *Queue) settleAfterOpen() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.unsettled || (q.Logged() && q.moved) {
		q.changedLocked()
	}
	q.runs = nil
}

// find fills in q.segments with the existing segments from the released position on, in order. complete reports that
// meta is valid, and that no segment it refers to is missing or truncated.
//
// find looks the segments up by name where it can, because listing the directory is slow; see maxProbe.
func (q *Queue) find(meta storedMeta) (complete bool, err error) {
	if meta.valid && meta.tail.Segment-meta.released.Segment <= maxProbe {
		if complete, err = q.probeRecorded(meta.state); err != nil {
			return false, err
		}
	}

	switch {
	case complete:
		// A crash can leave segments that are newer than the meta file.
		return true, q.probeFrom(meta.tail.Segment+1, q.o.Listed)
	case q.begun:
		// A meta file exists, but is unusable, disagrees with the files or refers to too many of them. Only a
		// listing finds all segments, whatever their numbers are.
		return q.findListed(meta)
	default:
		// Without a meta file, the queue is normally new, which must not cost a listing. Its first segment
		// would have the number 0.
		return false, q.probeFrom(0, nil)
	}
}

// probeRecorded adds the segments from the released position to the tail, and reports whether all are present and
// long enough. It stops at the first one that is not.
func (q *Queue) probeRecorded(meta state) (complete bool, err error) {
	for n := meta.released.Segment; n <= meta.tail.Segment; n++ {
		s, err := q.addSegment(n)
		switch {
		case err != nil:
			return false, err
		case s == nil:
			notCreatedYet := n == meta.tail.Segment && meta.tail.Offset == 0
			return notCreatedYet, nil
		case meta.truncated(s):
			return false, nil
		}
	}
	return true, nil
}

// probeFrom adds the segments with the numbers from first on. One missing file does not hide the later ones. Two
// consecutive missing files end the search, unless listed has a later number; see Options.Listed.
func (q *Queue) probeFrom(first int64, listed []int64) error {
	listed = slices.Sorted(slices.Values(listed))
	misses := 0
	for n := first; ; n++ {
		if misses >= 2 {
			i, _ := slices.BinarySearch(listed, n)
			if i == len(listed) {
				return nil
			}
			n = listed[i]
		}

		s, err := q.addSegment(n)
		switch {
		case err != nil:
			return err
		case s == nil:
			misses++
		default:
			misses = 0
		}
	}
}

// findListed is find with a listing of the directory. It replaces q.segments.
func (q *Queue) findListed(meta storedMeta) (complete bool, err error) {
	q.segments = nil
	numbers, err := q.list()
	if err != nil {
		return false, err
	}

	from, to := meta.released.Segment, meta.tail.Segment
	var intact int64 // of the segments that meta refers to
	for _, n := range numbers {
		if n < from { // it is consumed; see removeStale
			continue
		}
		s, err := q.addSegment(n)
		if err != nil {
			return false, err
		}
		if s != nil && n <= to && !meta.truncated(s) {
			intact++
		}
	}
	return meta.valid && intact == to-from+1, nil
}

// addSegment appends the segment with the number to q.segments, and returns it. It returns nil if the file does not
// exist.
func (q *Queue) addSegment(number int64) (*segment, error) {
	size, err := q.dir.Size(q.file(number))
	run := q.runs[number]
	if run != nil { // the file may be missing, or have the remains of an interrupted spill
		size, err = run.View().Size(), nil
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	s := &segment{number: number, size: size, run: run}
	q.segments = append(q.segments, s)
	return s, nil
}

// list returns the sorted numbers of all the queue's segments in the directory.
func (q *Queue) list() ([]int64, error) {
	names, err := q.dir.List()
	if err != nil {
		return nil, err
	}
	numbers := slices.Collect(maps.Keys(q.runs))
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
		inRange := err == nil && n >= 0 && n < 1<<60
		if inRange && q.file(n) == name { // ParseInt also accepts spellings that the queue never uses
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return slices.Compact(numbers), nil
}

// removeStale removes the consumed segments numbered below first. A crash leaves them behind if it
// occurs between writing the positions and removing the segments, or before a failed removal is repeated.
func (q *Queue) removeStale(first int64) {
	numbers := slices.DeleteFunc(slices.Clone(q.o.Listed), func(n int64) bool { return n >= first })
	// Without a list, the search goes back from the read position to the first missing file.
	for n := first - 1; q.o.Listed == nil && n >= max(0, first-maxProbe); n-- {
		if _, err := q.dir.Size(q.file(n)); err != nil {
			break
		}
		numbers = append(numbers, n)
	}
	if len(numbers) > 0 && q.Logged() && q.stream.Sync(true, datadir.Now) != nil {
		return // the last commit may still refer to them, and the next Open removes them otherwise
	}

	slices.Sort(numbers) // the oldest is removed first, so that this search finds the rest after an interruption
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

// UnusedSegment returns a segment number after all those of a queue that is not open. It requires Options.Listed.
func UnusedSegment(dir, name string, o Options) (int64, error) {
	meta, err := newQueue(dir, name, o).readMeta()
	return max(meta.firstUnused(), slices.Max(slices.Concat(o.Listed, []int64{-1}))+1), err
}
