package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/nsqio/go-nsq"

	"nsqraft/cmd/internal/consume"
	"nsqraft/cmd/internal/forward"
	"nsqraft/cmd/internal/load"
	"nsqraft/internal/admin/clusterinfo"
)

// A publisher publishes records in batches.
type publisher interface {
	// publish publishes one batch from the start of records, and returns its length. It blocks until
	// the batch is acknowledged or publishing fails. An error names the first record that failed.
	publish(ctx context.Context, records []load.Record) (int, error)
	// logProgress logs which records were acknowledged.
	logProgress()
	// stop shuts the publisher down and unblocks publish. It may be called twice, and
	// concurrently with publish.
	stop()
}

func (o *options) publisher(log *log.Logger) publisher {
	d := &dialer{topic: o.topic, config: o.producer, log: log, pingTimeout: o.timeouts.ping}
	batcher := load.NewBatcher(classify)
	if len(o.lookupds) > 0 {
		client := clusterinfo.NewClient(clusterinfo.Options{
			ConnectTimeout: o.timeouts.lookup,
			RequestTimeout: o.timeouts.lookup,
			UserAgent:      o.producer.UserAgent,
			TLS:            o.producer.TlsConfig,
			LookupdToken:   consume.LookupdToken(o.producer),
		})
		return &toAny{dialer: d, lookupds: o.lookupds, client: client, batcher: batcher}
	}

	all := &toAll{dialer: d, batcher: batcher}
	for _, addr := range o.nsqds {
		if !slices.ContainsFunc(all.nsqds, func(n *destination) bool { return n.addr == addr }) {
			all.nsqds = append(all.nsqds, &destination{connection: d.connection(addr)})
		}
	}
	return all
}

// toAll publishes every message to all nsqds.
type toAll struct {
	*dialer
	batcher *load.Batcher
	nsqds   []*destination
}

// A destination is an nsqd that receives every message.
type destination struct {
	*connection
	progress load.Progress
}

func (t *toAll) publish(ctx context.Context, records []load.Record) (int, error) {
	// The first nsqd that accepts several records decides the length of the batch.
	sent := make([]int, len(t.nsqds))
	for i, nsqd := range t.nsqds {
		var err error
		if sent[i], err = t.publishTo(ctx, nsqd, records); err != nil {
			return 0, err
		}
		if sent[i] > 1 && slices.Max(sent) == sent[i] {
			records = records[:sent[i]]
		}
	}

	// The other nsqds receive the rest of that batch, singly or in smaller batches.
	length := slices.Max(sent)
	for i, nsqd := range t.nsqds {
		for sent[i] < length {
			n, err := t.publishTo(ctx, nsqd, records[sent[i]:length])
			if err != nil {
				return 0, err
			}
			sent[i] += n
		}
	}
	return length, nil
}

// publishTo is publish for one nsqd.
func (t *toAll) publishTo(ctx context.Context, nsqd *destination, records []load.Record) (int, error) {
	n, err := t.repeatWhileFull(ctx, func() (int, error) {
		return t.batcher.Send(records, func(batch []load.Record) error { return nsqd.send(batch, &nsqd.progress) })
	})
	if err != nil {
		return 0, fmt.Errorf("record %d: %w", records[0].Number, err)
	}
	return n, nil
}

func (t *toAll) logProgress() {
	for _, nsqd := range t.nsqds {
		t.log.Printf("nsqd %s: %s", nsqd.addr, nsqd.progress.Describe("record"))
	}
}

func (t *toAll) stop() {
	for _, nsqd := range t.nsqds {
		nsqd.stop()
	}
}

// toAny publishes each message to one discovered nsqd. It keeps using that nsqd until a
// publish fails.
type toAny struct {
	// Read-only.
	*dialer
	lookupds []string
	client   *clusterinfo.Client

	// Not used by stop.
	batcher  *load.Batcher
	progress load.Progress
	warned   int // the last record that was reported as a possible duplicate

	mu      sync.Mutex
	current *connection // nil: none yet, or the last one failed
	stopped bool
}

