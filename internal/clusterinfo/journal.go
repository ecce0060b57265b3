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

	"nsqraft/internal/cluster"
)

const (
	// journalLimit bounds an answer to /journal and /notices: 2 MiB, and as JSON some
	// characters are six bytes long.
	journalLimit = 16 << 20
	// mostEntries is how many entries an nsqlookupd keeps. Older ones are forgotten here too.
	mostEntries = 2000

	youngTimeout = 5 * time.Second // of members that do not say what they can keep
	youngRetry   = 200 * time.Millisecond
)

// ErrNoJournal is returned if no nsqlookupd keeps journal and notices: they are stock's, or
// of a version before ours.
var ErrNoJournal = errors.New("no nsqlookupd supports the audit log or silences")

// A JournalEntry is one of the journal, a Notice says that somebody knows of a problem.
type (
	JournalEntry = cluster.JournalEntry
	Notice       = cluster.Notice
)

// Record adds an entry, a JSON object of 4 KiB at most, to the journal of the cluster that
// lookupds belong to. It may be sent again: an id is recorded once. It is not recorded if
// the error is ErrNoJournal.
func (c *Client) Record(ctx context.Context, lookupds []string, id string, entry []byte) error {
	return c.note(ctx, lookupds, &question{path: "/journal", query: url.Values{"id": {id}}, body: entry})
}

// Acknowledge puts a notice, a JSON object of 1 KiB at most, on a problem, in the place of
// an earlier one.
func (c *Client) Acknowledge(ctx context.Context, lookupds []string, problem string, notice []byte) error {
	return c.note(ctx, lookupds, &question{path: "/notices", query: url.Values{"id": {problem}}, body: notice})
}

// WithdrawNotice takes a notice back. That there was none is no error.
func (c *Client) WithdrawNotice(ctx context.Context, lookupds []string, problem string) error {
	return c.note(ctx, lookupds, &question{path: "/notices/withdraw", query: url.Values{"id": {problem}}})
}

// Notices returns those of all acknowledged problems, the latest last.
func (c *Client) Notices(ctx context.Context, lookupds []string) (notices []Notice, err error) {
	err = firstOf(lookupds, func(address string) error {
		var answer cluster.Notices
		_, err := c.getJSON(ctx, address, "/notices", nil, journalLimit, &answer)
		notices = answer.Notices
		return err
	})
	return notices, err
}

// Journal returns the entries that one of lookupds keeps, the latest last.
func (c *Client) Journal(ctx context.Context, lookupds []string) (entries []JournalEntry, err error) {
	err = firstOf(lookupds, func(address string) error {
		var answer cluster.Journal
		_, err := c.getJSON(ctx, address, "/journal", nil, journalLimit, &answer)
		entries = answer.Entries
		return err
	})
	return entries, err
}

// note asks for a change of what a cluster keeps as a whole. Members that have just been
// started are about to say what they can keep, and are given the time.
func (c *Client) note(ctx context.Context, lookupds []string, q *question) error {
	for begun := time.Now(); ; {
		var young bool
		err := firstOf(lookupds, func(address string) error {
			err := c.do(ctx, address, &question{method: http.MethodPost, path: q.path, query: q.query, body: q.body, again: true})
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

// firstOf asks lookupds one after the other until one answers.
func firstOf(lookupds []string, ask func(address string) error) error {
	var failed []*DaemonError
	for _, address := range once(lookupds) {
		err := journalError(ask(address))
		if err == nil {
			return nil
		}
		if err != ErrNoJournal {
			failed = append(failed, &DaemonError{address, err})
		}
	}
	if len(failed) == 0 {
		return ErrNoJournal
	}
	return failure(failed, len(failed))
}

// journalError returns ErrNoJournal for the answer of who does not know the route.
func journalError(err error) error {
	if e, ok := errors.AsType[*StatusError](err); ok && e.Status == http.StatusNotFound {
		return ErrNoJournal
	}
	return err
}

// WatchJournal calls changed with the entries of all lookupds, each once, at first and
// whenever there are more. Else it is as WatchTopics; failed is also called while no
// nsqlookupd keeps a journal.
func (c *Client) WatchJournal(ctx context.Context, lookupds []string, interval time.Duration, changed func([]JournalEntry), failed func(error)) {
	journals := make(map[string]*[]JournalEntry, len(lookupds)) // as far as each has told
	for _, address := range lookupds {
		journals[address] = new([]JournalEntry)
	}
	w := &watch[[]JournalEntry]{merge: mergeEntries, same: sameEntries, changed: changed, failed: failed}
	w.ask = func(ctx context.Context, address string, wait wait) ([]JournalEntry, http.Header, error) {
		known := journals[address]
		if wait.index == 0 {
			*known = nil // it may have been started anew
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
	q := &question{path: "/journal", query: make(url.Values), limit: journalLimit}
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

// mergeEntries returns the entries of all answers, each once.
func mergeEntries(answers []said[[]JournalEntry]) []JournalEntry {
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
