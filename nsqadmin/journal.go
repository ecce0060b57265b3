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

// Each nsqadmin writes its events to the journal that nsqraft's nsqlookupds store, and reads
// the events of the other nsqadmins from it. The audit log is therefore the same on all
// nsqadmins and survives their restarts. Events that cannot be written yet are still displayed.
// With upstream nsqlookupds, events stay in memory.

const (
	// maxEntry bounds an event in the journal, in bytes.
	maxEntry = 4 << 10
	// maxID limits the IDs from other writers. JavaScript cannot represent larger integers.
	maxID = 1 << 53

	// journalInterval is the retry interval for nsqlookupds that have no journal or did not
	// respond.
	journalInterval = 15 * time.Second
	// A failed write is retried after firstRetry, with backoff up to lastRetry.
	firstRetry, lastRetry = time.Second, 5 * time.Second
	// restTimeout limits the time for writing the remaining events at shutdown.
	restTimeout = time.Second
)

// hear merges journal entries into the activity. Entries may arrive in any order and more than
// once. The journal's version of an event replaces a local event with the same key.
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
			continue // not written by an nsqadmin
		}
		e.key, e.kept = key, true
		switch {
		case known != nil:
			e.place = known.place
			a.events = slices.DeleteFunc(a.events, func(other *event) bool { return other == known })
		case e.ID < a.begun:
			e.place = e.ID // it predates this process, so streams do not announce it
		default:
			e.place = a.next
			a.next++
		}
		a.insert(e)
	}
	a.signal()
}

// toWrite returns the oldest unwritten event, or nil, and a channel that is closed when the
// next event is added.
func (a *activity) toWrite() (*event, <-chan struct{}) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	if len(a.unwritten) == 0 {
		return nil, a.changed
	}
	return a.unwritten[0], a.changed
}

// written removes e from the unwritten events.
func (a *activity) written(e *event) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unwritten = slices.DeleteFunc(a.unwritten, func(other *event) bool { return other == e })
}

// entry encodes e for the journal. It omits results that exceed maxEntry, successful ones
// first.
func (e *event) entry() []byte {
	body, _ := json.Marshal(e) // cannot fail: e contains only strings, numbers and times
	if e.about != nil {
		more, _ := json.Marshal(e.about) // cannot fail either; the two objects are merged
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

// log logs the action with its user, client address and the result of each daemon.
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

// followJournal merges the nsqlookupds' journal into the activity until the server stops.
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

// followAnew makes followJournal reconnect, using the current nsqlookupd addresses.
func (s *Server) followAnew() {
	select {
	case s.anew <- struct{}{}:
	default:
	}
}

// writeJournal writes the events of this process in order until the server stops. While there
// is no journal, the events are kept, because the nsqlookupds may be upgraded.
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
		if retry == firstRetry { // a single failure may be due to an election
			s.log.Warn("failed to write to the audit log; keeping the events and retrying", "err", err)
		}
		retry = min(max(2*retry, firstRetry), lastRetry)
		select {
		case <-time.After(retry):
		case <-s.stopping.Done():
		}
	}
}

// write writes e to the journal. It logs and drops an event that is rejected permanently. An
// error means that the caller should retry.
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

// writeRest writes the remaining events at shutdown, for at most restTimeout.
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
