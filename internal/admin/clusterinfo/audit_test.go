package clusterinfo

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
)

func watchJournal(t *testing.T, lookupds ...string) (ids chan string, failed chan error) {
	ids, failed = make(chan string, 100), make(chan error, 100)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		newClient(t).WatchJournal(ctx, lookupds, time.Hour, func(entries []JournalEntry) {
			var all []string
			for _, e := range entries {
				all = append(all, e.ID+withoutAddress.Replace(string(e.Text)))
			}
			ids <- strings.Join(all, " ")
		}, func(err error) { failed <- err })
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	return ids, failed
}

// withoutAddress removes the address that nsqlookupd adds to an entry.
var withoutAddress = strings.NewReplacer(`,"remote_ip":"127.0.0.1"`, "", `"remote_ip":"127.0.0.1"`, "")

func record(t *testing.T, lookupds []string, id, entry string) {
	t.Helper()
	if err := newClient(t).Record(t.Context(), lookupds, id, []byte(entry)); err != nil {
		t.Fatalf("record %s: %v", id, err)
	}
}

func is(want string) func(string) bool { return func(got string) bool { return got == want } }

// Every member has all entries, whichever one received them. An unreachable member does not prevent reads or
// writes.
func TestAuditLogIsSharedByAllMembers(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		members := lookupdtest.StartCluster(t, 3)
		all := []string{dead(t), members[0].HTTP, members[1].HTTP, members[2].HTTP}
		seen, _ := watchJournal(t, all...)
		until(t, seen, "at first", is(""))
		record(t, all, "a", `{"n":1}`)
		until(t, seen, "one", is(`a{"n":1}`))
		record(t, all, "b", `{}`)
		record(t, all[3:], "a", `{"n":2}`)
		record(t, all[2:], "c", `{}`)
		until(t, seen, "three", is(`a{"n":1} b{} c{}`))

		c := newClient(t)
		if err := errors.Join(c.Acknowledge(t.Context(), all, "disk", []byte(`{"by":"ann"}`)), c.Acknowledge(t.Context(), all, "lag", []byte(`{}`)),
			c.WithdrawNotice(t.Context(), all, "lag")); err != nil {
			t.Error(err)
		}
		notices, err := c.Notices(t.Context(), all[1:2])
		if err != nil || len(notices) != 1 || notices[0].Problem != "disk" || string(notices[0].Text) != `{"by":"ann","remote_ip":"127.0.0.1"}` {
			t.Errorf("the silences are %s, %v; want only the one for disk", notices, err)
		}
		if err := c.Record(t.Context(), all, "d", []byte(`nothing`)); err == nil || errors.Is(err, ErrNoJournal) {
			t.Errorf("an entry with invalid JSON returned %v, want a refusal", err)
		}
	})
}

// Standalone nsqlookupds have separate audit logs, which the watch merges.
func TestAuditLogsOfStandaloneLookupdsAreMerged(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		a, b := lookupdtest.Start(t), lookupdtest.Start(t)
		record(t, []string{a.HTTP}, "a", `{}`)
		record(t, []string{b.HTTP}, "b", `{}`)
		seen, _ := watchJournal(t, a.HTTP, b.HTTP)
		until(t, seen, "both", is("a{} b{}"))
		a.Close()
		until(t, seen, "one", is("b{}"))
		a = lookupdtest.StartAt(t, a.TCP, a.HTTP)
		record(t, []string{a.HTTP}, "c", `{}`)
		until(t, seen, "after a restart", is("c{} b{}"))
	})
}

func TestUpstreamHasNoAuditLog(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		upstream := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Nsq-Content-Type", "nsq; version=1.0")
			http.Error(w, `{"message":"NOT_FOUND"}`, http.StatusNotFound)
		}))
		c := newClient(t)
		for _, lookupds := range [][]string{nil, {upstream.URL}} {
			_, err := c.Notices(t.Context(), lookupds)
			for _, err := range []error{err, c.Record(t.Context(), lookupds, "a", nil), c.Acknowledge(t.Context(), lookupds, "a", nil)} {
				if !errors.Is(err, ErrNoJournal) {
					t.Errorf("with %q: %v, want %v", lookupds, err, ErrNoJournal)
				}
			}
		}
		_, failed := watchJournal(t, upstream.URL)
		until(t, failed, "a watch", func(err error) bool { return errors.Is(err, ErrNoJournal) })
		// An unreachable nsqlookupd may have an audit log.
		if err := c.Record(t.Context(), []string{upstream.URL, dead(t)}, "a", nil); err == nil || errors.Is(err, ErrNoJournal) {
			t.Errorf("with an unreachable nsqlookupd: got %v, want an error other than ErrNoJournal", err)
		}
	})
}
