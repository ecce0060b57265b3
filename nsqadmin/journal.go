package nsqadmin

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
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

// A journalSync keeps an audit log in step with the journal of the nsqlookupds. Its owner runs
// followJournal and writeJournal concurrently, and calls writeRest after both have returned.
type journalSync struct {
	activity *activity
	client   *clusterinfo.Client
	lookupds func() []string
	log      hclog.Logger

	anew    chan struct{} // buffered; signals that the nsqlookupds have changed
	journal atomic.Bool   // the nsqlookupds have a journal
	heard   atomic.Bool   // the journal has been loaded, or is unavailable
}

// newJournalSync returns a journalSync for a. lookupds returns the current HTTP addresses of
// the nsqlookupds, and must be safe for concurrent use.
func newJournalSync(a *activity, client *clusterinfo.Client, lookupds func() []string, log hclog.Logger) *journalSync {
	return &journalSync{activity: a, client: client, lookupds: lookupds, log: log, anew: make(chan struct{}, 1)}
}

// loaded reports whether the journal has been read once, or has been found to be unavailable.
func (j *journalSync) loaded() bool { return j.heard.Load() }

// followJournal merges the nsqlookupds' journal into the activity until ctx ends.
func (j *journalSync) followJournal(ctx context.Context) {
	for ctx.Err() == nil {
		watch, cancel := context.WithCancel(ctx)
		j.journal.Store(false)
		lookupds := j.lookupds()
		if len(lookupds) == 0 {
			j.heard.Store(true)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			j.client.WatchJournal(watch, lookupds, journalInterval, func(entries []clusterinfo.JournalEntry) {
				j.journal.Store(true) // before hear wakes writeJournal
				j.activity.hear(entries)
				j.heard.Store(true)
			}, func(error) { j.heard.Store(true) })
		}()
		select {
		case <-j.anew:
		case <-ctx.Done():
		}
		cancel()
		<-done
	}
}

// followAnew makes followJournal reconnect, using the current nsqlookupd addresses.
func (j *journalSync) followAnew() {
	select {
	case j.anew <- struct{}{}:
	default:
	}
}

// writeJournal writes the events of this process in order until ctx ends. While there
// is no journal, the events are kept, because the nsqlookupds may be upgraded.
func (j *journalSync) writeJournal(ctx context.Context) {
	var retry time.Duration
	for ctx.Err() == nil {
		e, more := j.activity.toWrite()
		if e == nil || !j.journal.Load() {
			select {
			case <-more:
			case <-ctx.Done():
			}
			continue
		}
		err := j.write(ctx, e)
		if err == nil {
			retry = 0
			continue
		}
		if retry == firstRetry { // a single failure may be due to an election
			j.log.Warn("failed to write to the audit log; keeping the events and retrying", "err", err)
		}
		retry = min(max(2*retry, firstRetry), lastRetry)
		select {
		case <-time.After(retry):
		case <-ctx.Done():
		}
	}
}

// write writes e to the journal. It logs and drops an event that is rejected permanently. An
// error means that the caller should retry.
func (j *journalSync) write(ctx context.Context, e *event) error {
	err := j.client.Record(ctx, j.lookupds(), e.key, e.entry())
	refusal, refused := errors.AsType[*clusterinfo.StatusError](err)
	switch {
	case err == nil:
	case refused && refusal.Status < http.StatusInternalServerError:
		j.log.Error("nsqlookupd rejected an audit log event", "event", e.Text, "err", err)
	default:
		return err
	}
	j.activity.written(e)
	return nil
}

// writeRest writes the remaining events at shutdown, for at most restTimeout.
func (j *journalSync) writeRest() {
	ctx, cancel := context.WithTimeout(context.Background(), restTimeout)
	defer cancel()
	for e, _ := j.activity.toWrite(); e != nil && j.journal.Load(); e, _ = j.activity.toWrite() {
		if err := j.write(ctx, e); err != nil {
			j.log.Warn("failed to write pending events to the audit log before shutdown", "err", err)
			return
		}
	}
}
