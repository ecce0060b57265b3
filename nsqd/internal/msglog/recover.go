package msglog

import (
	"bytes"
	"path/filepath"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/varint"
)

// A Recovery is the last commit of a stored log. The zero value stands for a directory without a log.
type Recovery struct {
	// Damaged means that a part of a completed commit is unreadable. The positions may then be outdated, so New
	// requires Relocate.
	Damaged bool

	id         uint64
	generation uint64 // the highest in any block or end mark
	file       int    // the file of the last commit
	streams    map[string]*recoveredStream
	small      map[string][]byte // nil for a removed file
}

type recoveredStream struct {
	released, stored Position
	appends          []recoveredAppend // in order
}

type recoveredAppend struct {
	at   Position
	body *Body
}

// Found reports whether the directory had a log with at least one commit.
func (r Recovery) Found() bool { return r.generation > 0 }

// Unstored returns the bytes of each stream that are neither released nor stored. It omits the streams that have none.
func (r Recovery) Unstored() map[string][][]byte {
	parts := make(map[string][][]byte)
	for name, s := range r.streams {
		for _, a := range s.appends {
			if data := a.from(s.released); len(data) > 0 {
				parts[name] = append(parts[name], data)
			}
		}
	}
	return parts
}

// from returns the bytes of the append from a position on. The position is not in a later segment.
func (a recoveredAppend) from(p Position) []byte {
	if a.at.Segment != p.Segment {
		return a.body.Data
	}
	return a.body.Data[min(max(0, p.Offset-a.at.Offset), int64(len(a.body.Data))):]
}

// Relocate is for a log whose positions no longer describe the files. It moves the Unstored bytes of the given streams
// to new positions, and forgets all else. count returns the number of messages in the rest of a partly released append.
func (r *Recovery) Relocate(places map[string]Position, count func([]byte) int) {
	old := r.streams
	r.streams, r.small = make(map[string]*recoveredStream), nil
	for name, at := range places {
		s := new(recoveredStream)
		r.streams[name] = s
		for _, a := range old[name].appends {
			data := a.from(old[name].released)
			if len(data) < len(a.body.Data) {
				a.body = &Body{Data: data, Messages: int64(count(data))}
			}
			if len(data) > 0 {
				s.appends = append(s.appends, recoveredAppend{at, a.body})
				at.Offset += int64(len(data))
			}
		}
	}
}

// Recover reads the log in dir. It changes no file, and needs no disk space.
func Recover(fsys datadir.FS, dir string) (Recovery, error) {
	files, badSector, err := datadir.ReadLog(fsys, dir, FileNames)
	if err != nil {
		return Recovery{}, err
	}
	r := parse(files)
	r.Damaged = r.Damaged || badSector // it may hide the last commit
	if r.Damaged {
		// A lost end record joins two streams with one name, so an offset can be within a message of the earlier one.
		for _, s := range r.streams {
			s.released.Offset = 0
		}
	}
	return r, nil
}

// A block is an intact block at its position in a generation.
type block struct {
	header
	at    int64
	bytes []byte
}

// parse returns the last commit in the contents of the log's files.
func parse(files [2][]byte) (r Recovery) {
	// Only these offsets cannot be within a message, so only they prove the ID.
	var mark header // the latest one
	for _, b := range files {
		first, _ := parseBlock(b[min(len(b), firstBlock):], r.id)
		m, _ := parseBlock(b, max(r.id, first.id))
		r.id = max(r.id, first.id, m.id)
		if m.generation > mark.generation {
			mark = m
		}
	}
	if r.id == 0 {
		return r
	}

	r.generation = mark.generation
	var blocks []block
	var length int64
	for i, b := range files {
		found := newestBlocks(b[min(len(b), firstBlock):], r.id)
		if len(found) == 0 {
			continue
		}
		generation := found[0].generation
		r.generation = max(r.generation, generation)
		if n := committedLength(found, mark); n > 0 && (blocks == nil || generation > blocks[0].generation) {
			blocks, length, r.file = found, n, i
		}
	}
	if blocks == nil {
		return Recovery{Damaged: mark.generation > 0}
	}

	// Both files are durable before the first commit, and a lost one may have had the newest generation.
	r.Damaged = mark.generation > blocks[0].generation || len(files[0]) == 0 || len(files[1]) == 0
	r.apply(blocks, length)
	return r
}

