package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/testkit"
)

// For any query string, the response has an expected status and a JSON body. The fast path of
// parseQuery agrees with net/url.
func FuzzHTTPQuery(f *testing.F) {
	for _, query := range []string{
		"", "topic=t", "topic=%74&channel=c", "topic=*", "topic=t&node=hosta:4151", "topic=t;u", "topic=%zz", "topic==", "topic=t&topic=u",
		"topic=t&index=9&wait=10m&consistent=1&max_stale=5s", "index=-1", "wait=1e9h", "node=%ff&topic=t", "topic=a+b",
	} {
		f.Add(query)
	}
	known := []int{200, 400, 404}
	f.Fuzz(func(t *testing.T, query string) {
		synctest.Test(t, func(t *testing.T) {
			reg := testkit.NewRegistry()
			fill(t, reg)
			a, h := newTestAPI(reg)
			stopped, stop := context.WithCancel(context.Background())
			stop()
			a.stopping = stopped // blocking queries return immediately
			for _, route := range []string{
				"GET /lookup", "GET /topics", "GET /channels", "GET /nodes", "GET /debug",
				"POST /topic/create", "POST /topic/delete", "POST /topic/tombstone", "POST /channel/create", "POST /channel/delete",
				"GET /journal", "POST /journal", "GET /notices", "POST /notices", "POST /notices/withdraw",
			} {
				method, path, _ := strings.Cut(route, " ")
				r := &http.Request{Method: method, URL: &url.URL{Path: path, RawQuery: query}, Body: http.NoBody, Header: make(http.Header)}
				w := httptest.NewRecorder()
				h.ServeHTTP(w, r)
				if !slices.Contains(known, w.Code) {
					t.Errorf("%s: got %d %s, want one of %v", route, w.Code, w.Body, known)
				}
				if w.Body.Len() > 0 && !json.Valid(w.Body.Bytes()) {
					t.Errorf("%s: got %q, want JSON", route, w.Body)
				}

				got, err := parseQuery(r)
				params, paramsErr := url.ParseQuery(query)
				if (err == nil) != (paramsErr == nil) && paramsErr != nil {
					t.Errorf("parseQuery accepted a query that net/url rejects: %v", paramsErr)
				}
				if err == nil && (got.topic != params.Get("topic") || got.hasTopic != params.Has("topic")) {
					t.Errorf("topic %q, %v, want %q, %v", got.topic, got.hasTopic, params.Get("topic"), params.Has("topic"))
				}
			}
			for _, topic := range reg.View().TopicNames() {
				if !wire.ValidTopic(topic) {
					t.Errorf("the invalid topic %q was created", topic)
				}
			}
		})
	})
}
