package command

import (
	"context"
	"errors"
	"io"
	"os"

	"github.com/muesli/cancelreader"
)

// An Input is a reader that a context can interrupt.
type Input struct {
	ctx  context.Context
	in   io.Reader
	file cancelreader.CancelReader // nil if reads never block or cannot be interrupted
	stop func() bool
	done chan struct{} // closed after the cancellation callback has run
}

// NewInput returns an Input that reads from in. After ctx is canceled, Read returns ctx.Err(),
// even if it was blocked. If in is not a file, as in tests, cancellation takes effect only
// between reads. The caller must close the Input, which leaves in open.
func NewInput(ctx context.Context, in io.Reader) *Input {
	i := &Input{ctx: ctx, in: in, done: make(chan struct{})}
	// This fails for a regular file, which needs no cancelling: reading one never blocks.
	if r, err := cancelreader.NewReader(in); err == nil {
		i.in, i.file = r, r
	}
	i.stop = context.AfterFunc(ctx, func() {
		defer close(i.done)
		if i.file != nil {
			i.file.Cancel()
		}
	})
	return i
}

// Read implements io.Reader.
func (i *Input) Read(p []byte) (int, error) {
	if err := i.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := i.in.Read(p)
	if errors.Is(err, cancelreader.ErrCanceled) {
		err = i.ctx.Err()
	}
	return n, err
}

// Close releases the Input's resources. It does not close the underlying reader.
func (i *Input) Close() error {
	if !i.stop() {
		<-i.done
	}
	if i.file == nil {
		return nil
	}
	return i.file.Close()
}

// Open opens a file for reading. Opening a named pipe blocks until it has a writer, and cannot
// be interrupted. If ctx is canceled first, Open returns ctx.Err() and abandons the blocked
// goroutine.
func Open(ctx context.Context, name string) (*os.File, error) {
	type opened struct {
		file *os.File
		err  error
	}
	c := make(chan opened, 1)
	go func() {
		f, err := os.Open(name)
		c <- opened{f, err}
	}()
	select {
	case o := <-c:
		return o.file, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
