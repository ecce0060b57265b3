package main

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

// A member may fail to report its ID during an election, while the others list it.
func TestDiscoveryListsAMemberOnce(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		busy := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
		leader := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"cluster_id":"c","node_id":"n1","role":"leader","voters":2,"members":[{"id":"n1"},{"id":"n2","http_address":%q}]}`, busy.Listener.Addr())
		}))
		for _, address := range []string{busy.Listener.Addr().String(), busy.URL} {
			dc := &daemonClient{lookupds: []string{leader.Listener.Addr().String(), address}, timeout: time.Minute, dialTCP: nsqtest.Dial(t)}
			dc.client = dc.newClient()
			got, _, err := dc.discover(t.Context())
			if err != nil || !slices.Equal(got, dc.lookupds) {
				t.Errorf("got %q and %v, want %q", got, err, dc.lookupds)
			}
		}
	})
}
