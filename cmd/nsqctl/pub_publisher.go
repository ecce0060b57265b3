package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"nsqraft/cmd/internal/forward"
	"nsqraft/cmd/internal/load"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/ctxtime"
)

const (
	// waitNoteInterval is the least time between two notes about a full queue.
	waitNoteInterval = 10 * time.Second

	// interruptGrace is how long a request may continue after a signal, so that its outcome is known.
	interruptGrace = 2 * time.Second
)

// errNoDeferredBatch refuses a batch for an nsqd that might deliver it without the delay.
var errNoDeferredBatch = errors.New("the nsqd cannot defer a batch")

// A publisher sends batches of messages to nsqds round-robin, one batch at a time.
type publisher struct {
	client   *clusterinfo.Client
	progress *pubProgress
	o        *pubOptions
	batcher  *load.Batcher
	pace     *load.Pace

	nsqds  []string
	next   int             // round-robin position in nsqds
	defers map[string]bool // by nsqd: whether it can defer a batch; absent until it is asked

	noted time.Time // of the last note about a full queue

	sent     int             // acknowledged messages
	lines    load.Progress   // a line counts as acknowledged when all of its --count messages are
	doubtful map[string]bool // the nsqds about whose possible duplicates a note was printed
}

func newPublisher(client *clusterinfo.Client, progress *pubProgress, o *pubOptions, nsqds []string) *publisher {
	return &publisher{
		client:   client,
		progress: progress,
		o:        o,
		batcher:  load.NewBatcher(classifyRefusal),
		pace:     load.NewPace(o.rate),
		nsqds:    nsqds,
		defers:   make(map[string]bool),
		doubtful: make(map[string]bool),
	}
}

// send publishes each line --count times.
func (b *publisher) send(ctx context.Context, lines []load.Record) error {
	var messages []load.Record
	for _, line := range lines {
		for range b.o.count {
			messages = append(messages, line)
			if len(messages) < load.MaxRecords*len(b.nsqds) {
				continue
			}
			if err := b.spread(ctx, messages); err != nil {
				return err
			}
			messages = messages[:0]
		}
	}
	return b.spread(ctx, messages)
}

// spread publishes messages in batches that are small enough to give each nsqd an equal share.
func (b *publisher) spread(ctx context.Context, messages []load.Record) error {
	share, remainder := len(messages)/len(b.nsqds), len(messages)%len(b.nsqds)
	for i := 0; len(messages) > 0; i++ {
		size := max(share, 1)
		if i < remainder {
			size = share + 1
		}
		due := b.pace.Wait(ctx, min(size, len(messages)))
		if due == 0 {
			return ctx.Err()
		}

		n, err := b.sendBatch(ctx, messages[:due])
		if err != nil {
			return err
		}
		b.pace.Sent(n)
		b.acknowledge(messages[:n])
		messages = messages[n:]
	}
	return nil
}

// sendBatch publishes one batch from the start of messages, and returns its length. It waits while the
// queue has no space for the first message.
func (b *publisher) sendBatch(ctx context.Context, messages []load.Record) (int, error) {
	for begun := time.Now(); ; {
		n, err := b.batcher.Send(messages, func(batch []load.Record) error { return b.tryEach(ctx, batch) })
		refusal := queueFull(err)
		waited := time.Since(begun)
		if refusal == nil || (b.o.maxWait > 0 && waited >= b.o.maxWait) {
			return n, err
		}

		if time.Since(b.noted) >= waitNoteInterval {
			b.noted = time.Now()
			b.progress.note("waiting for space for message %d: %v; see nsqctl policy show %s", b.sent+1, refusal, wire.NameArguments("", b.o.topic))
		}
		ctxtime.Sleep(ctx, forward.FullPause(waited))
	}
}

