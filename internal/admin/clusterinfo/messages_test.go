package clusterinfo

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"nsqraft/internal/api/wire"
)

// An nsqd without paging ignores the filters, and all IDs but the first.
func TestMessagesAreFilteredLocallyForAnOlderNSQD(t *testing.T) {
	nsqd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Nsq-Content-Type", "nsq; version=1.0")
		if id := r.FormValue("id"); id != "" {
			fmt.Fprintf(w, `{"depth":900,"messages":[{"id":%q}]}`, id)
			return
		}
		fmt.Fprint(w, `{"depth":900,"messages":[{"id":"a","attempts":1},{"id":"b","attempts":7}]}`)
	}))
	defer nsqd.Close()
	c := newClient(t)
	page, err := c.MessagePage(t.Context(), nsqd.URL, MessageQuery{Topic: "t", Limit: 10, Filter: wire.MessageFilter{MinAttempts: 2}})
	if err != nil || len(page.Messages) != 1 || page.Messages[0].ID != "b" || !errors.Is(page.Incomplete, errNoPaging) {
		t.Errorf("the page is %+v, %v; want only message b, and errNoPaging", page, err)
	}
	if found, err := c.FindMessages(t.Context(), nsqd.URL, "t", "c", "a", "b"); err != nil || len(found) != 2 || found[1].ID != "b" {
		t.Errorf("found %+v, %v; want messages a and b", found, err)
	}
}

func TestUnchangedErrorGivesReasons(t *testing.T) {
	for want, changed := range map[string]wire.Changed{
		"changed 3 of 5 messages: 1 in flight (pause the channel and wait until they are requeued); 1 no longer queued": {Done: 3, InFlight: 1},
		"changed 4 of 5 messages: 1 over nsqd's memory limit (repeat when the others are consumed)":                     {Done: 4, OverMemoryLimit: 1},
		"changed 2 of 5 messages: nsqd stopped after an error: disk full":                                               {Done: 2, Error: "disk full"},
	} {
		if got := (&UnchangedError{5, changed}).Error(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
