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
	"nsqraft/internal/ctxtime"
)

const (
	// maxRecord is the maximum record size in bytes. It guards against input without
	// delimiters. nsqd's own limit is lower, 1 MiB by default.
	maxRecord = 128 << 20

	// stopPatience is how long a publish in progress may continue after a signal.
	stopPatience = 5 * time.Second
)

// publishAll publishes the records of stdin until its end, or until ctx is canceled. On
// cancellation it completes the current batch. Unless it has published everything, it logs which
// records were acknowledged.
func (o *options) publishAll(ctx context.Context, stdin io.Reader, log *log.Logger) error {
	p := o.publisher(log)
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopPatience, p.stop) })()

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
	pace := pace{rate: o.rate}
	for {
		records, err := input.Next(ctx)
		switch {
		case err == io.EOF || ctx.Err() != nil:
			return nil
		case err != nil:
			return o.readError(err)
		}

		for len(records) > 0 {
			due := pace.wait(ctx, len(records))
			if due == 0 {
				return nil
			}
			n, err := p.publish(ctx, records[:due])
			if err != nil {
				return err
			}
			pace.sent(n)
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

// splitAt returns a bufio.SplitFunc for records that end with delimiter or the input.
func splitAt(delimiter byte) bufio.SplitFunc {
	return func(data []byte, atEOF bool) (advance int, token []byte, err error) {
		if i := bytes.IndexByte(data, delimiter); i >= 0 {
			return i + 1, data[:i], nil
		}
		if atEOF && len(data) > 0 {
			return len(data), data, nil
		}
		return 0, nil, nil
	}
}

// A pace limits the message rate. After an idle period it allows a burst of up to one second's
// worth of messages, as upstream NSQ does.
type pace struct {
	rate int64     // messages per second; 0 means no limit
	next time.Time // when the next message is due
}

// wait blocks until a message may be sent, and returns how many of the available messages may be
// sent now. It returns 0 if ctx is canceled.
func (p *pace) wait(ctx context.Context, available int) int {
	if ctx.Err() != nil {
		return 0
	}
	if p.interval() == 0 {
		return available
	}

	now := time.Now()
	switch {
	case p.next.IsZero():
		p.next = now
	case p.next.Before(now.Add(-time.Second)):
		p.next = now.Add(-time.Second)
	}
	if early := p.next.Sub(now); early > 0 && !ctxtime.Sleep(ctx, early) {
		return 0
	}
	return int(min(1+int64(time.Since(p.next)/p.interval()), int64(available)))
}

// sent counts n messages against the rate.
func (p *pace) sent(n int) { p.next = p.next.Add(time.Duration(n) * p.interval()) }

// interval returns the time between two messages, or 0 if there is no limit.
func (p *pace) interval() time.Duration {
	if p.rate == 0 {
		return 0
	}
	return time.Second / time.Duration(p.rate)
}
