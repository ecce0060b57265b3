package clusterinfo

import (
	"errors"
	"testing"

	"nsqraft/internal/api/wire"
)

// The messages of an nsqd that ignores the filters must not count as selected.
func TestListingWithoutPagingIsRefused(t *testing.T) {
	nsqd := serve(t, daemon{"/messages": `{"depth":900,"messages":[{"id":"a","attempts":1}]}`})
	page, err := newClient(t).MessagePage(t.Context(), nsqd, MessageQuery{Topic: "t", Limit: 10, Filter: wire.MessageFilter{MinAttempts: 2}})
	if len(page.Messages) > 0 || !errors.Is(err, errNoPaging) {
		t.Errorf("the page is %+v, %v; want no messages and errNoPaging", page, err)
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
