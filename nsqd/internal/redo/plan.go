package redo

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/varint"
)

// ErrDamaged means that a completed commit is unreadable. Such a log cannot be applied, because it would undo
// that commit and all later ones.
var ErrDamaged = errors.New("the redo log is damaged")

// A plan is the committed state of the files, as a stored log describes it.
type plan struct {
	last  header // of the last commit; zero if there is none
	files map[string]*content
	small map[string][]byte // nil for a removed file
}

// content is the committed state of one file.
type content struct {
	size    int64
	extents []extent // in the order of their offsets
}

// An extent is a logged write.
type extent struct {
	offset int64
	data   []byte
}

func (e extent) end() int64 { return e.offset + int64(len(e.data)) }

// resize sets the size, and drops the bytes beyond it.
func (c *content) resize(size int64) {
	c.size = size
	for len(c.extents) > 0 {
		last := &c.extents[len(c.extents)-1]
		if last.offset < size {
			last.data = last.data[:min(size, last.end())-last.offset]
			return
		}
		c.extents = c.extents[:len(c.extents)-1]
	}
}

// loggedFrom returns the offset from which the extents have all bytes of the file. The bytes before it are durable,
// because a size without its data is committed only after an fsync of the file.
func (c *content) loggedFrom() int64 {
	from := c.size
	for _, e := range slices.Backward(c.extents) {
		if e.end() != from {
			break
		}
		from = e.offset
	}
	return from
}

// copySize is the number of bytes that a recovery writes at a time.
const copySize = 256 << 10

// writeTo writes the extents to f. It joins adjacent ones.
func (c *content) writeTo(f datadir.File) error {
	var run []byte
	for i, e := range c.extents {
		run = append(run, e.data...)
		if i+1 < len(c.extents) && c.extents[i+1].offset == e.end() && len(run) < copySize {
			continue
		}
		if _, err := f.WriteAt(run, e.end()-int64(len(run))); err != nil {
			return err
		}
		run = run[:0]
	}
	return nil
}

// A generation is the intact start of one of the log's files.
type generation struct {
	last   header // of the last frame
	frames [][]byte
	length int64
	rest   []byte // of the file
}

// parseGeneration returns the generation in b, the content of a log file. It ends at the first frame that is not
// intact or belongs to another generation. The files are reused, so frames of an older generation can follow.
func parseGeneration(b []byte) generation {
	g := generation{rest: b[min(len(b), firstFrame):]}
	for {
		h, frame := parseFrame(g.rest)
		sameGeneration := h.id == g.last.id && h.generation == g.last.generation
		if frame == nil || (g.length > 0 && !sameGeneration) {
			return g
		}
		g.last = h
		g.frames = append(g.frames, frame)
		g.length += int64(len(frame))
		g.rest = g.rest[len(frame):]
	}
}

// endsBefore reports whether a file's end mark proves a commit after the last one of g.
func (g generation) endsBefore(file []byte) bool {
	mark, frame := parseFrame(file)
	return frame != nil && cmp.Or(cmp.Compare(g.last.generation, mark.generation), cmp.Compare(g.length, mark.previous)) < 0
}

// hasFrameAfter reports whether b has an intact frame of h's generation or a later one, at any offset.
func hasFrameAfter(b []byte, h header) bool {
	for {
		i := bytes.Index(b, []byte(magic))
		if i < 0 {
			return false
		}
		if found, _ := parseHeader(b[i:]); found.id == h.id && found.generation >= h.generation {
			if _, frame := parseFrame(b[i:]); frame != nil {
				return true
			}
		}
		b = b[i+len(magic):]
	}
}

// readPlan reads the log in dir. A missing log gives an empty plan.
func readPlan(fsys datadir.FS, dir string) (plan, error) {
	stored, badSector, err := datadir.ReadLog(fsys, dir, FileNames)
	if badSector { // it may hide the last commit, whose writes the plan would then cut off
		err = &fs.PathError{Op: "read the redo log in", Path: dir, Err: syscall.EIO}
	}
	if err != nil {
		return plan{}, err
	}
	return parsePlan(stored)
}

