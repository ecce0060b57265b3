package history

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/gzip"
)

// schema is the version of the file format. Within a version, fields are only added.
const schema = 1

// maxLine is the maximum line length, in bytes, that Read accepts.
const maxLine = 16 << 20

// A line is one JSON record of a history file. The schema comes first and the header last.
type line struct {
	Schema int     `json:"schema,omitempty"`
	Op     *Op     `json:"op,omitempty"`
	Sample *Sample `json:"sample,omitempty"`
	Fault  *Fault  `json:"fault,omitempty"`
	Header *Header `json:"header,omitempty"`

	Contention *Contention `json:"contention,omitempty"`
}

// A writer writes gzip-compressed lines. It is not safe for concurrent use.
type writer struct {
	file io.WriteCloser
	zip  *gzip.Writer
	buf  *bufio.Writer
	json *json.Encoder
}

func newWriter(f io.WriteCloser) *writer {
	zip, _ := gzip.NewWriterLevel(f, gzip.BestSpeed) // its only error is an unknown level
	buf := bufio.NewWriterSize(zip, 64<<10)
	return &writer{file: f, zip: zip, buf: buf, json: json.NewEncoder(buf)}
}

func (w *writer) put(l line) error { return w.json.Encode(l) }

func (w *writer) close() error {
	return errors.Join(w.buf.Flush(), w.zip.Close(), w.file.Close())
}

// ReadDir reads the history in the output directory of an earlier run.
func ReadDir(dir string) (*Run, error) { return Read(filepath.Join(dir, fileName)) }

// Read reads the history file of an earlier run, so that it can be checked again. It returns an
// error if the file is incomplete, for example because nsqdrill was killed.
func Read(file string) (*Run, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, fmt.Errorf("history: %w", err)
	}
	defer f.Close()
	run, err := read(f)
	if err != nil {
		return nil, fmt.Errorf("history %s: %w", file, err)
	}
	return run, nil
}

func read(r io.Reader) (*Run, error) {
	zip, err := gzip.NewReader(bufio.NewReader(r))
	if err != nil {
		return nil, err
	}

	var (
		run      Run
		complete bool
		names    = make(lists)
		words    = make(map[string]string)
		lines    = bufio.NewScanner(zip)
	)
	lines.Buffer(make([]byte, 64<<10), maxLine)
	for n := 1; lines.Scan(); n++ {
		var l line
		err := json.Unmarshal(lines.Bytes(), &l)
		switch {
		case n == 1 && l.Schema > schema: // even if the rest of the line failed to parse
			return nil, fmt.Errorf("written by a later version of nsqdrill (schema %d, this one reads %d)", l.Schema, schema)
		case err != nil:
			return nil, fmt.Errorf("line %d: %w", n, err)
		case n == 1 && l.Schema == 0:
			return nil, errors.New("not a history file: the first line has no schema version")
		case len(run.Ops) > maxOps || max(len(run.Samples), len(run.Contention)) > maxSamples:
			return nil, fmt.Errorf("the file exceeds the limit of %d operations or %d samples", maxOps, maxSamples)
		case l.Op != nil:
			names.share(l.Op)
			l.Op.share(words)
			run.Ops = append(run.Ops, *l.Op)
		case l.Sample != nil:
			run.Samples = append(run.Samples, *l.Sample)
		case l.Contention != nil:
			run.Contention = append(run.Contention, *l.Contention)
		case l.Fault != nil:
			run.Faults = latest(run.Faults, *l.Fault)
		case l.Header != nil:
			run.Header = *l.Header
			complete = true
		}
	}

	if err := lines.Err(); err != nil {
		return nil, err
	}
	if !complete {
		return nil, errors.New("the file has no header at its end, because the run did not finish")
	}
	run.Sort()
	return &run, nil
}

// share interns the strings of op in words, to save memory.
func (op *Op) share(words map[string]string) {
	one := func(s *string) {
		same, ok := words[*s]
		if !ok {
			same = *s
			words[same] = same
		}
		*s = same
	}
	one((*string)(&op.Kind))
	one((*string)(&op.Outcome))
	one(&op.Node)
	one(&op.Topic)
	one(&op.Channel)
	one(&op.Producer)
}
