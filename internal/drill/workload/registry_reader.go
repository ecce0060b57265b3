package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"nsqraft/internal/admin/httpclient"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/history"
)

const (
	// readInterval is the interval between a reader's lookups.
	readInterval = 40 * time.Millisecond
	// maxOutstandingLookups is the maximum number of outstanding lookups per reader. It allows for a hung
	// member, where each lookup takes requestTimeout.
	maxOutstandingLookups = int(requestTimeout/readInterval) + 5
)

// startReaders starts the readers for each member and read mode, staggered evenly in time.
func (w *Workload) startReaders() {
	number := 0
	each := w.opts.Readers
	for _, n := range w.nodes {
		for _, consistent := range []bool{false, true} {
			if consistent && w.opts.Stock {
				continue
			}
			for i := range each {
				number++
				rng := w.rng(kindReader, number)
				delay := readInterval * time.Duration(i) / time.Duration(each)
				w.goLoad(func() {
					if ctxtime.Sleep(w.load, delay) {
						w.read(n, consistent, func() string { return w.names.lookup(rng) })
					}
				})
			}
		}
	}
}

// read sends lookups to n at a fixed rate, without waiting for earlier responses.
func (w *Workload) read(n *daemon, consistent bool, topic func() string) {
	idle := make(chan int, maxOutstandingLookups) // client IDs without an outstanding call
	for range maxOutstandingLookups {
		idle <- w.rec.Client()
	}
	every(w.load, readInterval, func() {
		select {
		case client := <-idle:
			asked := topic()
			w.goRun(func() {
				w.lookup(w.run, client, n, asked, consistent)
				idle <- client
			})
		default: // maxOutstandingLookups lookups are outstanding
		}
	})
}

// lookup makes and records one lookup, and reports whether it was answered. A lookup
// interrupted by ctx is not recorded.
func (w *Workload) lookup(ctx context.Context, client int, n *daemon, topic string, consistent bool) bool {
	path := "/lookup?topic=" + url.QueryEscape(topic)
	if consistent {
		path += "&consistent=true"
	}
	op := history.Op{Kind: history.Lookup, Client: client, Node: n.Name, Call: w.rec.Now(), Topic: topic, Consistent: consistent}
	r, err := n.api.do(ctx, http.MethodGet, path, "")
	op.Return = w.rec.Now()
	if ctx.Err() != nil && err != nil {
		return false
	}
	var answer *history.Answer
	if err == nil && (r.Status == http.StatusOK || r.Status == http.StatusNotFound) {
		answer, err = readAnswer(r)
	}
	setOutcome(&op, r, err)
	if op.Outcome == history.Done {
		op.Answer = answer
	}
	w.record(op)
	return op.Outcome == history.Done
}

// readAnswer parses a /lookup response, and sorts its producers as a history requires.
func readAnswer(r *httpclient.Response) (*history.Answer, error) {
	a, err := readAnswerInOrder(r)
	if err == nil {
		slices.Sort(a.Producers)
	}
	return a, err
}

// readAnswerInOrder parses a /lookup response, and keeps the order of its producers.
func readAnswerInOrder(r *httpclient.Response) (*history.Answer, error) {
	a := &history.Answer{Known: r.Status == http.StatusOK, StaleMS: -1, ContactMS: -1}
	a.Uncommitted = r.Header.Get("X-Nsq-Uncommitted") != ""
	if err := readFreshness(a, r.Header); err != nil {
		return nil, err
	}

	if !a.Known {
		var refusal struct {
			Message string `json:"message"`
		}
		if err := json.Unmarshal(r.Body, &refusal); err != nil || refusal.Message != "TOPIC_NOT_FOUND" {
			return nil, fmt.Errorf("status 404 without TOPIC_NOT_FOUND: %.100s", r.Body)
		}
		return a, nil
	}

	var body cluster.Lookup
	if err := json.Unmarshal(r.Body, &body); err != nil {
		return nil, fmt.Errorf("parse the lookup response: %w", err)
	}
	if body.Channels == nil || body.Producers == nil {
		return nil, errors.New("the lookup response lacks the channels or producers field")
	}

	a.Channels = body.Channels
	for _, p := range body.Producers {
		a.Producers = append(a.Producers, net.JoinHostPort(p.BroadcastAddress, strconv.Itoa(p.TCPPort)))
	}
	slices.Sort(a.Channels)
	return a, nil
}

// readFreshness parses nsqraft's index and staleness headers. It does nothing for an upstream
// response, which has none.
func readFreshness(a *history.Answer, h http.Header) (err error) {
	index := h.Get("X-Nsq-Index")
	if index == "" {
		return nil
	}
	if a.Index, err = strconv.ParseUint(index, 10, 64); err != nil {
		return fmt.Errorf("X-Nsq-Index: %w", err)
	}
	if a.StaleMS, err = strconv.ParseInt(h.Get("X-Nsq-Stale-Ms"), 10, 64); err != nil {
		return fmt.Errorf("X-Nsq-Stale-Ms: %w", err)
	}
	if a.ContactMS, err = strconv.ParseInt(h.Get("X-Nsq-Last-Contact"), 10, 64); err != nil {
		return fmt.Errorf("X-Nsq-Last-Contact: %w", err)
	}
	if a.KnownLeader, err = strconv.ParseBool(h.Get("X-Nsq-Known-Leader")); err != nil {
		return fmt.Errorf("X-Nsq-Known-Leader: %w", err)
	}
	return nil
}