// parsePlan returns the plan for the contents of the two log files. It applies the records of the newer generation.
// If recovery still needs the older generation, the records of that one come first.
//
// Recovery cuts each covered file to its size in the plan, so a plan that lacks a completed commit would destroy
// acknowledged writes. parsePlan returns ErrDamaged if there is any evidence of such a commit.
func parsePlan(stored [2][]byte) (plan, error) {
	older, newer := parseGeneration(stored[0]), parseGeneration(stored[1])
	if older.last.generation > newer.last.generation {
		older, newer = newer, older
	}

	// A torn last frame is normal after a crash. It counts as damage only with evidence that its commit had
	// completed.
	p := plan{last: newer.last, files: make(map[string]*content), small: make(map[string][]byte)}
	switch {
	case slices.ContainsFunc(stored[:], newer.endsBefore):
		// An end mark lies beyond the last readable frame, and a mark is written only after its commit. This case
		// comes first, because it also applies if no frame is readable.
		return plan{}, fmt.Errorf("%w: its last commits are missing", ErrDamaged)
	case newer.length == 0:
		// No commit has completed. This case precedes the next one, because the log files need not exist yet.
		return p, nil
	case len(stored[0]) == 0 || len(stored[1]) == 0:
		// Both log files are durable before the first commit, so one was lost. The lost file may have had the newest
		// generation.
		return plan{}, fmt.Errorf("%w: one of its two files is missing or empty", ErrDamaged)
	case older.length > 0 && older.last.id != p.last.id: // a file without a readable frame has no ID
		return plan{}, fmt.Errorf("%w: its two files belong to different logs", ErrDamaged)
	case hasFrameAfter(newer.rest, p.last) || hasFrameAfter(older.rest, p.last):
		// An intact frame that is later than p.last follows some unreadable bytes. A frame is written only after the
		// previous frame is durable, so those bytes were a completed commit. In newer.rest, they continued the newer
		// generation. In older.rest, they began a generation after the newer one.
		return plan{}, fmt.Errorf("%w after byte %d of %s", ErrDamaged, firstFrame+newer.length, FileNames[p.last.generation%2])
	}

	// The older generation is applied only if it directly precedes the newer one and has the length that the newer
	// one has recorded for it, p.last.previous. Otherwise recovery does not need it, for one of two reasons:
	//
	//   - p.last.previous is 0. A full round has synced all files and begun the newer generation.
	//   - A third generation had begun to overwrite the older file before the crash. That happens only after a
	//     checkpoint has made the older generation's writes durable in the covered files.
	frames := newer.frames
	isPredecessor := older.last.generation+1 == p.last.generation
	if isPredecessor && older.length == p.last.previous {
		frames = append(older.frames, frames...)
	}

	for _, frame := range frames {
		for d := (varint.Reader{Rest: frame[headerSize:]}); len(d.Rest) > 0; {
			r, ok := readRecord(&d, frame)
			if !ok { // the frame's checksum is correct, so this is no torn write
				return plan{}, fmt.Errorf("%w: it has an invalid record", ErrDamaged)
			}
			p.add(r)
		}
	}
	return p, nil
}

// add applies a record. The records must be added in the order of the log.
func (p *plan) add(r record) {
	switch r.kind {
	case kindEnd:
		delete(p.files, r.name)
		delete(p.small, r.name)
		return
	case kindContent, kindRemoved:
		p.small[r.name] = bytes.Clone(r.data) // it outlives the frames
		return
	}

	c := p.files[r.name]
	if c == nil {
		c = new(content)
		p.files[r.name] = c
	}
	c.resize(r.offset) // a write is an append, so its offset was the size of the file
	if len(r.data) > 0 {
		c.extents = append(c.extents, extent{r.offset, r.data})
		c.size += int64(len(r.data))
	}
}
