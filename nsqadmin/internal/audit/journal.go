package audit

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

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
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
	// flushTimeout limits the time for writing the remaining events at shutdown.
	flushTimeout = time.Second
)

// merge adds journal entries to the Log. Entries may arrive in any order and more than
// once. The journal's version of an event replaces a local event with the same key.
func (l *Log) merge(entries []clusterinfo.JournalEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, entry := range entries {
		key, _, _ := strings.Cut(entry.ID, cluster.Renewed)
		known := l.byKey[key]
		if known != nil && known.stored {
			continue
		}

		e := new(Event)
		if json.Unmarshal(entry.Text, e) != nil || e.ID == 0 || e.ID > maxID || e.Kind == "" {
			continue // not written by an nsqadmin
		}
		e.key = key
		e.stored = true

		switch {
		case known != nil:
			e.seq = known.seq
			l.events = slices.DeleteFunc(l.events, func(other *Event) bool { return other == known })
		case e.ID < l.firstID:
			e.seq = e.ID // it predates this process, so streams do not announce it
		default:
			e.seq = l.next
			l.next++
		}
		l.insert(e)
	}

	l.signal()
}

// nextUnwritten returns the oldest unwritten event, or nil, and a channel that is closed when the
// next event is added.
func (l *Log) nextUnwritten() (*Event, <-chan struct{}) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.unwritten) == 0 {
		return nil, l.changed
	}
	return l.unwritten[0], l.changed
}

// markWritten removes e from the unwritten events.
func (l *Log) markWritten(e *Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unwritten = slices.DeleteFunc(l.unwritten, func(other *Event) bool { return other == e })
}

// entry encodes e for the journal. It omits results that exceed maxEntry, successful ones
// first.
func (e *Event) entry() []byte {
	body, _ := json.Marshal(e) // cannot fail: e contains only strings, numbers and times
	if e.extra != nil {
		more, _ := json.Marshal(e.extra) // cannot fail either; the two objects are merged
		return slices.Concat(body[:len(body)-1], []byte{','}, more[1:])
	}
	if len(body) <= maxEntry {
		return body
	}
	short := *e
	short.Results = slices.Clone(e.Results)
	slices.SortStableFunc(short.Results, func(a, b cluster.EventResult) int {
		return strings.Compare(b.Outcome, a.Outcome) // unknown, failed, done
	})
	for len(body) > maxEntry && len(short.Results) > 0 {
		short.Results = short.Results[:len(short.Results)*3/4]
		body, _ = json.Marshal(short)
	}
	return body
}

// LogAction logs the action with its user, client address and the result of each daemon.
func (e *Event) LogAction(log hclog.Logger) {
	results := make([]string, len(e.Results))
	for i, r := range e.Results {
		results[i] = r.Address + " " + r.Outcome
		if r.Error != "" {
			results[i] += ": " + r.Error
		}
	}
	attributes := []any{"action", e.Action}
	subjects := [][2]string{{"topic", e.Topic}, {"channel", e.Channel}, {"node", e.Node}, {"user", e.User}, {"remote", e.Remote}}
	for _, about := range subjects {
		if about[1] != "" {
			attributes = append(attributes, about[0], about[1])
		}
	}
	log.Info("action performed", append(attributes, "results", results)...)
}

// A JournalSync keeps an audit log in step with the journal of the nsqlookupds. Its owner runs
// Follow and WritePending concurrently, and calls Flush after both have returned.
type JournalSync struct {
	activity *Log
	client   *clusterinfo.Client
	lookupds func() []string
	log      hclog.Logger

	reconnect chan struct{} // buffered; signals that the nsqlookupds have changed
	available atomic.Bool   // the nsqlookupds have a journal
	loaded    atomic.Bool   // the journal has been loaded, or is unavailable
	refused   atomic.Bool   // a refusal of this host has been reported
}

// NewJournalSync returns a JournalSync for a. lookupds returns the current HTTP addresses of
// the nsqlookupds, and must be safe for concurrent use.
func NewJournalSync(a *Log, client *clusterinfo.Client, lookupds func() []string, log hclog.Logger) *JournalSync {
	return &JournalSync{activity: a, client: client, lookupds: lookupds, log: log, reconnect: make(chan struct{}, 1)}
}

// Loaded reports whether the journal has been read once, or has been found to be unavailable.
func (j *JournalSync) Loaded() bool { return j.loaded.Load() }

// Follow merges the nsqlookupds' journal into the Log until ctx ends.
func (j *JournalSync) Follow(ctx context.Context) {
	for ctx.Err() == nil {
		watch, cancel := context.WithCancel(ctx)
		j.available.Store(false)
		lookupds := j.lookupds()
		if len(lookupds) == 0 {
			j.loaded.Store(true)
		}

		done := make(chan struct{})
		go func() {
			defer close(done)
			j.client.WatchJournal(watch, lookupds, journalInterval, func(entries []clusterinfo.JournalEntry) {
				j.available.Store(true) // before merge wakes WritePending
				j.activity.merge(entries)
				j.loaded.Store(true)
			}, func(err error) {
				j.loaded.Store(true)
				j.reportRefusal(err)
			})
		}()

		select {
		case <-j.reconnect:
		case <-ctx.Done():
		}
		cancel()
		<-done
	}
}

// reportRefusal logs and displays the first err that is a refusal of this host.
func (j *JournalSync) reportRefusal(err error) {
	if !clusterinfo.DeniedHost(err) || j.refused.Swap(true) {
		return
	}
	text := "nsqlookupd refuses this nsqadmin, whose events stay in memory until its host is listed: " + err.Error()
	j.log.Warn(text)
	j.activity.Add(&Event{Event: cluster.Event{At: time.Now(), Kind: "nsqlookupd", Text: text}})
}

// Reconnect makes Follow reconnect, using the current nsqlookupd addresses.
func (j *JournalSync) Reconnect() {
	select {
	case j.reconnect <- struct{}{}:
	default:
	}
}

// WritePending writes the events of this process in order until ctx ends. While there
// is no journal, the events are kept, because the nsqlookupds may be upgraded.
func (j *JournalSync) WritePending(ctx context.Context) {
	var retry time.Duration
	for ctx.Err() == nil {
		e, more := j.activity.nextUnwritten()
		if e == nil || !j.available.Load() {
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
func (j *JournalSync) write(ctx context.Context, e *Event) error {
	err := j.client.Record(ctx, j.lookupds(), e.key, e.entry())
	refusal, refused := errors.AsType[*clusterinfo.StatusError](err)
	switch {
	case err == nil:
	case clusterinfo.DeniedHost(err): // the host is admitted once it is listed, or its name resolves
		j.reportRefusal(err)
		return err
	case refused && refusal.Status < http.StatusInternalServerError:
		j.log.Error("nsqlookupd rejected an audit log event", "event", e.Text, "err", err)
	default:
		return err
	}
	j.activity.markWritten(e)
	return nil
}

// Flush writes the remaining events at shutdown, for at most flushTimeout.
func (j *JournalSync) Flush() {
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	for e, _ := j.activity.nextUnwritten(); e != nil && j.available.Load(); e, _ = j.activity.nextUnwritten() {
		if err := j.write(ctx, e); err != nil {
			j.log.Warn("failed to write pending events to the audit log before shutdown", "err", err)
			return
		}
	}
}
