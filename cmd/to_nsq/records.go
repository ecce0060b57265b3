package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"time"

	"nsqraft/cmd/internal/load"
	"nsqraft/internal/cli/typed"
)

// maxRecord is the maximum record size in bytes. It guards against input without
// delimiters. nsqd's own limit is lower, 1 MiB by default.
const maxRecord = 128 << 20

// publishAll publishes the records of stdin until its end, or until ctx is canceled. On
// cancellation it completes the current batch. Unless it has published everything, it logs which
// records were acknowledged.
func (o *options) publishAll(ctx context.Context, stdin io.Reader, log *log.Logger) error {
	p := o.publisher(log)
	defer context.AfterFunc(ctx, func() { time.AfterFunc(o.timeouts.stop, p.stop) })()

	if o.delimiter == "\n" {
		stdin = typed.Text(stdin)
	}
	input := load.NewInput(stdin, splitAt(o.delimiter[0]), maxRecord+1) // with the delimiter
	defer input.Close()

	if o.rate > 0 {
		log.Printf("publishing at most %d messages per second", o.rate)
	}
	err := o.publishInput(ctx, input, p)
	p.stop()
	if err != nil || ctx.Err() != nil {
		p.logProgress()
	}
	return err
}

// publishInput passes the records of input to p at the configured rate. Cancellation between two
// batches is not an error.
func (o *options) publishInput(ctx context.Context, input *load.Input, p publisher) error {
	pace := load.NewPace(float64(o.rate))
	for {
		records, err := input.Next(ctx)
		switch {
		case err == io.EOF || ctx.Err() != nil:
			return nil
		case err != nil:
			return o.readError(err)
		}

		for len(records) > 0 {
			due := pace.Wait(ctx, len(records))
			if due == 0 {
				return nil
			}
			n, err := p.publish(ctx, records[:due])
			if err != nil {
				return err
			}
			pace.Sent(n)
			records = records[n:]
		}
	}
}

// readError adds advice to the error for a record that is too long.
func (o *options) readError(err error) error {
	if failed, ok := errors.AsType[*load.ReadError](err); ok && errors.Is(err, bufio.ErrTooLong) {
		return fmt.Errorf("record %d of the input is longer than %d MiB; check that the delimiter %q is correct",
			failed.Number, maxRecord>>20, o.delimiter)
	}
	return err
}

// splitAt returns a bufio.SplitFunc for records that end with delimiter or the input. A newline
// at the end of the input, as echo writes it, is not part of the last record.
func splitAt(delimiter byte) bufio.SplitFunc {
	return func(data []byte, atEOF bool) (advance int, token []byte, err error) {
		if i := bytes.IndexByte(data, delimiter); i >= 0 {
			return i + 1, data[:i], nil
		}
		if atEOF && len(data) > 0 {
			return len(data), bytes.TrimSuffix(data, []byte("\n")), nil
		}
		return 0, nil, nil
	}
}
