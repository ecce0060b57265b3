package clusterinfo

import (
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

func TestTombstoneIfEmptyKeepsAMessageThatFollowsItsChecks(t *testing.T) {
	for _, create := range []string{"/topic/create?topic=t", "/channel/create?topic=t&channel=c"} {
		n := nsqdtest.Start(t)
		n.Post("/topic/create?topic=t", "")
		n.Post(create, "")
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.HTTP})
		node := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/topic/delete" {
				n.Publish("t", "late")
			}
			proxy.ServeHTTP(w, r)
		}))
		results, err := newClient(t).TombstoneIfEmpty(t.Context(), nil, node, "t")
		if err != nil || results[0].Err == nil || !strings.Contains(results[0].Err.Error(), "409 TOPIC_NOT_EMPTY") {
			t.Fatalf("after %s: got %v and %v, want the nsqd's refusal", create, results, err)
		}
		equal(t, "messages", n.Take("t", "c", 1), []string{"late"})
	}
}
