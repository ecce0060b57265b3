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

	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/testkit"
)

// Whatever stands behind the question mark, the answer is one that the API
// knows, in JSON, and the quick way to read it says what the slow one says.
func FuzzHTTPQuery(f *testing.F) {
	for _, query := range []string{
		"", "topic=t", "topic=%74&channel=c", "topic=*", "topic=t&node=hosta:4151", "topic=t;u", "topic=%zz", "topic==", "topic=t&topic=u",
		"topic=t&index=9&wait=10m&consistent=1&max_stale=5s", "index=-1", "wait=1e9h", "node=%ff&topic=t", "topic=a+b",
	} {
		f.Add(query)
	}
	known := []int{200, 400, 404}
	f.Fuzz(func(t *testing.T, query string) {
		reg := testkit.NewRegistry()
		fill(t, reg)
		a, h := newTestAPI(reg)
		stopped, stop := context.WithCancel(context.Background())
		stop()
		a.stopping = stopped // so that blocking queries do not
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
				t.Errorf("%s: got %d %s", route, w.Code, w.Body)
			}
			if w.Body.Len() > 0 && !json.Valid(w.Body.Bytes()) {
				t.Errorf("%s: got %q", route, w.Body)
			}

			got, err := parseQuery(r)
			params, paramsErr := url.ParseQuery(query)
			if (err == nil) != (paramsErr == nil) && paramsErr != nil {
				t.Errorf("accepted what net/url refuses: %v", paramsErr)
			}
			if err == nil && (got.topic != params.Get("topic") || got.hasTopic != params.Has("topic")) {
				t.Errorf("topic %q, %v, want %q, %v", got.topic, got.hasTopic, params.Get("topic"), params.Has("topic"))
			}
		}
		for _, topic := range reg.View().TopicNames() {
			if !wire.ValidTopic(topic) {
				t.Errorf("topic %q was created", topic)
			}
		}
	})
}
