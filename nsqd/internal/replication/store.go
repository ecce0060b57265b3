package replication

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"iter"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"nsqraft/nsqd/internal/idset"
)

// entryHeader is the size of the length and the CRC-32C that precede an entry's records.
const entryHeader = 8

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errDamaged means that a store's files no longer match its ledger. It must be opened again.
var errDamaged = errors.New("a file of the copy is missing or damaged")

// A store holds one copy: a log of records in numbered segments. A body is stored once for all
// channels. The ledger is rebuilt from the log, so it lists only messages that can be read. A store
// is not safe for concurrent use.
type store struct {
	disk        Disk
	dir         string
	segmentSize int64
	ledger      ledger
	segments    []*segment     // oldest first
	next        int            // number of the next segment
	file        *SegmentFile   // of the last segment; nil if the next append starts a new one
	sealed      []*SegmentFile // earlier segments that may not be synced yet
	created     bool           // a segment was created since the last sync
	unsynced    int64          // bytes appended since the last sync
	dropped     int64          // bytes of the removed segments that a power failure may restore
	buffer      []byte

	// See store_passed.go.
	passed     ledger // the topics' finishes that no completed sync has followed
	nextAtSync int    // next at the start of the last completed sync

	failed    atomic.Bool // a sync has failed, so no later one can be trusted
	volatile  bool        // openStore could not sync the files
	truncated bool        // a segment was truncated before it was sealed, so its length may be correct again

	compacting     bool  // the last search of prepareReclaim found enough waste to rewrite a segment
	finishes       bool  // prepareReclaim is to search the segments, usually because a message was finished
	checkpointSize int64 // of the last checkpoint
}

// openStore reads the copy in dir, which need not exist. It skips a segment from its first damaged
// entry on, and reports whether it found any.
//
// The next append starts a new segment, so that nothing follows a damaged entry.
//
// openStore syncs the files, which a killed process may have left in the page cache only. If that fails, the
// store is volatile: it can still be read, but every sync after an append fails.
func openStore(disk Disk, dir string, segmentSize int64) (s *store, damaged bool, err error) {
	s = &store{disk: disk, dir: dir, segmentSize: segmentSize, ledger: make(ledger), passed: make(ledger), finishes: true}
	files, err := disk.List(dir)
	if err != nil {
		return nil, false, err
	}

	for _, f := range files { // sorted by name, and so oldest first
		digits, isLog := strings.CutSuffix(f.Name, ".log")
		number, err := strconv.Atoi(digits)
		if !isLog || err != nil { // not a segment, such as factsFile
			continue
		}

		// The file is synced before it is read. The primary does not send a message again that the ledger lists, so
		// the ledger should list only durable ones. One failure makes the store volatile, so no further sync is tried.
		s.volatile = s.volatile || disk.SyncFile(path.Join(dir, f.Name)) != nil
		content, err := disk.ReadFile(path.Join(dir, f.Name))
		if err != nil {
			return nil, false, err
		}

		seg := &segment{name: f.Name, size: int64(len(content)), queues: make(map[string]*extent)}
		s.segments = append(s.segments, seg)
		s.next = max(s.next, number+1)
		var offset int64
		for records, err := range entries(content) {
			if errors.Is(err, errDamaged) { // the ledger then lacks the rest, so the primary sends it again
				damaged = true
				break
			}
			if err != nil { // the checksum is correct, so a later version may have written the entry
				return nil, false, fmt.Errorf("read %s: %w", path.Join(dir, f.Name), err)
			}
			s.index(seg, offset, records)
			offset += entryHeader + int64(binary.BigEndian.Uint32(content[offset:]))
		}
	}

	s.volatile = s.volatile || s.syncNames() != nil
	return s, damaged, nil
}

// syncNames makes the names of the segments and of their directory durable.
func (s *store) syncNames() error {
	if _, err := s.disk.FS.Stat(s.disk.path(s.dir)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(s.disk.SyncDir(s.dir), s.disk.SyncDir(path.Dir(s.dir)))
}

// entries yields the records of each entry in a segment. It ends with errDamaged at an incomplete
// or corrupt entry, and at an endMark that is followed by anything but zeros.
func entries(b []byte) iter.Seq2[[]record, error] {
	return func(yield func([]record, error) bool) {
		for len(b) > 0 {
			if rest, marked := bytes.CutPrefix(b, []byte(endMark)); marked && len(bytes.TrimLeft(rest, "\x00")) == 0 {
				return
			}
			if len(b) <= entryHeader || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-entryHeader) {
				yield(nil, errDamaged)
				return
			}
			content := b[entryHeader : entryHeader+int(binary.BigEndian.Uint32(b))]
			if len(content) == 0 || crc32.Checksum(content, castagnoli) != binary.BigEndian.Uint32(b[4:]) {
				yield(nil, errDamaged)
				return
			}
			b = b[entryHeader+len(content):]
			if !yield(decodeRecords(content)) {
				return
			}
		}
	}
}

// index applies the records of seg's next entry, which starts at the offset.
func (s *store) index(seg *segment, offset int64, records []record) {
	seg.beginEntry(offset)
	for _, r := range records {
		if r.kind == recordUnfinished || r.kind == recordLost { // only a body makes a message unfinished here
			continue
		}
		s.ledger.apply(r)
		s.finishes = s.finishes || r.kind == recordFinish
		if r.kind == recordPut {
			seg.add(r)
		}
	}
}

