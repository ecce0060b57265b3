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

// A publisher publishes records one by one.
type publisher interface {
	// publish blocks until body is acknowledged or publishing fails.
	publish(ctx context.Context, body []byte) error
	// stop shuts the publisher down and unblocks publish. It may be called twice, and
	// concurrently with publish.
	stop()
}

// publishAll publishes records until the end of stdin or until ctx is canceled. On
// cancellation it completes the current record and abandons the goroutine that reads stdin,
// because a read cannot be interrupted.
func (o *options) publishAll(ctx context.Context, stdin io.Reader, log *log.Logger) error {
	p, err := o.publisher(log)
	if err != nil {
		return err
	}
	defer p.stop()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopPatience, p.stop) })()

	if o.rate > 0 {
		log.Printf("publishing at most %d messages per second", o.rate)
	}
	pace := pace{rate: o.rate}
	records, failed := o.read(ctx, stdin)
	for {
		select {
		case <-ctx.Done():
			return nil
		case r, ok := <-records:
			if !ok {
				return <-failed
			}
			if !pace.wait(ctx) {
				return nil
			}
			if err := p.publish(ctx, r.body); err != nil {
				return fmt.Errorf("record %d: %w", r.number, err)
			}
		}
	}
}

// A record is one input record. Numbers start at 1 and count empty records too.
type record struct {
	number int
	body   []byte
}

// read sends the non-empty records of stdin on the first channel. It then sends the read
// error, or nil at EOF, on the second.
func (o *options) read(ctx context.Context, stdin io.Reader) (<-chan record, <-chan error) {
	records, failed := make(chan record), make(chan error, 1)
	if o.delimiter == "\n" {
		stdin = typed.Text(stdin)
	}
	go func() {
		defer close(records)
		s := bufio.NewScanner(stdin)
		s.Buffer(nil, maxRecord+1) // with the delimiter
		s.Split(splitAt(o.delimiter[0]))
		for n := 1; ; n++ {
			if !s.Scan() {
				failed <- o.readError(n, s.Err())
				return
			}
			if len(s.Bytes()) == 0 {
				continue
			}
			select {
			case records <- record{n, bytes.Clone(s.Bytes())}:
			case <-ctx.Done():
				failed <- nil
				return
			}
		}
	}()
	return records, failed
}

// readError adds context to an error that occurred at record n. It returns nil if err is nil.
func (o *options) readError(n int, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, bufio.ErrTooLong):
		return fmt.Errorf("record %d of the input is longer than %d MiB; check that the delimiter %q is correct", n, maxRecord>>20, o.delimiter)
	default:
		return fmt.Errorf("read record %d: %w", n, err)
	}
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
	rate int64 // messages per second; 0 means no limit
	next time.Time
}

// wait blocks until the next message may be sent. It returns false if ctx is canceled first.
func (p *pace) wait(ctx context.Context) bool {
	if p.rate == 0 {
		return true
	}
	now := time.Now()
	switch {
	case p.next.IsZero():
		p.next = now
	case p.next.Before(now.Add(-time.Second)):
		p.next = now.Add(-time.Second)
	}
	early := p.next.Sub(now)
	p.next = p.next.Add(time.Second / time.Duration(p.rate))
	return early <= 0 || ctxtime.Sleep(ctx, early)
}
