package api

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/units"
	"nsqraft/lookupd/internal/overlay"
	"nsqraft/lookupd/internal/replica"
)

const (
	// consistentTimeout bounds a linearizable read.
	consistentTimeout = time.Second

	defaultWait = 30 * time.Second
	maxWait     = 10 * time.Minute // upper limit of ?wait=

	// maxWaiting limits the concurrent blocking queries. Further queries return immediately, as
	// if they had timed out.
	maxWaiting = 10_000
)

var (
	errInvalidConsistent = httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_CONSISTENT")
	errInvalidAccess     = httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_ACCESS")
	errInvalidMaxStale   = httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_MAX_STALE")
	errInvalidIndex      = httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_INDEX")
	errInvalidWait       = httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_WAIT")
	errNodeNotReady      = &httpapi.Error{Status: http.StatusServiceUnavailable, Text: "NOT_READY", Header: retrySoon}
	errNoQuorum          = &httpapi.Error{Status: http.StatusServiceUnavailable, Text: "NO_QUORUM", Header: retrySoon}
)

// query holds the parameters of a read request.
type query struct {
	topic    string
	hasTopic bool

	merged     bool          // include the overlay; see readMerged
	consistent bool          // ?consistent=true: a linearizable read
	bounded    bool          // ?max_stale=: fail if the state is staler
	maxStale   time.Duration // if bounded
	blocking   bool          // ?index=: wait for a change after index
	index      uint64        // if blocking
	wait       time.Duration // if blocking

	inspects     bool   // ?inspect=true: a lookup by a client that will not consume
	forPublisher bool   // ?access=w: a lookup for a publisher
	zone, region string // ?topology_zone=, ?topology_region=: the publisher's location
}

// parseQuery parses the parameters that the read routes share. It uses the first value of a repeated parameter
// and ignores unknown ones. Its errors are *httpapi.Error.
func parseQuery(r *http.Request) (query, error) {
	raw := r.URL.RawQuery
	// The usual request has only a topic, without a separator or an escape, and needs no map of parameters. It does
	// not block, so it needs no default for wait either.
	if topic, ok := strings.CutPrefix(raw, "topic="); ok && !strings.ContainsAny(topic, "&%+;") {
		return query{topic: topic, hasTopic: true}, nil
	}

	params, err := httpapi.Query(r)
	if err != nil {
		return query{}, err
	}
	q := query{topic: params.Get("topic"), hasTopic: params.Has("topic"), wait: defaultWait}
	q.inspects = params.Get("inspect") == "true"
	switch params.Get("consistent") {
	case "true", "1":
		q.consistent = true
	case "", "false", "0":
	default:
		return query{}, errInvalidConsistent
	}

	switch params.Get("access") {
	case "w": // the client wants to publish; "r" is a consumer
		q.forPublisher = true
		q.zone = params.Get("topology_zone")
		q.region = params.Get("topology_region")
	case "", "r":
	default:
		return query{}, errInvalidAccess
	}

	if params.Has("max_stale") {
		q.bounded = true
		if q.maxStale, err = units.ParseDuration(params.Get("max_stale")); err != nil || q.maxStale < 0 {
			return query{}, errInvalidMaxStale
		}
	}

	if params.Has("index") { // the X-Nsq-Index of the client's previous response
		q.blocking = true
		if q.index, err = strconv.ParseUint(params.Get("index"), 10, 64); err != nil {
			return query{}, errInvalidIndex
		}
	}
	if params.Has("wait") {
		if q.wait, err = units.ParseDuration(params.Get("wait")); err != nil || q.wait < 0 {
			return query{}, errInvalidWait
		}
		q.wait = min(q.wait, maxWait)
	}
	return q, nil
}

// A watch returns the index at which a response last changed in v, and the time at which it will
// next change because a tombstone expires (zero: never). Responses that are not about one topic
// ignore topic.
type watch func(s *Server, v *fsm.View, topic string) (changed uint64, next time.Time)

