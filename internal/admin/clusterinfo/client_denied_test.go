package clusterinfo

import (
	"crypto/tls"
	"errors"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"nsqraft/internal/server/access"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/accesstest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

func TestCredentialsReachAnNSQDWithRoles(t *testing.T) {
	ca := nsqtest.NewAuthority(t)
	for _, name := range []string{"admin", "viewer"} {
		ca.Leaf(name)
	}
	presenting := func(names ...string) *tls.Config {
		config := &tls.Config{InsecureSkipVerify: true}
		for _, name := range names {
			config.Certificates = append(config.Certificates, ca.Pair(name))
		}
		return config
	}
	for _, mode := range []struct {
		required string
		openTCP  bool
	}{{"false", true}, {"false", false}, {"true", true}} {
		required, openTCP := mode.required, mode.openTCP
		users := accesstest.UsersFile(t)
		if openTCP {
			text, err := os.ReadFile(users)
			if err := errors.Join(err, os.WriteFile(users, append([]byte("enforce_topic_permissions = false\n"), text...), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		n := nsqdtest.StartSecured(t, ca, users, required)
		for name, tt := range map[string]struct {
			options Options
			allowed bool
		}{
			"no credentials":         {Options{TLS: presenting()}, false},
			"nsqlookupd's token":     {Options{TLS: presenting(), LookupdToken: "admin"}, false},
			"a viewer's token":       {Options{TLS: presenting(), NSQDToken: "viewer"}, false},
			"a viewer's certificate": {Options{TLS: presenting("viewer")}, false},
			"an admin's token":       {Options{TLS: presenting(), NSQDToken: "admin"}, true},
			"an admin's certificate": {Options{TLS: presenting("admin")}, true},
		} {
			tt.options.ConnectTimeout, tt.options.RequestTimeout = testTimeout, testTimeout
			c := NewClient(tt.options)
			for range 2 { // the second request uses the cached discovery
				err := errors.Join(c.MayDrain(t.Context(), n.HTTP), c.Publish(t.Context(), n.HTTP, "t", []byte("x"), 0))
				if (err == nil) != tt.allowed || (err != nil && !DeniedRole(err)) {
					t.Errorf("--tls-required=%s, %s: got %v, want allowed: %t", required, name, err, tt.allowed)
				}
			}
			if got := c.ConsumerTLS(t.Context(), n.HTTP); tt.allowed && (got != nil) != (required == "true" || !openTCP) {
				t.Errorf("--tls-required=%s, %s: a consumer uses TLS: %t", required, name, got != nil)
			}
			c.connections.current.Load().CloseIdleConnections()
		}
	}
}

const unlisted = "the address 192.0.2.9 is not in nsqlookupd's --allow-config-from-cidr"

// refusingHost returns a daemon that refuses each request with status, unless its Host header is accepted.
func refusingHost(status int, accepted string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != accepted {
			w.Header().Set(access.ReasonHeader, unlisted)
			http.Error(w, `{"message":"FORBIDDEN: refused"}`, status)
		}
	})
}

func TestRefusalOfTheHostHasItsReason(t *testing.T) {
	err := newClient(t).SnapshotMember(t.Context(), serve(t, refusingHost(http.StatusForbidden, "")))
	if !DeniedHost(err) || DeniedRole(err) || !strings.Contains(err.Error(), unlisted) {
		t.Errorf("got %v, want a refusal of the host with its reason", err)
	}
}

func TestAliasOfLoopbackIsRetriedAsLocalhost(t *testing.T) {
	c := routed(Options{}, map[string]string{"alias:4151": serve(t, refusingHost(http.StatusForbidden, "localhost"))})
	if err := c.Drain(t.Context(), "alias:4151"); err != nil {
		t.Error(err)
	}
}

func TestPauseFromAnUnlistedHostReachesTheNSQDs(t *testing.T) {
	c, refusing, accepting := newClient(t), serve(t, refusingHost(http.StatusNotFound, "")), serve(t, daemon{"/topic/pause": ""})

	results := c.Pause(t.Context(), Targets{Lookupds: []string{refusing}, NSQDs: []string{accepting}}, "t", "", true)
	if caveats := ResultCaveats(results); len(results) != 1 || results[0].Err != nil || len(caveats) != 1 || !strings.Contains(caveats[0], unlisted) {
		t.Errorf("got %+v, want a success with the reason as its caveat", results)
	}
	results = c.Pause(t.Context(), Targets{Lookupds: []string{refusing, accepting}, NSQDs: []string{accepting}}, "t", "", true)
	equal(t, "caveats if another member records the pause", len(ResultCaveats(results)), 0)
	results = c.Pause(t.Context(), Targets{Lookupds: []string{refusing}}, "t", "", true)
	if len(results) != 1 || !DeniedHost(results[0].Err) {
		t.Errorf("without nsqds: got %+v, want the refusal", results)
	}
}

func TestTombstoneIfEmptyDeletesOnlyAfterTheNSQDConfirms(t *testing.T) {
	const empty, queued = `{"version":"1.3.0","topics":[{"topic_name":"t"}]}`, `{"version":"1.3.0","topics":[{"topic_name":"t","depth":1}]}`
	for _, tt := range []struct {
		name, first, second string
		refused, deleted    bool
	}{
		{"empty", empty, empty, false, true},
		{"not empty", queued, queued, true, false},
		{"a message arrives", empty, queued, false, false},
		{"no statistics", "500 {}", "500 {}", false, false},
	} {
		var asked, hidden, deleted atomic.Bool
		lookupd := serve(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { hidden.Store(true) }))
		nsqd := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/topic/delete":
				deleted.Store(true)
			case asked.Swap(true):
				daemon{"/stats": tt.second}.ServeHTTP(w, r)
			default:
				daemon{"/stats": tt.first}.ServeHTTP(w, r)
			}
		}))
		_, err := newClient(t).TombstoneIfEmpty(t.Context(), []string{lookupd}, nsqd, "t")
		if errors.Is(err, ErrTopicNotEmpty) != tt.refused || hidden.Load() == tt.refused || deleted.Load() != tt.deleted {
			t.Errorf("%s: error %v, tombstoned: %t, deleted: %t", tt.name, err, hidden.Load(), deleted.Load())
		}
	}
}
