package api

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/replica"
	"nsqraft/lookupd/internal/testkit"
)

func TestAuditLogAndSilenceRoutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		long := func(size int) string { return `{"x":"` + strings.Repeat("x", size-len(`{"x":""}`)) + `"}` }
		reg := testkit.NewRegistry()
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
			{"GET /journal", "", 200, `{"index":3,"entries":[{"index":1,"id":"e1","entry":{"remote_ip":"192.0.2.1","text":"a \u003c b"}},{"index":2,"id":"e2","entry":{"remote_ip":"192.0.2.1"}}]}`},
			{"GET /journal?after=1", "", 200, `{"index":3,"entries":[{"index":2,"id":"e2","entry":{"remote_ip":"192.0.2.1"}}]}`},
			{"GET /journal?after=x", "", 400, testkit.ErrorBody("INVALID_ARG_AFTER")},
			{"GET /journal?index=x", "", 400, testkit.ErrorBody("INVALID_ARG_INDEX")},
			{"POST /journal?id=e3", "{\"text\":\"caf\xe9\"}", 400, testkit.ErrorBody("INVALID_BODY: the body must be valid UTF-8")},
			{"POST /journal", `{}`, 400, testkit.ErrorBody("MISSING_ARG_ID")},
			{"POST /journal?id=", `{}`, 400, testkit.ErrorBody("INVALID_ARG_ID: the id must be 1 to 512 bytes of UTF-8")},
			{"POST /journal?id=%ff", `{}`, 400, testkit.ErrorBody("INVALID_ARG_ID: the id must be 1 to 512 bytes of UTF-8")},
			{"POST /journal?id=" + strings.Repeat("x", 513), `{}`, 400, testkit.ErrorBody("INVALID_ARG_ID: the id must be 1 to 512 bytes of UTF-8")},
			{"POST /journal?id=e3", ``, 400, testkit.ErrorBody("INVALID_BODY: the body must be a JSON object")},
			{"POST /journal?id=e3", `{`, 400, testkit.ErrorBody("INVALID_BODY: the body must be a JSON object")},
			{"POST /journal?id=e3", `[{}]`, 400, testkit.ErrorBody("INVALID_BODY: the body must be a JSON object")},
			{"POST /journal?id=e3", long(fsm.MaxEntry + 1), 413, testkit.ErrorBody("BODY_TOO_BIG: the body must be at most 4096 bytes")},
			{"POST /journal?id=e3", long(fsm.MaxEntry), 200, ""},

			{"GET /notices", "", 200, `{"index":4,"notices":[]}`},
			{"POST /notices?id=disk+full", `{"by":"ann"}`, 200, ""},
			{"POST /notices?id=orders/billing", `{"by":"bob"}`, 200, ""},
			{"POST /notices?id=disk+full", `{"by":"bob"}`, 200, ""},
			{"GET /notices", "", 200, `{"index":7,"notices":[{"id":"orders/billing","notice":{"by":"bob","remote_ip":"192.0.2.1"}},{"id":"disk full","notice":{"by":"bob","remote_ip":"192.0.2.1"}}]}`},
			{"POST /notices?id=p", long(fsm.MaxNotice + 1), 413, testkit.ErrorBody("BODY_TOO_BIG: the body must be at most 1024 bytes")},
			{"POST /notices/withdraw", "", 400, testkit.ErrorBody("MISSING_ARG_ID")},
			{"POST /notices/withdraw?id=orders/billing", "", 200, ""},
			{"POST /notices/withdraw?id=nothing", "", 200, ""},
			{"GET /notices", "", 200, `{"index":9,"notices":[{"id":"disk full","notice":{"by":"bob","remote_ip":"192.0.2.1"}}]}`},
		} {
			if w := testkit.RequestWithBody(h, step.request, step.body); w.Code != step.status || w.Body.String() != step.want {
				t.Fatalf("%.60s: %d %s, want %d %s", step.request, w.Code, w.Body, step.status, step.want)
			}
		}

		reg.Set(func(f *testkit.Registry) { f.Err = replica.ErrUnavailable })
		if w := testkit.RequestWithBody(h, "POST /journal?id=e4", `{}`); w.Code != 503 || w.Body.String() != testkit.ErrorBody("NO_LEADER") {
			t.Errorf("without a leader: %d %s, want 503 NO_LEADER", w.Code, w.Body)
		}
		reg.Set(func(f *testkit.Registry) { f.Supported = 2 })
		if w := testkit.RequestWithBody(h, "POST /journal?id=e4", `{}`); w.Code != 503 || !strings.Contains(w.Body.String(), "OLDER_MEMBER") {
			t.Errorf("with an older member: %d %s, want 503 OLDER_MEMBER", w.Code, w.Body)
		}
	})
}

func TestBlockingAuditLogQueryReturnsOnlyForANewEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		_, h := newTestAPI(reg)
		reg.Apply(t, fsm.Record("e1", []byte(`{}`)))
		answered := make(chan string)
		go func() { answered <- testkit.Request(h, "GET /journal?index=1&after=1&wait=1m").Body.String() }()
		reg.Apply(t, fsm.CreateTopic("t"))
		synctest.Wait()
		select {
		case got := <-answered:
			t.Fatalf("the query returned %s without a new entry, want it to wait", got)
		default:
		}
		reg.Apply(t, fsm.Record("e2", []byte(`{}`)))
		if got, want := <-answered, `{"index":3,"entries":[{"index":3,"id":"e2","entry":{}}]}`; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestSilenceBeyondTheLimitIsRefusedUnlessAnotherHasExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		_, h := newTestAPI(reg)
		silence := func(id string) *httptest.ResponseRecorder { return testkit.Post(h, "/notices?id="+id, `{}`) }
		reg.Apply(t, fsm.Acknowledge("oldest", []byte(`{}`)))
		reg.Apply(t, fsm.Acknowledge("invalid", []byte(`{"until":1}`)))
		reg.Apply(t, fsm.Acknowledge("expiring", fmt.Appendf(nil, `{"until":%q}`, time.Now().Add(time.Hour).Format(time.RFC3339))))
		for i := 0; reg.View().NoticeCapacity() > 1; i++ {
			reg.Apply(t, fsm.Acknowledge(fmt.Sprint(i), []byte(`{}`)))
		}

		reg.Set(func(r *testkit.Registry) { r.Held = true })
		last := make(chan *httptest.ResponseRecorder)
		go func() { last <- silence("last") }()
		synctest.Wait()
		testkit.WantResponse(t, silence("concurrent"), 409, "TOO_MANY_SILENCES")
		reg.Lag()
		reg.Release()
		testkit.WantResponse(t, <-last, 200, "")

		testkit.WantResponse(t, silence("new"), 409, "TOO_MANY_SILENCES")
		testkit.WantResponse(t, silence("last"), 200, "")
		time.Sleep(2 * time.Hour)
		testkit.WantResponse(t, silence("new"), 200, "")
		testkit.WantResponse(t, silence("another"), 409, "TOO_MANY_SILENCES")
		if got := reg.View().Notices(); len(got) != 1000 || got[0].ID != "oldest" || got[1].ID != "invalid" || got[2].ID != "0" {
			t.Errorf("%d silences begin with %v, want 1000 without the expired one", len(got), got[:3])
		}
	})
}