// read returns a view with the consistency that q requests, and the headers that describe its staleness. The
// staleness is a duration: the view includes every write that was acknowledged longer ago. A negative staleness is
// unknown. A blocking query first waits until watch reports a change. The errors of read are *httpapi.Error.
func (s *Server) read(ctx context.Context, q *query, watch watch) (*fsm.View, http.Header, error) {
	// A consistent read waits for a quorum. A default read calls Readable, which fails unless the member is ready,
	// and waits briefly for the writes that this member has acknowledged.
	var start time.Time
	if q.consistent {
		start = time.Now()
		if err := s.awaitConsistent(ctx); err != nil {
			return nil, nil, err
		}
	} else if _, err := s.reg.Readable(ctx); err != nil && !s.servesOwnNSQDs(q, err) {
		// servesOwnNSQDs is the exception for discovery. A member that has never been ready still lists the nsqds
		// that are connected to it, like an upstream nsqlookupd.
		return nil, nil, errNodeNotReady
	}

	// s.freshness normally returns a cached staleness, which is slightly too high. A request with ?max_stale= gets the
	// exact value, because its limit may be small.
	fresh := s.freshness(q.bounded)
	// The state is read after the staleness, which is then an upper bound for that state too.
	state := s.stateFor(q) // includes the overlay if q.merged is set
	if q.blocking {
		fresh, state = s.awaitChange(ctx, q, watch) // replaces both with the values at the end of the wait
	}
	if q.consistent {
		// The view includes every write acknowledged before start. The time since start is therefore a staleness too,
		// and replaces an unknown or higher one.
		if since := time.Since(start); fresh.Stale < 0 || since < fresh.Stale {
			fresh.Stale = since
		}
	}

	view := state.View
	header := markUncommitted(s.headers(view.Index(), fresh), state.Changes)
	if q.bounded && (fresh.Stale < 0 || fresh.Stale > q.maxStale) { // an unknown staleness may exceed any limit
		header = header.Clone() // other responses share it
		header["Retry-After"] = retrySoon["Retry-After"]
		return nil, nil, &httpapi.Error{Status: http.StatusServiceUnavailable, Text: "TOO_STALE", Header: header}
	}
	return view, header, nil
}

// awaitConsistent waits until View includes every write acknowledged before the call. Its errors
// are *httpapi.Error.
func (s *Server) awaitConsistent(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, consistentTimeout)
	defer cancel()
	_, err := s.reg.Consistent(ctx)
	switch {
	case errors.Is(err, replica.ErrNotReady):
		return errNodeNotReady
	case err != nil:
		return errNoQuorum
	}
	return nil
}

// awaitChange implements a blocking query. It returns the first state in which the response has changed after
// q.index, and the staleness of that state. It returns the current state instead when q.wait elapses, the client
// disconnects, the member stops, or more than maxWaiting queries are waiting.
//
// A response can change in three ways:
//
//   - A log entry changes the registry. Its index is compared with q.index.
//   - The overlay changes. Such a change has no index, so an overlayWatch compares the overlay with its state at the
//     start of the query.
//   - A tombstone, which hides an nsqd from lookups for a limited time, expires. Only a timer detects that.
func (s *Server) awaitChange(ctx context.Context, q *query, watch watch) (replica.Freshness, overlay.Merged) {
	stop := s.waiting.Add(1) > maxWaiting // once stop is true, the state is returned even if it is unchanged
	defer s.waiting.Add(-1)

	timeout := time.NewTimer(q.wait)
	defer timeout.Stop()
	var tombstoneTimer *time.Timer // nil until the response has a tombstone
	defer func() {
		if tombstoneTimer != nil {
			tombstoneTimer.Stop()
		}
	}()

	wasUnknown := false // the topic did not exist at an earlier check
	var uncommitted overlayWatch
	for {
		// The staleness and the overlay's channel are taken before the state. The staleness is then never
		// understated, and no change of the overlay is missed.
		fresh := s.reg.Freshness()
		var overlayChanged <-chan struct{}
		if q.merged {
			overlayChanged = s.overlayChanged()
		}
		state := s.stateFor(q)
		view := state.Committed

		changedIndex, nextExpiry := watch(s, view, q.topic)
		// For an unknown topic, watch returns the index at which the list of topics last changed. The first time that
		// the topic is found unknown, that change may be the topic's deletion, so the index counts. Later changes of the
		// list concern other topics, and must not end the wait. q.topic is empty if the request is not about one topic.
		if q.topic != "" && view.Topic(q.topic) == nil {
			if wasUnknown {
				changedIndex = 0
			}
			wasUnknown = true
		}
		if changedIndex > q.index || stop || uncommitted.changed(s, state, q, watch) {
			return fresh, state
		}

		var tombstoneExpired <-chan time.Time
		if !nextExpiry.IsZero() {
			left := nextExpiry.Sub(s.reg.Now())
			if tombstoneTimer == nil {
				tombstoneTimer = time.NewTimer(left)
			} else {
				tombstoneTimer.Reset(left)
			}
			tombstoneExpired = tombstoneTimer.C
		}

		// Every case reads the state again, so that the response and its staleness are current.
		select {
		case <-s.reg.Changed(view):
		case <-overlayChanged:
		case <-uncommitted.expired:
			// The overlay is in use, and the query has waited for maxUncommittedWait since finding it so. The client may
			// have missed a change of the overlay before this query began. q.index cannot reveal such a change, so the
			// client gets the current state.
			stop = true
		case <-tombstoneExpired:
			stop = true
		case <-timeout.C:
			stop = true
		case <-ctx.Done():
			stop = true
		case <-s.stopping.Done():
			stop = true
		}
	}
}

