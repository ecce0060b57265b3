package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"
)

// A member may fail to report its ID during an election, while the others list it.
func TestDiscoveryListsAMemberOnce(t *testing.T) {
	busy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	defer busy.Close()
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"cluster_id":"c","node_id":"n1","role":"leader","voters":2,"members":[{"id":"n1"},{"id":"n2","http_address":%q}]}`, busy.Listener.Addr())
	}))
	defer leader.Close()
	for _, address := range []string{busy.Listener.Addr().String(), busy.URL} {
		dc := &daemonClient{lookupds: []string{leader.Listener.Addr().String(), address}, timeout: time.Minute}
		dc.client = dc.newClient()
		got, _, err := dc.discover(t.Context())
		if err != nil || !slices.Equal(got, dc.lookupds) {
			t.Errorf("got %q and %v, want %q", got, err, dc.lookupds)
		}
	}
}
