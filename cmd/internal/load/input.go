package load

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
)

const (
	// readSize is the initial size of the read buffer, in bytes.
	readSize = 256 << 10

	// readAhead is the memory, in bytes, at which an Input stops reading. The records of the last
	// read may exceed it.
	readAhead = 1 << 20

	// recordOverhead is the memory that a Record needs in addition to its body, in bytes.
	recordOverhead = 32
)

// A Record is a non-empty record of the input.
type Record struct {
	Number int // starts at 1, and counts empty records too
	Body   []byte
}

// A ReadError is a failure to read a record. It wraps bufio.ErrTooLong if the record is too long.
type ReadError struct {
	Number int // of the record
	Err    error
}

func (e *ReadError) Error() string { return fmt.Sprintf("read record %d: %v", e.Number, e.Err) }
func (e *ReadError) Unwrap() error { return e.Err }

// An Input reads records in the background, while its owner publishes the earlier ones.
type Input struct {
	mu      sync.Mutex
	changed sync.Cond
	records []Record // read, but not yet returned by Next
	memory  int      // of records, in bytes
	err     error    // why no further record will be added
}

// NewInput starts to read from r. A record and its delimiter may have up to maxRecord bytes. The
// caller must close the Input.
func NewInput(r io.Reader, split bufio.SplitFunc, maxRecord int) *Input {
	in := new(Input)
	in.changed.L = &in.mu
	go (&scanner{source: r, input: in}).run(split, maxRecord)
	return in
}

// Next waits for a record, and returns all records that have been read since the last call. After
// the last record, it returns io.EOF or a *ReadError. If ctx is canceled, it returns ctx.Err().
func (in *Input) Next(ctx context.Context) ([]Record, error) {
	defer context.AfterFunc(ctx, func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.changed.Broadcast()
	})()

	in.mu.Lock()
	defer in.mu.Unlock()
	for len(in.records) == 0 && in.err == nil && ctx.Err() == nil {
		in.changed.Wait()
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if len(in.records) == 0 {
		return nil, in.err
	}

	records := in.records
	in.records, in.memory = nil, 0
	in.changed.Broadcast()
	return records, nil
}

// Close stops reading. It does not wait for a read in progress, because a read of stdin cannot be
// interrupted on every platform. The background goroutine exits when that read returns.
func (in *Input) Close() { in.add(nil, io.ErrClosedPipe) }

// add appends records, and ends the input if err is not nil. It then waits until there is space for
// more records, and reports false if the input has ended.
func (in *Input) add(records []Record, err error) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.err != nil {
		return false
	}

	in.records = append(in.records, records...)
	in.err = err
	for _, r := range records {
		in.memory += recordOverhead + len(r.Body)
	}
	in.changed.Broadcast()

	for in.memory >= readAhead && in.err == nil {
		in.changed.Wait()
	}
	return in.err == nil
}

// A scanner splits a stream into records for an Input.
type scanner struct {
	source  io.Reader
	input   *Input
	scanned []Record // since the last read
	atEOF   bool
}

// run scans until the stream ends or the Input is closed.
func (s *scanner) run(split bufio.SplitFunc, maxRecord int) {
	records := bufio.NewScanner(s)
	records.Buffer(make([]byte, min(readSize, maxRecord)), maxRecord)
	// bufio.Scanner treats a read error as the end of the stream, and would return a truncated record.
	records.Split(func(data []byte, _ bool) (int, []byte, error) { return split(data, s.atEOF) })

	number := 1
	for ; records.Scan(); number++ {
		if body := records.Bytes(); len(body) > 0 { // nsqd rejects empty messages
			s.scanned = append(s.scanned, Record{number, bytes.Clone(body)})
		}
	}

	end := io.EOF
	if err := records.Err(); err != nil {
		end = &ReadError{number, err}
	}
	s.input.add(s.scanned, end)
}

// Read reads from the stream. A read may block, so Read first passes on the records scanned so far.
func (s *scanner) Read(p []byte) (int, error) {
	open := s.input.add(s.scanned, nil)
	s.scanned = nil
	if !open {
		return 0, io.ErrClosedPipe
	}

	n, err := s.source.Read(p)
	s.atEOF = err == io.EOF
	return n, err
}