// tryEach publishes a batch to the next nsqd that accepts it. It does not retry a request without a
// response, because that could duplicate the messages. If an nsqd is full, the error wraps its refusal.
func (b *publisher) tryEach(ctx context.Context, batch []load.Record) error {
	subject := load.Range("message", b.sent+1, b.sent+len(batch))
	var failed error
	for range b.nsqds {
		if err := ctx.Err(); err != nil {
			return err
		}
		nsqd := b.nsqds[b.next%len(b.nsqds)]
		err := b.request(ctx, nsqd, batch)
		if classifyRefusal(err) == load.TooLarge { // this nsqd keeps its turn for a smaller batch
			return fmt.Errorf("%s: %w", subject, err)
		}
		b.next++

		status, responded := errors.AsType[*clusterinfo.StatusError](err)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, clusterinfo.ErrUnknownOutcome):
			b.markUncertain(batch)
			if ctx.Err() != nil {
				return fmt.Errorf("interrupted: it is not known whether nsqd published %s", subject)
			}
			return fmt.Errorf("it is not known whether nsqd published %s: %w", subject, err)
		case responded && status.Status >= 500: // a failed write or replication can leave messages queued
			b.markUncertain(batch)
			b.noteDuplicates(nsqd, subject, err)
		case notReached(err), responded && status.Status == http.StatusTooManyRequests: // size limits are per nsqd
		case responded:
			return fmt.Errorf("%s: %w", subject, err)
		case ctx.Err() != nil:
			return ctx.Err()
		default:
			return fmt.Errorf("cannot publish %s: %w", subject, err)
		}
		if queueFull(failed) == nil {
			failed = err
		}
	}

	if err := ctx.Err(); err != nil {
		return err
	}
	f := &failure{exitFailed, fmt.Errorf("no nsqd accepted %s: %w", subject, failed), "see nsqctl status"}
	if notReached(failed) {
		f.code = exitUnreachable
	}
	return f
}

// request sends a batch to one nsqd. A single message goes to /pub, to which --max-body-size does not apply.
func (b *publisher) request(ctx context.Context, nsqd string, batch []load.Record) error {
	if len(batch) > 1 && b.o.delay > 0 {
		if err := b.checkDefersBatches(ctx, nsqd); err != nil {
			return err
		}
	}

	graceful, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		ctxtime.Sleep(graceful, interruptGrace)
		cancel()
	})()

	if len(batch) == 1 {
		return b.client.Publish(graceful, nsqd, b.o.topic, batch[0].Body, b.o.delay)
	}
	return b.client.PublishMany(graceful, nsqd, b.o.topic, load.Bodies(batch), b.o.delay)
}

// checkDefersBatches returns errNoDeferredBatch unless the nsqd is known to defer batches. For an
// unreachable nsqd, it returns the connection error.
func (b *publisher) checkDefersBatches(ctx context.Context, nsqd string) error {
	if _, asked := b.defers[nsqd]; !asked {
		defers, err := b.client.DefersBatches(ctx, nsqd)
		if notReached(err) {
			return err
		}
		b.defers[nsqd] = defers // a proxy or a role may allow publishing, but not this question
	}
	if !b.defers[nsqd] {
		return errNoDeferredBatch
	}
	return nil
}

// acknowledge counts a batch that an nsqd has acknowledged.
func (b *publisher) acknowledge(batch []load.Record) {
	b.sent += len(batch)
	b.progress.sent.Store(int64(b.sent))

	last := batch[len(batch)-1].Number
	b.lines.Acknowledged = last
	if b.sent%b.o.count != 0 {
		b.lines.Acknowledged = last - 1
		b.markUncertain(batch)
	}
}

// markUncertain records that an nsqd may have stored messages of the batch's lines.
func (b *publisher) markUncertain(batch []load.Record) {
	b.lines.Uncertain = max(b.lines.Uncertain, batch[len(batch)-1].Number)
}

// noteDuplicates warns, once per nsqd, that messages which it failed to acknowledge are sent again.
func (b *publisher) noteDuplicates(nsqd, subject string, err error) {
	if len(b.nsqds) > 1 && !b.doubtful[nsqd] {
		b.doubtful[nsqd] = true
		b.progress.note("%s: %v; this nsqd's failed batches go to another nsqd, and may be delivered twice", subject, err)
	}
}

// describeLines states which lines were acknowledged.
func (b *publisher) describeLines() string {
	text := b.lines.Describe("line")
	if partial := b.sent % b.o.count; partial > 0 {
		text += fmt.Sprintf("; %d of the %d messages for line %d were acknowledged", partial, b.o.count, b.lines.Acknowledged+1)
	}
	return text
}

// classifyRefusal returns the kind of refusal that err is.
func classifyRefusal(err error) load.Refusal {
	switch status, ok := errors.AsType[*clusterinfo.StatusError](err); {
	case queueFull(err) != nil:
		return load.Full
	case ok && status.Status == http.StatusRequestEntityTooLarge, errors.Is(err, errNoDeferredBatch):
		return load.TooLarge
	}
	return load.Other
}

// queueFull returns the refusal in err if that is due to a size limit, and otherwise nil.
func queueFull(err error) error {
	status, ok := errors.AsType[*clusterinfo.StatusError](err)
	if ok && status.Status == http.StatusTooManyRequests && status.Text == "QUEUE_FULL" {
		return status
	}
	return nil
}
