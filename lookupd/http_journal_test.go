package lookupd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/replica"
)

// send is ask for a request with a body.
func send(h http.Handler, request, body string) *httptest.ResponseRecorder {
	method, target, _ := strings.Cut(request, " ")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, target, strings.NewReader(body)))
	return w
}

func TestJournalAndNotices(t *testing.T) {
	long := func(size int) string { return `{"x":"` + strings.Repeat("x", size-len(`{"x":""}`)) + `"}` }
	reg := newFakeRegistry()
	_, h := newTestAPI(reg)
	for _, step := range []struct {
		request, body string
		status        int
		want          string
	}{
		{"GET /journal", "", 200, `{"index":0,"entries":[]}`},
		{"POST /journal?id=e1", ` { "text": "a < b" } `, 200, ""},
		{"POST /journal?id=e2", `{}`, 200, ""},
		{"POST /journal?id=e1", `{"text":"again"}`, 200, ""},
		{"GET /journal", "", 200, `{"index":3,"entries":[{"index":1,"id":"e1","entry":{"text":"a \u003c b"}},{"index":2,"id":"e2","entry":{}}]}`},
		{"GET /journal?after=1", "", 200, `{"index":3,"entries":[{"index":2,"id":"e2","entry":{}}]}`},
		{"GET /journal?after=x", "", 400, message("INVALID_ARG_AFTER")},
		{"GET /journal?index=x", "", 400, message("INVALID_ARG_INDEX")},
		{"POST /journal?id=e3", "{\"text\":\"caf\xe9\"}", 400, message("INVALID_BODY: the body must be valid UTF-8")},
		{"POST /journal", `{}`, 400, message("MISSING_ARG_ID")},
		{"POST /journal?id=", `{}`, 400, message("INVALID_ARG_ID: the id must be 1 to 512 bytes of UTF-8")},
		{"POST /journal?id=%ff", `{}`, 400, message("INVALID_ARG_ID: the id must be 1 to 512 bytes of UTF-8")},
		{"POST /journal?id=" + strings.Repeat("x", 513), `{}`, 400, message("INVALID_ARG_ID: the id must be 1 to 512 bytes of UTF-8")},
		{"POST /journal?id=e3", ``, 400, message("INVALID_BODY: the body must be a JSON object")},
		{"POST /journal?id=e3", `{`, 400, message("INVALID_BODY: the body must be a JSON object")},
		{"POST /journal?id=e3", `[{}]`, 400, message("INVALID_BODY: the body must be a JSON object")},
		{"POST /journal?id=e3", long(fsm.MaxEntry + 1), 413, message("BODY_TOO_BIG: the body must be at most 4096 bytes")},
		{"POST /journal?id=e3", long(fsm.MaxEntry), 200, ""},

		{"GET /notices", "", 200, `{"index":4,"notices":[]}`},
		{"POST /notices?id=disk+full", `{"by":"ann"}`, 200, ""},
		{"POST /notices?id=orders/billing", `{"by":"bob"}`, 200, ""},
		{"POST /notices?id=disk+full", `{"by":"bob"}`, 200, ""},
		{"GET /notices", "", 200, `{"index":7,"notices":[{"id":"orders/billing","notice":{"by":"bob"}},{"id":"disk full","notice":{"by":"bob"}}]}`},
		{"POST /notices?id=p", long(fsm.MaxNotice + 1), 413, message("BODY_TOO_BIG: the body must be at most 1024 bytes")},
		{"POST /notices/withdraw", "", 400, message("MISSING_ARG_ID")},
		{"POST /notices/withdraw?id=orders/billing", "", 200, ""},
		{"POST /notices/withdraw?id=nothing", "", 200, ""},
		{"GET /notices", "", 200, `{"index":9,"notices":[{"id":"disk full","notice":{"by":"bob"}}]}`},
	} {
		if w := send(h, step.request, step.body); w.Code != step.status || w.Body.String() != step.want {
			t.Fatalf("%.60s: %d %s, want %d %s", step.request, w.Code, w.Body, step.status, step.want)
		}
	}

	reg.set(func(f *fakeRegistry) { f.fails = replica.ErrUnavailable })
	if w := send(h, "POST /journal?id=e4", `{}`); w.Code != 503 || w.Body.String() != message("NO_LEADER") {
		t.Errorf("without a leader: %d %s", w.Code, w.Body)
	}
	reg.set(func(f *fakeRegistry) { f.commandSet = 2 })
	if w := send(h, "POST /journal?id=e4", `{}`); w.Code != 503 || !strings.Contains(w.Body.String(), "OLDER_MEMBER") {
		t.Errorf("beside an older member: %d %s", w.Code, w.Body)
	}
}

// Who follows the journal hears of an entry, and of nothing else.
func TestWaitForTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := newFakeRegistry()
		_, h := newTestAPI(reg)
		reg.apply(t, fsm.Record("e1", []byte(`{}`)))
		answered := make(chan string)
		go func() { answered <- ask(h, "GET /journal?index=1&after=1&wait=1m").Body.String() }()
		reg.apply(t, fsm.CreateTopic("t"))
		synctest.Wait()
		select {
		case got := <-answered:
			t.Fatalf("answered without a new entry: %s", got)
		default:
		}
		reg.apply(t, fsm.Record("e2", []byte(`{}`)))
		if got, want := <-answered, `{"index":3,"entries":[{"index":3,"id":"e2","entry":{}}]}`; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestJournalIsEveryMembers(t *testing.T) {
	inMembers(t, func(t *testing.T, c *members, _ func(int, string) *client) {
		c.leader()
		for i, id := range c.ids {
			c.eventually(5*time.Second, id+" knows that all members can keep it", func() bool { return c.all[id].CommandSet() == fsm.CommandSet })
			if w := send(c.api(c.all[id]), fmt.Sprintf("POST /journal?id=e%d", i), `{}`); w.Code != 200 {
				t.Errorf("%s: %d %s", id, w.Code, w.Body)
			}
		}
		for _, id := range c.ids {
			var answer struct{ Entries []struct{ ID string } }
			w := ask(c.api(c.all[id]), "GET /journal?consistent=true")
			if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || len(answer.Entries) != len(c.ids) {
				t.Errorf("%s: %d %s, want an entry through each of %v", id, w.Code, w.Body, c.ids)
			}
		}
	})
}
