package history

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// fileName is the name of the history file in a run's output directory.
	fileName = "history.jsonl.gz"

	// maxOps and maxSamples limit a Recorder to about 2 GB of memory. Further records are only
	// counted in Header.Dropped, which makes the run inconclusive.
	maxOps     = 6_000_000
	maxSamples = 2_000_000

	// queued is the number of records that can wait to be written before clients block.
	queued = 4096
)

// A Recorder records a history in memory and in a file. It is safe for concurrent use.
type Recorder struct {
	started time.Time
	file    *writer
	lines   chan line
	written chan error // receives the result once the file is complete

	mu       sync.Mutex // not held across I/O
	open     sync.WaitGroup
	closed   bool
	clients  int
	sessions int64
	ops      chunkedList[Op]
	samples  chunkedList[Sample]
	cpu      chunkedList[Contention]
	faults   []Fault
	dropped  int64
	names    lists
	most     int // limit on the number of ops
}

// NewRecorder returns a Recorder whose clock starts now. It writes history.jsonl.gz in dir.
func NewRecorder(dir string) (*Recorder, error) {
	f, err := os.Create(filepath.Join(dir, fileName))
	if err != nil {
		return nil, fmt.Errorf("history: %w", err)
	}
	r := &Recorder{
		started: time.Now(),
		file:    newWriter(f),
		lines:   make(chan line, queued),
		written: make(chan error, 1),
		names:   make(lists),
		most:    maxOps,
	}
	go r.write()
	return r, nil
}

// write writes records until Close closes lines. After an error it discards them, so that no
// client blocks forever.
func (r *Recorder) write() {
	err := r.file.put(line{Schema: schema})
	for l := range r.lines {
		if err == nil {
			err = r.file.put(l)
		}
	}
	r.written <- errors.Join(err, r.file.close())
}

// Now returns the time since the Recorder was created.
func (r *Recorder) Now() time.Duration { return time.Since(r.started) }

// Client returns a number for a new client.
func (r *Recorder) Client() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.clients++
	return r.clients
}

// Session returns a number for a new session.
func (r *Recorder) Session() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sessions++
	return r.sessions
}

// Op records a call that has returned. It blocks while the write queue is full, and does
// nothing after Close. The caller must not modify op.Answer afterwards.
func (r *Recorder) Op(op Op) {
	r.record(line{Op: &op}, func() bool {
		if r.ops.n >= r.most {
			r.dropped++
			return false
		}
		r.names.share(&op)
		r.ops.add(op)
		return true
	})
}

// Sample records a status sample of a member.
func (r *Recorder) Sample(s Sample) {
	r.record(line{Sample: &s}, func() bool {
		if r.samples.n >= maxSamples {
			r.dropped++
			return false
		}
		r.samples.add(s)
		return true
	})
}

// Contention records c, which must follow the previous one in time.
func (r *Recorder) Contention(c Contention) {
	r.record(line{Contention: &c}, func() bool {
		if r.cpu.n >= maxSamples {
			r.dropped++
			return false
		}
		r.cpu.add(c)
		return true
	})
}

// Fault records a fault. Recording the same ID again replaces the earlier record.
func (r *Recorder) Fault(f Fault) {
	r.record(line{Fault: &f}, func() bool {
		r.faults = latest(r.faults, f)
		return true
	})
}

// latest replaces the fault that has f's ID with f, or appends f if there is none.
func latest(faults []Fault, f Fault) []Fault {
	if i := slices.IndexFunc(faults, func(other Fault) bool { return other.ID == f.ID }); i >= 0 {
		faults[i] = f
		return faults
	}
	return append(faults, f)
}

// record calls keep with r.mu held, and queues l for the file if keep returns true. It does
// nothing after Close.
func (r *Recorder) record(l line, keep func() bool) {
	r.mu.Lock()
	ok := !r.closed && keep()
	if ok {
		r.open.Add(1)
	}
	r.mu.Unlock()
	if ok {
		r.lines <- l
		r.open.Done()
	}
}

// Close writes the queued records and h to the file, and returns the complete Run. It returns
// the Run even if writing the file failed.
func (r *Recorder) Close(h Header) (*Run, error) {
	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		return nil, errors.New("history: the recorder is already closed")
	}
	r.closed = true
	r.mu.Unlock()
	r.open.Wait()

	h.Schema, h.Dropped, h.Started = schema, r.dropped, r.started.UTC().Round(0) // the same value as after reading the file
	r.lines <- line{Header: &h}
	close(r.lines)
	err := <-r.written
	if err != nil {
		err = fmt.Errorf("history: %w", err)
	}
	run := &Run{Header: h, Ops: r.ops.all(), Samples: r.samples.all(), Faults: r.faults, Contention: r.cpu.all()}
	run.Sort()
	return run, err
}

// A chunkedList is an append-only list that grows without copying its elements. append occasionally
// copies a whole slice, which takes a second for several hundred MB and would block all
// clients.
type chunkedList[T any] struct {
	full [][]T
	last []T // the chunk being filled
	n    int // total number of elements
}

// listChunk is the number of elements in one chunk of a chunkedList.
const listChunk = 4096

func (l *chunkedList[T]) add(v T) {
	if len(l.last) == cap(l.last) {
		l.full = append(l.full, l.last)
		l.last = make([]T, 0, listChunk)
	}
	l.last = append(l.last, v)
	l.n++
}

// all returns the elements in insertion order.
func (l *chunkedList[T]) all() []T { return slices.Concat(append(l.full, l.last)...) }

// Sort sorts the operations, samples and faults by time. Runs from a Recorder or from Read are
// already sorted.
func (r *Run) Sort() {
	slices.SortStableFunc(r.Ops, func(a, b Op) int { return cmp.Compare(a.Call, b.Call) })
	slices.SortStableFunc(r.Samples, func(a, b Sample) int { return cmp.Compare(a.At, b.At) })
	slices.SortStableFunc(r.Faults, func(a, b Fault) int { return cmp.Compare(a.Begin, b.Begin) })
}

// lists interns the name lists of answers, most of which equal an earlier one. It is cleared
// when it reaches maxLists entries.
type lists map[string][]string

const maxLists = 100_000

// share replaces op.Answer with a copy whose lists are interned.
func (l lists) share(op *Op) {
	if op.Answer == nil {
		return
	}
	a := *op.Answer
	a.Producers, a.Channels = l.one(a.Producers), l.one(a.Channels)
	op.Answer = &a
}

func (l lists) one(names []string) []string {
	if len(names) == 0 {
		return nil
	}
	key := strings.Join(names, "\n")
	if same, ok := l[key]; ok {
		return same
	}
	if len(l) >= maxLists {
		clear(l)
	}
	l[key] = names
	return names
}