// append stores and applies records, whose encoding is encoded. After an error, only the first of them,
// or of their messages, may be applied.
//
// Records that exceed a segment are spread over several, because a compaction needs the space of a whole
// segment, which no budget covers.
func (s *store) append(encoded []byte, records []record) error {
	if int64(len(encoded)) <= s.segmentSize {
		return s.appendEntry(encoded, records)
	}
	var entry []byte
	var parts []record
	for _, r := range records {
		for part := range r.split(int(s.segmentSize)) {
			before := len(entry)
			entry = part.appendTo(entry)
			if int64(len(entry)) > s.segmentSize {
				if err := s.appendEntry(entry[:before], parts); err != nil {
					return err
				}
				entry, parts = slices.Delete(entry, 0, before), nil
			}
			parts = append(parts, part)
		}
	}
	return s.appendEntry(entry, parts)
}

// appendEntry writes one entry to the last segment, and applies records to the ledger and the index. An entry
// consists of a length, a checksum and encoded, which is the encoding of the records. It is not durable before the
// next sync. After an error, no record is applied.
func (s *store) appendEntry(encoded []byte, records []record) error {
	if len(encoded) == 0 {
		return nil
	}
	if s.volatile { // the earlier files may not be durable, so no sync may report the copy as safe
		s.failed.Store(true)
	}

	if s.file == nil {
		name := fmt.Sprintf("%012d.log", s.next)
		s.next++
		f, err := s.disk.CreateSegment(path.Join(s.dir, name))
		if err != nil {
			return err
		}
		s.file, s.created = f, true
		s.segments = append(s.segments, &segment{name: name, queues: make(map[string]*extent)})
	}

	b := binary.BigEndian.AppendUint32(s.buffer[:0], uint32(len(encoded)))
	b = append(binary.BigEndian.AppendUint32(b, crc32.Checksum(encoded, castagnoli)), encoded...)
	if cap(b) <= 2*requestSize { // one large message must not leave a large buffer behind
		s.buffer = b
	}

	seg := s.segments[len(s.segments)-1]
	offset := seg.size
	n, err := s.file.Append(b)
	seg.size += int64(n)
	s.unsynced += int64(n)
	partial := err != nil && n > 0 // a reader stops at such an entry, so nothing may follow it
	if partial || seg.size >= s.segmentSize {
		s.seal() // the next entry starts a new segment
	}
	if err == nil {
		s.index(seg, offset, records)
	}
	return err
}

// write is append for records that are not encoded yet.
func (s *store) write(records ...record) error {
	var encoded []byte
	for i := range records {
		r := &records[i]
		encoded = r.appendTo(encoded)
		if r.kind == recordPut {
			r.keys, _ = keysOf(nil, r.frames)
		}
	}
	return s.append(encoded, records)
}

// fillAhead prepares the open segment for further syncs of as many bytes as are unsynced now. See endMark.
func (s *store) fillAhead() {
	if s.file != nil {
		s.file.fill(s.unsynced, s.segmentSize-s.file.end)
	}
}

func (s *store) seal() {
	if s.file != nil {
		s.file.trim()
		s.truncated = s.truncated || s.file.check() != nil
		s.segments[len(s.segments)-1].size = s.file.length // if zeros are left, check must expect them
		s.sealed, s.file = append(s.sealed, s.file), nil
	}
}

// beginSync returns a function that makes all earlier appends durable. That function may run
// concurrently with the store's methods, except close and another such function. After an error,
// the store must be opened again.
func (s *store) beginSync() func() error {
	sealed := s.sealed
	open := s.file
	created := s.created
	if s.unsynced == 0 {
		open = nil
	}
	s.sealed = nil
	s.created = false
	s.unsynced = 0
	return func() (err error) {
		for _, f := range sealed {
			err = errors.Join(err, f.SyncData(), f.Close())
		}
		if open != nil {
			err = errors.Join(err, open.SyncData())
		}
		if created {
			err = errors.Join(err, s.disk.SyncDir(s.dir))
		}
		if err != nil {
			s.failed.Store(true)
		} else if s.failed.Load() {
			err = errDamaged
		}
		return err
	}
}

// sync makes all earlier appends durable. After an error, the store must be opened again.
func (s *store) sync() error {
	err := s.beginSync()()
	if err == nil {
		s.writePassed(s.passed, s.next)
	}
	return err
}

func (s *store) close() error {
	var err error
	if len(s.passed) > 0 {
		err = s.sync()
	}
	s.seal()
	return cmp.Or(err, s.beginSync()())
}

// check returns errDamaged if a segment was removed or truncated.
func (s *store) check() error {
	files, err := s.disk.List(s.dir)
	if err != nil {
		return err
	}
	sizes := make(map[string]int64, len(files))
	for _, f := range files {
		sizes[f.Name] = f.Size
	}
	if s.truncated || slices.ContainsFunc(s.segments, func(seg *segment) bool { return sizes[seg.name] < seg.size }) {
		return errDamaged
	}
	if s.file != nil { // its entries may already reach beyond a truncation
		return s.file.check()
	}
	return nil
}

// live returns the keys of the unfinished messages in seg, by queue.
func (s *store) live(seg *segment) map[string]*idset.Set {
	live := make(map[string]*idset.Set)
	for queue, e := range seg.queues {
		if a := s.ledger[queue]; a != nil {
			if keys := e.keys.Intersect(&a.unfinished); !keys.Empty() {
				live[queue] = keys
			}
		}
	}
	return live
}