func (t *toAny) publish(ctx context.Context, records []load.Record) (int, error) {
	n, err := t.repeatWhileFull(ctx, func() (int, error) {
		return t.batcher.Send(records, func(batch []load.Record) error { return t.tryEach(ctx, batch) })
	})
	if err != nil {
		return 0, fmt.Errorf("record %d: %w", records[0].Number, err)
	}

	if first, last := max(records[0].Number, t.warned+1), t.progress.Uncertain; last >= first {
		t.log.Printf("WARNING: %s may have been published twice", load.Range("record", first, last))
		t.warned = last
	}
	return n, nil
}

// tryEach sends a batch to the current nsqd. On failure it tries each of the other nsqds once, unless
// a smaller batch may succeed. If all fail and one of them is full, it returns that nsqd's error.
func (t *toAny) tryEach(ctx context.Context, batch []load.Record) error {
	var tried []string
	var failure, full error
	for {
		c, err := t.choose(ctx, tried)
		switch {
		case err != nil && full != nil:
			return full
		case err != nil && failure != nil:
			return fmt.Errorf("%w; %w", failure, err)
		case err != nil:
			return err
		}

		failure = c.send(batch, &t.progress)
		if failure == nil || refusedEverywhere(failure) {
			return failure
		}
		smallerMaySucceed := len(batch) > 1 && classify(failure) != load.Other
		if smallerMaySucceed {
			return failure
		}

		if forward.QueueFull(failure) {
			full = failure
		} else {
			t.log.Printf("ERROR: %v", failure)
		}
		tried = append(tried, c.addr)
		t.replace(c, nil)
	}
}

// choose returns the current connection. If there is none, it connects to a reachable nsqd that
// is not in tried.
func (t *toAny) choose(ctx context.Context, tried []string) (*connection, error) {
	t.mu.Lock()
	current := t.current
	t.mu.Unlock()
	if current != nil {
		return current, nil
	}

	addrs, err := t.candidates(ctx)
	if err != nil {
		return nil, err
	}
	for _, addr := range addrs {
		if slices.Contains(tried, addr) {
			continue
		}
		c := t.connection(addr)
		if err := c.ping(); err != nil {
			t.log.Printf("ERROR: nsqd %s: %v", addr, err)
			continue
		}
		if !t.replace(nil, c) {
			return nil, nsq.ErrStopped
		}
		t.log.Printf("publishing to nsqd %s", addr)
		return c, nil
	}
	return nil, fmt.Errorf("none of the %d registered nsqds is reachable and accepts the message", len(addrs))
}

// candidates returns the TCP addresses of all registered nsqds. Those that have the topic come
// first, and each group is shuffled.
func (t *toAny) candidates(ctx context.Context) ([]string, error) {
	var addrs []string
	for _, list := range []func() ([]*clusterinfo.Producer, error){
		func() ([]*clusterinfo.Producer, error) { return t.client.TopicProducers(ctx, t.lookupds, t.topic) },
		func() ([]*clusterinfo.Producer, error) { return t.client.Producers(ctx, t.lookupds) },
	} {
		producers, err := list()
		if partial, ok := errors.AsType[*clusterinfo.PartialError](err); ok {
			t.log.Printf("WARNING: nsqlookupd: %v", partial)
		} else if err != nil {
			return nil, fmt.Errorf("find an nsqd: %w", err)
		}
		rand.Shuffle(len(producers), func(i, j int) { producers[i], producers[j] = producers[j], producers[i] })
		for _, p := range producers {
			if addr := p.TCPAddress(); !slices.Contains(addrs, addr) {
				addrs = append(addrs, addr)
			}
		}
	}
	return addrs, nil
}

// replace makes c the current connection and stops old. Either may be nil. If stop has been
// called, it also stops c and returns false.
func (t *toAny) replace(old, c *connection) bool {
	t.mu.Lock()
	stopped := t.stopped
	t.current = c
	t.mu.Unlock()
	if old != nil {
		old.stop()
	}
	if stopped && c != nil {
		c.stop()
	}
	return !stopped
}

func (t *toAny) logProgress() { t.log.Print(t.progress.Describe("record")) }

func (t *toAny) stop() {
	t.mu.Lock()
	t.stopped = true
	c := t.current
	t.mu.Unlock()
	if c != nil {
		c.stop()
	}
}
