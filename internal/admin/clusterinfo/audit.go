package clusterinfo

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/api/cluster"
)

const (
	// journalLimit is the maximum response size of /journal and /notices. They hold up to 2 MiB, and
	// JSON escaping expands some characters to six bytes.
	journalLimit = 16 << 20
	// mostEntries is the number of entries that an nsqlookupd retains. WatchJournal drops older
	// entries too.
	mostEntries = 2000

	youngTimeout = 5 * time.Second // how long to retry while a member has not reported which features it supports
	youngRetry   = 200 * time.Millisecond
)

// ErrNoJournal is returned if no nsqlookupd supports the audit log and silences: all are upstream NSQ.
var ErrNoJournal = errors.New("no nsqlookupd supports the audit log or silences")

// A JournalEntry is an audit log entry, and a Notice is a silence.
type (
	JournalEntry = cluster.JournalEntry
	Notice       = cluster.Notice
)

// Record appends entry, a JSON object of at most 4 KiB, to the audit log of the cluster that lookupds
// belong to. Retries are safe, because each id is recorded only once. If the error is ErrNoJournal,
// the entry was not recorded.
func (c *Client) Record(ctx context.Context, lookupds []string, id string, entry []byte) error {
	return c.postJournal(ctx, lookupds, &request{path: "/journal", query: url.Values{"id": {id}}, body: entry})
}

// Acknowledge silences a problem, replacing any earlier silence. notice is a JSON object of at most 1
// KiB.
func (c *Client) Acknowledge(ctx context.Context, lookupds []string, problem string, notice []byte) error {
	return c.postJournal(ctx, lookupds, &request{path: "/notices", query: url.Values{"id": {problem}}, body: notice})
}

// WithdrawNotice removes the silence of a problem. It succeeds if there is none.
func (c *Client) WithdrawNotice(ctx context.Context, lookupds []string, problem string) error {
	return c.postJournal(ctx, lookupds, &request{path: "/notices/withdraw", query: url.Values{"id": {problem}}})
}

// Notices returns all silences, oldest first.
func (c *Client) Notices(ctx context.Context, lookupds []string) (notices []Notice, err error) {
	err = firstOf(lookupds, func(address string) error {
		var answer cluster.Notices
		_, err := c.getJSON(ctx, address, "/notices", nil, journalLimit, &answer)
		notices = answer.Notices
		return err
	})
	return notices, err
}

// Journal returns the audit log from the first of lookupds that responds, oldest entry first.
func (c *Client) Journal(ctx context.Context, lookupds []string) (entries []JournalEntry, err error) {
	err = firstOf(lookupds, func(address string) error {
		var answer cluster.Journal
		_, err := c.getJSON(ctx, address, "/journal", nil, journalLimit, &answer)
		entries = answer.Entries
		return err
	})
	return entries, err
}

// postJournal sends a change of the audit log or silences. It retries OLDER_MEMBER errors for youngTimeout,
// because a member that has just started has not yet reported which features it supports.
func (c *Client) postJournal(ctx context.Context, lookupds []string, q *request) error {
	for begun := time.Now(); ; {
		var young bool
		err := firstOf(lookupds, func(address string) error {
			err := c.do(ctx, address, &request{method: http.MethodPost, path: q.path, query: q.query, body: q.body, again: true})
			if e, ok := errors.AsType[*StatusError](err); ok && strings.HasPrefix(e.Text, "OLDER_MEMBER") {
				young = true
			}
			return err
		})
		if err == nil || !young || time.Since(begun) > youngTimeout {
			return err
		}
		select {
		case <-time.After(youngRetry):
		case <-ctx.Done():
			return err
		}
	}
}

// firstOf calls ask for each of lookupds in order until one call succeeds. It returns ErrNoJournal if
// none of them has the endpoint.
func firstOf(lookupds []string, ask func(address string) error) error {
	var failed []*DaemonError
	for _, address := range distinct(lookupds) {
		err := journalError(ask(address))
		if err == nil {
			return nil
		}
		if !errors.Is(err, ErrNoJournal) {
			failed = append(failed, &DaemonError{address, err})
		}
	}
	if len(failed) == 0 {
		return ErrNoJournal
	}
	return failure(failed, len(failed))
}

// journalError converts a 404 response to ErrNoJournal. It returns other errors unchanged.
func journalError(err error) error {
	if e, ok := errors.AsType[*StatusError](err); ok && e.Status == http.StatusNotFound {
		return ErrNoJournal
	}
	return err
}

// WatchJournal calls changed with the distinct audit log entries of all lookupds, initially and
// whenever there are new ones. It otherwise behaves like WatchProducers. failed is also called while no
// nsqlookupd supports the audit log.
func (c *Client) WatchJournal(
	ctx context.Context, lookupds []string, interval time.Duration, changed func([]JournalEntry), failed func(error),
) {
	journals := make(map[string]*[]JournalEntry, len(lookupds)) // entries received so far, by address
	for _, address := range lookupds {
		journals[address] = new([]JournalEntry)
	}
	w := &watch[[]JournalEntry]{merge: mergeEntries, same: sameEntries, changed: changed, failed: failed}
	w.ask = func(ctx context.Context, address string, wait wait) ([]JournalEntry, http.Header, error) {
		known := journals[address]
		if wait.index == 0 {
			*known = nil // the nsqlookupd may have restarted
		}
		more, header, err := c.entriesOf(ctx, address, *known, wait)
		if err != nil {
			return nil, nil, journalError(err)
		}
		*known = slices.Concat(*known, more)
		*known = (*known)[max(0, len(*known)-mostEntries):]
		return *known, header, nil
	}
	w.run(ctx, lookupds, interval)
}

// entriesOf returns the entries that one lookupd has recorded after the known ones.
func (c *Client) entriesOf(ctx context.Context, address string, known []JournalEntry, w wait) ([]JournalEntry, http.Header, error) {
	var answer cluster.Journal
	var header http.Header
	q := &request{path: "/journal", query: make(url.Values), limit: journalLimit}
	if len(known) > 0 {
		q.query.Set("after", strconv.FormatUint(known[len(known)-1].Index, 10))
	}
	q.read = func(body io.Reader, h http.Header) error {
		header = h
		return decodeJSON(body, h, &answer)
	}
	w.apply(q)
	if err := c.do(ctx, address, q); err != nil {
		return nil, nil, err
	}
	return answer.Entries, header, nil
}

// mergeEntries returns the entries of all responses, deduplicated by ID.
func mergeEntries(answers []daemonResponse[[]JournalEntry]) []JournalEntry {
	var merged []JournalEntry
	seen := make(map[string]bool)
	for _, answer := range answers {
		for _, e := range answer.value {
			if !seen[e.ID] {
				seen[e.ID] = true
				merged = append(merged, e)
			}
		}
	}
	return merged
}

func sameEntries(a, b []JournalEntry) bool {
	return slices.EqualFunc(a, b, func(a, b JournalEntry) bool { return a.ID == b.ID })
}
