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
func (p *publisher) send(ctx context.Context, lines []load.Record) error {
	var messages []load.Record
	for _, line := range lines {
		for range p.o.count {
			messages = append(messages, line)
			if len(messages) < load.MaxRecords*len(p.nsqds) {
				continue
			}
			if err := p.spread(ctx, messages); err != nil {
				return err
			}
			messages = messages[:0]
		}
	}
	return p.spread(ctx, messages)
}

// spread publishes messages in batches that are small enough to give each nsqd an equal share.
func (p *publisher) spread(ctx context.Context, messages []load.Record) error {
	share, remainder := len(messages)/len(p.nsqds), len(messages)%len(p.nsqds)
	for i := 0; len(messages) > 0; i++ {
		size := max(share, 1)
		if i < remainder {
			size = share + 1
		}
		due := p.pace.Wait(ctx, min(size, len(messages)))
		if due == 0 {
			return ctx.Err()
		}

		n, err := p.sendBatch(ctx, messages[:due])
		if err != nil {
			return err
		}
		p.pace.Sent(n)
		p.acknowledge(messages[:n])
		messages = messages[n:]
	}
	return nil
}

// sendBatch publishes one batch from the start of messages, and returns its length. It waits while the
// queue has no space for the first message.
func (p *publisher) sendBatch(ctx context.Context, messages []load.Record) (int, error) {
	for begun := time.Now(); ; {
		n, err := p.batcher.Send(messages, func(batch []load.Record) error { return p.tryEach(ctx, batch) })
		refusal := queueFull(err)
		waited := time.Since(begun)
		if refusal == nil || (p.o.maxWait > 0 && waited >= p.o.maxWait) {
			return n, err
		}

		if time.Since(p.noted) >= waitNoteInterval {
			p.noted = time.Now()
			p.progress.note("waiting for space for message %d: %v; see nsqctl policy show %s",
				p.sent+1, refusal, wire.NameArguments("", p.o.topic))
		}
		ctxtime.Sleep(ctx, forward.FullPause(waited))
	}
}

// tryEach publishes a batch to the next nsqd that accepts it. It does not retry a request without a
// response, because that could duplicate the messages. If an nsqd is full, the error wraps its refusal.
func (p *publisher) tryEach(ctx context.Context, batch []load.Record) error {
	subject := load.Range("message", p.sent+1, p.sent+len(batch))
	var failed error
	for range p.nsqds {
		if err := ctx.Err(); err != nil {
			return err
		}
		nsqd := p.nsqds[p.next%len(p.nsqds)]
		err := p.request(ctx, nsqd, batch)
		if classifyRefusal(err) == load.TooLarge { // this nsqd keeps its turn for a smaller batch
			return fmt.Errorf("%s: %w", subject, err)
		}
		p.next++

		status, responded := errors.AsType[*clusterinfo.StatusError](err)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, clusterinfo.ErrUnknownOutcome):
			p.markUncertain(batch)
			if ctx.Err() != nil {
				return fmt.Errorf("interrupted: it is not known whether nsqd published %s", subject)
			}
			return fmt.Errorf("it is not known whether nsqd published %s: %w", subject, err)
		case responded && status.Status >= 500: // a failed write or replication can leave messages queued
			p.markUncertain(batch)
			p.noteDuplicates(nsqd, subject, err)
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
func (p *publisher) request(ctx context.Context, nsqd string, batch []load.Record) error {
	if len(batch) > 1 && p.o.delay > 0 {
		if err := p.checkDefersBatches(ctx, nsqd); err != nil {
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
		return p.client.Publish(graceful, nsqd, p.o.topic, batch[0].Body, p.o.delay)
	}
	return p.client.PublishMany(graceful, nsqd, p.o.topic, load.Bodies(batch), p.o.delay)
}

// checkDefersBatches returns errNoDeferredBatch unless the nsqd is known to defer batches. For an
// unreachable nsqd, it returns the connection error.
func (p *publisher) checkDefersBatches(ctx context.Context, nsqd string) error {
	if _, asked := p.defers[nsqd]; !asked {
		defers, err := p.client.DefersBatches(ctx, nsqd)
		if notReached(err) {
			return err
		}
		p.defers[nsqd] = defers // a proxy or a role may allow publishing, but not this question
	}
	if !p.defers[nsqd] {
		return errNoDeferredBatch
	}
	return nil
}

// acknowledge counts a batch that an nsqd has acknowledged.
func (p *publisher) acknowledge(batch []load.Record) {
	p.sent += len(batch)
	p.progress.sent.Store(int64(p.sent))

	last := batch[len(batch)-1].Number
	p.lines.Acknowledged = last
	if p.sent%p.o.count != 0 {
		p.lines.Acknowledged = last - 1
		p.markUncertain(batch)
	}
}

// markUncertain records that an nsqd may have stored messages of the batch's lines.
func (p *publisher) markUncertain(batch []load.Record) {
	p.lines.Uncertain = max(p.lines.Uncertain, batch[len(batch)-1].Number)
}

// noteDuplicates warns, once per nsqd, that messages which it failed to acknowledge are sent again.
func (p *publisher) noteDuplicates(nsqd, subject string, err error) {
	if len(p.nsqds) > 1 && !p.doubtful[nsqd] {
		p.doubtful[nsqd] = true
		p.progress.note("%s: %v; this nsqd's failed batches go to another nsqd, and may be delivered twice", subject, err)
	}
}

// describeLines states which lines were acknowledged.
func (p *publisher) describeLines() string {
	text := p.lines.Describe("line")
	if partial := p.sent % p.o.count; partial > 0 {
		text += fmt.Sprintf("; %d of the %d messages for line %d were acknowledged", partial, p.o.count, p.lines.Acknowledged+1)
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
