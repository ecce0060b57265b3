package clusterinfo

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
)

func TestRedriveMovesBatchesUpToItsLimit(t *testing.T) {
	t.Parallel()
	const missing, old = `{"message":"CHANNEL_NOT_FOUND"}`, `{"message":"NOT_FOUND"}`
	batch := func(moved, remaining int) string { return fmt.Sprintf(`{"moved":%d,"remaining":%d}`, moved, remaining) }
	for _, tt := range []struct {
		name      string
		responses []string
		interrupt bool     // during the first request
		requests  []string // CHANNEL:LIMIT
		moved     int64
		err       string
	}{
		{"returning messages do not extend the limit", []string{batch(6, 99), batch(4, 99)}, false, []string{"c:10", "c:4"}, 10, ""},
		{"messages pass from the topic to its channel", []string{batch(0, 0), batch(3, 0), batch(7, 0)}, false, []string{"c:10", ":10", "c:7"}, 10, ""},
		{"a consumer took the rest", []string{missing, batch(2, 0), missing, batch(0, 0)}, false, []string{"c:10", ":10", "c:8", ":8"}, 2, ""},
		{"full destination", []string{`{"moved":2,"remaining":8,"blocked":"queue is full"}`}, false, []string{"c:10"}, 2, "queue is full"},
		{"upstream nsqd", []string{old}, false, []string{"c:10"}, 0, ErrNoRedrive.Error()},
		{"an interrupted batch is counted", []string{batch(3, 7)}, true, []string{"c:10"}, 3, context.Canceled.Error()},
	} {
		t.Run(tt.name, func(t *testing.T) {
			nsqtest.Simulate(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				var requests []string
				server := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					response := tt.responses[min(len(requests), len(tt.responses)-1)]
					requests = append(requests, r.FormValue("channel")+":"+r.FormValue("limit"))
					if tt.interrupt {
						cancel()
					}
					if response == missing || response == old {
						w.WriteHeader(http.StatusNotFound)
					}
					io.WriteString(w, response)
				}))
				var moved int64
				r := Redrive{Topic: "dead", Queues: []string{"c", ""}, To: "orders", ToChannel: "billing"}
				err := newClient(t).Redrive(ctx, server.URL, r, 10, func(n int64) { moved += n })
				server.Close()
				if (err == nil) != (tt.err == "") || !strings.Contains(fmt.Sprint(err), tt.err) || moved != tt.moved || !slices.Equal(requests, tt.requests) {
					t.Errorf("moved %d with requests %v and error %v, want %d, %v and %q", moved, requests, err, tt.moved, tt.requests, tt.err)
				}
			})
		})
	}
}