// newestBlocks returns the intact blocks of the highest generation in b. The files are reused, so b has older ones too.
func newestBlocks(b []byte, id uint64) (blocks []block) {
	for at := 0; ; {
		i := bytes.Index(b[at:], magic)
		if i < 0 {
			return blocks
		}
		at += i
		h, content := parseBlock(b[at:], id)
		if len(blocks) > 0 && h.generation > blocks[0].generation {
			blocks = nil
		}
		if content != nil && (blocks == nil || h.generation == blocks[0].generation) {
			blocks = append(blocks, block{h, int64(at), content})
		}
		at += max(len(content), 1)
	}
}

// committedLength returns the position after the last completed commit of a generation. A commit begins only after the
// previous one is durable. The last one may be torn, which is normal after a crash, and counts only if it is whole.
func committedLength(blocks []block, mark header) int64 {
	length := blocks[len(blocks)-1].commit
	next := length
	for _, b := range blocks {
		if b.at == next {
			next += int64(len(b.bytes))
			if b.last {
				length = next
			}
		}
	}
	if mark.generation == blocks[0].generation {
		return max(length, mark.commit)
	}
	return length
}

// apply applies the records in the first length bytes of a generation.
func (r *Recovery) apply(blocks []block, length int64) {
	r.streams, r.small = make(map[string]*recoveredStream), make(map[string][]byte)
	bodies := make(map[int64]*Body) // by the position of their records
	var readable int64
	for _, b := range blocks {
		if b.at >= length {
			break
		}
		readable += int64(len(b.bytes))
		d := varint.Reader{Rest: b.bytes[headerSize:]}
		for len(d.Rest) > 0 {
			r.applyRecord(&d, b.at+int64(len(b.bytes)-len(d.Rest)), bodies)
		}
		r.Damaged = r.Damaged || d.Invalid
	}
	r.Damaged = r.Damaged || readable < length

	// The remaining bodies must not retain the whole file.
	copied := make(map[*Body]bool)
	for _, s := range r.streams {
		for _, a := range s.appends {
			if !copied[a.body] {
				a.body.Data, copied[a.body] = bytes.Clone(a.body.Data), true
			}
		}
	}
}

// applyRecord applies the next record of d, which is at the given position of its generation.
func (r *Recovery) applyRecord(d *varint.Reader, record int64, bodies map[int64]*Body) {
	kind := d.Number()
	if kind == kindBody {
		bodies[record] = &Body{Messages: d.Number(), Data: d.Bytes()}
		return
	}

	name := string(d.Bytes())
	switch {
	case !filepath.IsLocal(name) || filepath.Base(name) != name:
		d.Fail()
	case kind == kindStream:
		if r.streams[name] == nil {
			r.streams[name] = new(recoveredStream)
		}
		r.streams[name].apply(d, record, bodies)
	case kind == kindEnd:
		delete(r.streams, name)
		delete(r.small, name)
	case kind == kindContent:
		r.small[name] = bytes.Clone(d.Bytes())
	case kind == kindRemoved:
		r.small[name] = nil
	default:
		d.Fail()
	}
}

// apply applies the fields of a stream's record that follow its name.
func (s *recoveredStream) apply(d *varint.Reader, record int64, bodies map[int64]*Body) {
	released, stored, at := readPosition(d), readPosition(d), readPosition(d)
	for n := d.Number(); n > 0 && !d.Invalid; n-- {
		if body := bodies[record-d.Number()]; body != nil { // otherwise its block is damaged
			s.appends = append(s.appends, recoveredAppend{at, body})
			at.Offset += int64(len(body.Data))
		} else {
			at.Offset = 1 << 60 // the later offsets are unknown, so only the end of the segment releases those bodies
		}
	}

	s.released, s.stored = released, stored
	for len(s.appends) > 0 && (s.appends[0].at.Segment < released.Segment || s.appends[0].at.before(stored)) {
		s.appends = s.appends[1:]
	}
}
