package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/backend"
)

// newIdleAPI returns an API whose backend is not started.
func newIdleAPI(t *testing.T) *API {
	b := backend.New(t.Context(), backend.Config{Client: clusterinfo.NewClient(clusterinfo.Options{}), Log: hclog.NewNullLogger()})
	return New(t.Context(), b, Config{WriteError: func(w http.ResponseWriter, _ *http.Request, err error) {
		w.WriteHeader(err.(*httpapi.Error).Status)
	}})
}

func TestDetailedTopicListFiltersSortsAndPages(t *testing.T) {
	s := newIdleAPI(t)
	view := &clusterinfo.View{Topics: []*clusterinfo.Topic{
		{Name: "alpha", Depth: 1001, MessageCount: 10, Nodes: make([]*clusterinfo.TopicOnNode, 1)},
		{Name: "Beta", Depth: 1000, MessageCount: 30, Clients: 2, Nodes: make([]*clusterinfo.TopicOnNode, 2)},
		{Name: "gamma", Channels: []*clusterinfo.Channel{{Name: "c", Depth: 1009}}, Paused: true, Nodes: make([]*clusterinfo.TopicOnNode, 1)},
		{Name: "tmp#ephemeral", MessageCount: 20},
	}}
	tests := []struct {
		query, want string
		total       int
		cursor      string
	}{
		{"", "alpha Beta gamma tmp#ephemeral", 4, ""},
		{"sort=-name", "tmp#ephemeral gamma Beta alpha", 4, ""},
		{"sort=messages", "Beta tmp#ephemeral alpha gamma", 4, ""},
		{"sort=-messages", "gamma alpha tmp#ephemeral Beta", 4, ""},
		{"sort=backlog", "gamma alpha Beta tmp#ephemeral", 4, ""}, // 1009, 1001, 1000, 0
		{"q=BET", "Beta", 1, ""},
		{"q=/^(alp|gam)/", "alpha gamma", 2, ""},
		{"filter=backlog", "alpha gamma", 2, ""},
		{"filter=no_consumer", "alpha gamma", 2, ""},
		{"filter=paused", "gamma", 1, ""},
		{"filter=inactive", "tmp#ephemeral", 1, ""},
		{"filter=ephemeral", "tmp#ephemeral", 1, ""},
		{"limit=3", "alpha Beta gamma", 4, "3"},
		{"limit=3&cursor=3", "tmp#ephemeral", 4, ""},
		{"limit=3&cursor=99", "", 4, ""},
	}
	for _, tt := range tests {
		r := httptest.NewRequest("GET", "/?"+tt.query, nil)
		answer, err := s.detailedTopics(view, "", r.URL.Query())
		if err != nil {
			t.Errorf("%s: %v", tt.query, err)
			continue
		}
		list := answer.(struct {
			Topics  []*topicDetail `json:"topics"`
			Total   int            `json:"total"`
			Cursor  string         `json:"cursor,omitempty"`
			Message string         `json:"message"`
		})
		var names []string
		for _, row := range list.Topics {
			names = append(names, row.TopicName)
		}
		if got := strings.Join(names, " "); got != tt.want || list.Total != tt.total || list.Cursor != tt.cursor {
			t.Errorf("%s: %s of %d, cursor %q, want %s of %d, cursor %q", tt.query, got, list.Total, list.Cursor, tt.want, tt.total, tt.cursor)
		}
	}
}

func TestPercentilesAreMergedAcrossNSQDs(t *testing.T) {
	l := newLatency(&clusterinfo.LatencyStats{Count: 3, Percentiles: []map[string]float64{{"quantile": 0.99, "value": 100}, {"quantile": 0.95, "value": 50}}})
	l.add(&clusterinfo.LatencyStats{Count: 1, Percentiles: []map[string]float64{{"quantile": 0.99, "value": 20}}})
	l.add(nil)
	p := l.Percentiles[0]
	if l.Count != 4 || len(l.Percentiles) != 2 || p["value"] != 100 || p["max"] != 100 || p["min"] != 20 || p["average"] != 80 || p["count"] != 4 {
		t.Errorf("count %d, percentiles %v; want 4, and a p99 with min 20, average 80 and max 100", l.Count, l.Percentiles)
	}
}

func TestLateStatisticsHaveTheirTime(t *testing.T) {
	n := &clusterinfo.Node{State: clusterinfo.Up, Late: true, StatsAt: time.Now().Add(-22 * time.Second)}
	if at := statsAt(n); at == nil || !at.Equal(n.StatsAt) {
		t.Errorf("stats_at is %v, want %v", at, n.StatsAt)
	}
}

func TestUnknownOutcomeIsNotReturnedAsAFailure(t *testing.T) {
	late := clusterinfo.Result{Address: "10.0.0.4:4151", Kind: "nsqd", Err: fmt.Errorf("%w: no response within 2s", clusterinfo.ErrUnknownOutcome)}
	refused := clusterinfo.Result{Address: "10.0.0.3:4151", Kind: "nsqd", Err: errors.New("connection refused")}
	done := clusterinfo.Result{Address: "10.0.0.2:4151", Kind: "nsqd"}
	for _, tt := range []struct {
		results []clusterinfo.Result
		status  int // 0: no error
	}{
		{[]clusterinfo.Result{late}, 504},
		{[]clusterinfo.Result{done, late}, 0},
		{[]clusterinfo.Result{refused, late}, 504},
	} {
		_, err := actionResponse(backend.Outcome{Results: tt.results}, nil)
		e, _ := errors.AsType[*httpapi.Error](err)
		if (e == nil) != (tt.status == 0) || (e != nil && (e.Status != tt.status || !strings.HasPrefix(e.Text, "UNKNOWN_OUTCOME: "))) {
			t.Errorf("%v: error %v, want status %d", tt.results, err, tt.status)
		}
	}
}

func TestEventStreamsAreLimited(t *testing.T) {
	streams := newIdleAPI(t).streams
	open := func() *httptest.ResponseRecorder {
		ctx, disconnect := context.WithCancel(t.Context())
		disconnect() // the stream ends after its first write
		w := httptest.NewRecorder()
		streams.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/api/events", nil))
		return w
	}
	for range maxStreams {
		streams.slots <- struct{}{}
	}
	if got := open(); got.Code != http.StatusServiceUnavailable {
		t.Errorf("a stream beyond the limit returns %d, want 503", got.Code)
	}
	<-streams.slots
	if got := open(); got.Code != http.StatusOK || !strings.HasPrefix(got.Body.String(), "retry: ") {
		t.Errorf("a stream within the limit returns %d %q, want 200 and a retry field", got.Code, got.Body)
	}
}
