package nsqadmin

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/cluster"
	"nsqraft/internal/clusterinfo"
)

// Each nsqadmin writes its events to the journal that our nsqlookupds keep, and takes in
// those of the others. So the activity is the same in all, and outlives their restarts.
// What cannot be written yet is shown all the same. With stock's nsqlookupds, events stay
// in memory.

const (
	// maxEntry bounds an event in the journal, in bytes.
	maxEntry = 4 << 10
	// maxID bounds ids that others chose: greater numbers are no numbers in JavaScript.
	maxID = 1 << 53

	// journalInterval is how often nsqlookupds are asked that had no journal or no answer.
	journalInterval = 15 * time.Second
	// After a failure, an event is written again after a second, then after up to five.
	firstRetry, lastRetry = time.Second, 5 * time.Second
	// restTimeout bounds the writing of what is left at the end.
	restTimeout = time.Second
)

// hear takes in the entries of the journal, in any order, also those that it has heard.
// Where an event is known by its key, the version in the journal counts.
func (a *activity) hear(entries []clusterinfo.JournalEntry) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, entry := range entries {
		key, _, _ := strings.Cut(entry.ID, cluster.Renewed)
		known := a.known[key]
		if known != nil && known.kept {
			continue
		}
		e := new(event)
		if json.Unmarshal(entry.Text, e) != nil || e.ID == 0 || e.ID > maxID || e.Kind == "" {
			continue // not of an nsqadmin
		}
		e.key, e.kept = key, true
		switch {
		case known != nil:
			e.place = known.place
			a.events = slices.DeleteFunc(a.events, func(other *event) bool { return other == known })
		case e.ID < a.begun:
			e.place = e.ID // before all that is news here
		default:
			e.place = a.next
			a.next++
		}
		a.insert(e)
	}
	a.signal()
}

// toWrite returns the oldest event that is to be written, nil if there is none, and a
// channel that is closed with the next event.
func (a *activity) toWrite() (*event, <-chan struct{}) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	if len(a.unwritten) == 0 {
		return nil, a.changed
	}
	return a.unwritten[0], a.changed
}

// written says that e need not be written any more.
func (a *activity) written(e *event) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unwritten = slices.DeleteFunc(a.unwritten, func(other *event) bool { return other == e })
}

// entry returns e as it is written. Results that do not fit are left out, those of what was
// done first.
func (e *event) entry() []byte {
	body, _ := json.Marshal(e) // it is made of strings, numbers and times
	if e.about != nil {
		more, _ := json.Marshal(e.about) // the same; both are one object
		return slices.Concat(body[:len(body)-1], []byte{','}, more[1:])
	}
	if len(body) <= maxEntry {
		return body
	}
	short := *e
	short.Results = slices.Clone(e.Results)
	slices.SortStableFunc(short.Results, func(a, b resultJSON) int {
		return strings.Compare(b.Outcome, a.Outcome) // unknown, failed, done
	})
	for len(body) > maxEntry && len(short.Results) > 0 {
		short.Results = short.Results[:len(short.Results)*3/4]
		body, _ = json.Marshal(short)
	}
	return body
}

// log writes who did what, from where, and what each daemon made of it.
func (e *event) log(log hclog.Logger) {
	results := make([]string, len(e.Results))
	for i, r := range e.Results {
		results[i] = r.Address + " " + r.Outcome
		if r.Error != "" {
			results[i] += ": " + r.Error
		}
	}
	attributes := []any{"action", e.Action}
	for _, about := range [][2]string{{"topic", e.Topic}, {"channel", e.Channel}, {"node", e.Node}, {"user", e.User}, {"remote", e.Remote}} {
		if about[1] != "" {
			attributes = append(attributes, about[0], about[1])
		}
	}
	log.Info("action performed", append(attributes, "results", results)...)
}

// followJournal takes in what the nsqlookupds' journal tells until the server stops.
func (s *Server) followJournal() {
	for s.stopping.Err() == nil {
		ctx, cancel := context.WithCancel(s.stopping)
		s.journal.Store(false)
		lookupds := *s.lookupds.Load()
		if len(lookupds) == 0 {
			s.heard.Store(true)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			s.client.WatchJournal(ctx, lookupds, journalInterval, func(entries []clusterinfo.JournalEntry) {
				s.journal.Store(true) // before hear wakes writeJournal
				s.activity.hear(entries)
				s.heard.Store(true)
			}, func(error) { s.heard.Store(true) })
		}()
		select {
		case <-s.anew:
		case <-s.stopping.Done():
		}
		cancel()
		<-done
	}
}

// followAnew makes followJournal ask other nsqlookupds.
func (s *Server) followAnew() {
	select {
	case s.anew <- struct{}{}:
	default:
	}
}

// writeJournal writes the events of this process, one after the other, until the server
// stops. While there is no journal they wait for one: nsqlookupds may be upgraded.
func (s *Server) writeJournal() {
	var retry time.Duration
	for s.stopping.Err() == nil {
		e, more := s.activity.toWrite()
		if e == nil || !s.journal.Load() {
			select {
			case <-more:
			case <-s.stopping.Done():
			}
			continue
		}
		err := s.write(s.stopping, e)
		if err == nil {
			retry = 0
			continue
		}
		if retry == firstRetry { // once may be an election
			s.log.Warn("failed to write to the audit log; keeping the events and retrying", "err", err)
		}
		retry = min(max(2*retry, firstRetry), lastRetry)
		select {
		case <-time.After(retry):
		case <-s.stopping.Done():
		}
	}
}

// write writes e, unless it is refused for good. An error means: later.
func (s *Server) write(ctx context.Context, e *event) error {
	err := s.client.Record(ctx, *s.lookupds.Load(), e.key, e.entry())
	refusal, refused := errors.AsType[*clusterinfo.StatusError](err)
	switch {
	case err == nil:
	case refused && refusal.Status < http.StatusInternalServerError:
		s.log.Error("nsqlookupd rejected an audit log event", "event", e.Text, "err", err)
	default:
		return err
	}
	s.activity.written(e)
	return nil
}

// writeRest writes what was not written before the server stopped, for a second at most.
func (s *Server) writeRest() {
	ctx, cancel := context.WithTimeout(context.Background(), restTimeout)
	defer cancel()
	for e, _ := s.activity.toWrite(); e != nil && s.journal.Load(); e, _ = s.activity.toWrite() {
		if err := s.write(ctx, e); err != nil {
			s.log.Warn("failed to write pending events to the audit log before shutdown", "err", err)
			return
		}
	}
}