// A cachedFreshness is a cached result of Registry.Freshness.
type cachedFreshness struct {
	replica.Freshness
	at time.Time
}

// freshness returns the registry's current Freshness. Computing it costs more than the rest of a
// lookup, so unless exact is set, a result is reused for up to 1 ms. The result's age is added
// to it, so staleness is never understated.
func (s *Server) freshness(exact bool) replica.Freshness {
	now := time.Now() // before the call, so that the age of a result is overestimated
	if last := s.freshnessCache.Load(); last != nil && !exact {
		if age := now.Sub(last.at); age < time.Millisecond {
			age = max(age, 0)
			fresh := last.Freshness
			if fresh.LastContact > 0 {
				fresh.LastContact += age
			}
			if fresh.Stale >= 0 {
				fresh.Stale += age
			}
			return fresh
		}
	}
	fresh := &cachedFreshness{s.reg.Freshness(), now}
	s.freshnessCache.Store(fresh)
	return fresh.Freshness
}

// cachedHeaders caches a set of response headers with the values that they encode. Most responses
// within one millisecond share the same headers.
type cachedHeaders struct {
	index       uint64
	known       bool
	lastContact int64 // ms
	stale       int64 // ms
	header      http.Header
}

// headers returns the headers that describe the freshness of a response:
//
//	X-Nsq-Index         the log index of the response
//	X-Nsq-Known-Leader  true or false
//	X-Nsq-Last-Contact  milliseconds since the last contact with the leader; -1: never
//	X-Nsq-Stale-Ms      the response includes every write acknowledged longer ago
//	                    than this, rounded up; -1: unknown
//
// Callers must not modify the result.
func (s *Server) headers(index uint64, f replica.Freshness) http.Header {
	next := cachedHeaders{
		index:       index,
		known:       f.LeaderKnown,
		lastContact: ceilMillis(f.LastContact),
		stale:       ceilMillis(f.Stale),
	}
	if last := s.headerCache.Load(); last != nil && last.index == next.index && last.known == next.known &&
		last.lastContact == next.lastContact && last.stale == next.stale {
		return last.header
	}
	next.header = http.Header{
		"X-Nsq-Index":        {strconv.FormatUint(next.index, 10)},
		"X-Nsq-Known-Leader": {strconv.FormatBool(next.known)},
		"X-Nsq-Last-Contact": {strconv.FormatInt(next.lastContact, 10)},
		"X-Nsq-Stale-Ms":     {strconv.FormatInt(next.stale, 10)},
	}
	s.headerCache.Store(&next)
	return next.header
}

// ceilMillis returns d in milliseconds, rounded up, or -1 if d is negative.
func ceilMillis(d time.Duration) int64 {
	if d < 0 {
		return -1
	}
	return int64((d + time.Millisecond - 1) / time.Millisecond)
}
