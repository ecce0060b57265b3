package clusterinfo

import (
	"context"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/ctxtime"
)

const (
	// blockFor is the wait time of a blocking query.
	blockFor = 30 * time.Second

	// The delay between two blocking queries starts at leastPause. It grows to mostPause while queries
	// return immediately without a change, which means that the nsqlookupd has too many blocked
	// queries.
	leastPause = 20 * time.Millisecond
	mostPause  = time.Second

	// settle is how long the first notification waits for the remaining nsqlookupds to respond.
	settle = time.Second

	// firstRetry is the initial backoff after a failure.
	firstRetry = 100 * time.Millisecond

	defaultInterval = time.Minute
)

// WatchProducers calls changed with the nsqds that have topic, initially and after each change,
// until ctx is done. Changes are seen immediately if an nsqlookupd supports blocking queries
// (X-Nsq-Index). Otherwise it is polled every interval; 0 means one minute. The caller will consume
// the named channel.
//
// While an nsqlookupd fails, its earlier response is ignored and the others are used. While all fail,
// changed is not called; failed, if not nil, is called with a backoff that grows to interval. The two
// callbacks never run concurrently.
func (c *Client) WatchProducers(
	ctx context.Context, lookupds []string, topic, channel string, interval time.Duration, changed func([]*Producer), failed func(error),
) {
	w := &watch[[]*Producer]{merge: mergeProducers, same: sameProducers, changed: changed, failed: failed}
	w.ask = func(ctx context.Context, address string, wait wait) ([]*Producer, http.Header, error) {
		query := url.Values{"topic": {topic}}
		if wire.Ephemeral(channel) { // it would not receive retained messages
			query.Set("inspect", "true")
		}
		return c.producersOf(ctx, address, query, wait)
	}
	w.run(ctx, lookupds, interval)
}

// sameProducers reports whether a and b list the same nsqds. It ignores the connections through which
// they are registered.
func sameProducers(a, b []*Producer) bool {
	return slices.EqualFunc(a, b, func(a, b *Producer) bool {
		return a.HTTPAddress() == b.HTTPAddress() && a.TCPPort == b.TCPPort && a.Hostname == b.Hostname && a.Version == b.Version &&
			a.TopologyZone == b.TopologyZone && a.TopologyRegion == b.TopologyRegion
	})
}

// A watch calls changed when the merged responses of several nsqlookupds change.
type watch[T any] struct {
	// Read-only.
	ask     func(ctx context.Context, address string, w wait) (T, http.Header, error)
	merge   func([]daemonResponse[T]) T
	same    func(a, b T) bool
	changed func(T)
	failed  func(error)

	mu      sync.Mutex
	sources []*source[T]
}

// A source holds the last response of one nsqlookupd. It is guarded by watch.mu.
type source[T any] struct {
	address string
	asked   bool // the first request has completed
	value   T
	err     error
}

// run queries each of lookupds in a separate goroutine until ctx is done. It calls changed and failed
// from the calling goroutine.
func (w *watch[T]) run(ctx context.Context, lookupds []string, interval time.Duration) {
	if interval <= 0 {
		interval = defaultInterval
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	news := make(chan struct{}, 1)
	for _, address := range distinct(lookupds) {
		s := &source[T]{address: address}
		w.sources = append(w.sources, s)
		wg.Go(func() { w.follow(ctx, s, interval, news) })
	}
	w.notify(ctx, interval, news)
}

// notify waits for signals on news and calls changed or failed, until ctx is done.
func (w *watch[T]) notify(ctx context.Context, interval time.Duration, news <-chan struct{}) {
	settled := time.After(settle)
	var reported *T
	var retry time.Duration // delay between calls of failed
	var next time.Time      // earliest time for the next call of failed

	for over := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-settled:
			over = true
		case <-news:
		}

		answers, err, all := w.responses()
		switch {
		case !all && !over:
			// Some nsqlookupds have not responded yet.
		case len(answers) > 0:
			retry, next = 0, time.Time{}
			if merged := w.merge(answers); reported == nil || !w.same(*reported, merged) {
				reported = &merged
				w.changed(merged)
			}
		case all && err != nil && w.failed != nil && !time.Now().Before(next):
			retry = min(max(2*retry, firstRetry), interval)
			next = time.Now().Add(retry)
			w.failed(err)
		}
	}
}

// responses returns the responses of the working nsqlookupds and the combined error of the failing ones.
// all is true once every nsqlookupd has responded or failed.
func (w *watch[T]) responses() (answers []daemonResponse[T], err error, all bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	all = true
	var failures []*DaemonError
	for _, s := range w.sources {
		switch {
		case !s.asked:
			all = false
		case s.err != nil:
			failures = append(failures, &DaemonError{s.address, s.err})
		default:
			answers = append(answers, daemonResponse[T]{s.address, s.value})
		}
	}
	return answers, failure(failures, len(w.sources)), all
}

// follow queries one nsqlookupd repeatedly, and signals news after each result.
func (w *watch[T]) follow(ctx context.Context, s *source[T], interval time.Duration, news chan<- struct{}) {
	var index uint64 // index of the last response; 0 before the first one, and for upstream NSQ
	var retry, quick time.Duration
	for ctx.Err() == nil {
		var q wait
		if index != 0 {
			q = wait{index, blockFor}
		}
		start := time.Now()
		value, header, err := w.ask(ctx, s.address, q)
		if ctx.Err() != nil {
			return
		}
		fresh := w.store(s, value, err)
		signal(news)

		switch {
		case err != nil:
			// A restarted nsqlookupd may have a lower index.
			index = 0
			retry = min(max(2*retry, firstRetry), interval)
			ctxtime.Sleep(ctx, retry)
			continue
		case indexOf(header) == 0:
			index = 0
			ctxtime.Sleep(ctx, interval+rand.N(interval/10+1))
		default:
			index = indexOf(header)
			if fresh || time.Since(start) > mostPause {
				quick = 0
			}
			quick = min(max(2*quick, leastPause), mostPause)
			ctxtime.Sleep(ctx, quick)
		}
		retry = 0
	}
}

// store stores a result in s. It reports whether the result differs from the previous one; an error
// always counts as different.
func (w *watch[T]) store(s *source[T], value T, err error) (fresh bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fresh = !s.asked || s.err != nil || err != nil || !w.same(s.value, value)
	s.asked = true
	s.value = value
	s.err = err
	return fresh
}
