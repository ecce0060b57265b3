package lookup

import (
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/seeded"
)

// parseOffer parses a cluster's letter, the time of its last change, and "!" if it is confirmed. "-" is
// an nsqlookupd that has not answered, and "0" one without policies or a cluster.
func parseOffer(text string) offer {
	if text == "-" {
		return offer{}
	}
	text, confirmed := strings.CutSuffix(text, "!")
	cluster := strings.TrimRight(text, "0123456789")
	changed, _ := strconv.ParseInt(text[len(cluster):], 10, 64)
	return offer{&wire.Policies{Cluster: cluster, Changed: changed, Revision: uint64(min(changed, 1))}, confirmed}
}

func TestChoosePoliciesPrefersTheLatestChange(t *testing.T) {
	for _, tt := range []struct{ name, current, offers, want string }{
		{"first policies, even from a starting member", "0", "- A5", "A5"},
		{"a change", "A5", "A5! A6", "A6"},
		{"a lagging member", "A5", "A4! -", "A5"},
		{"no nsqlookupd", "A5", "", "A5"},
		{"upstream nsqlookupd", "A5", "0!", "A5"},
		{"a registry that lost its data", "A5", "B0!", "A5"},
		{"its first change", "A5", "B6! -", "B6"},
		{"standalone nsqlookupds", "0", "A5! B7! C6!", "B7"},
		{"the newest of them is down", "B7", "A5! - C6!", "B7"},
		{"the newest of them is removed", "B7", "A5! C6!", "C6"},
		{"a move to another cluster", "A5", "B3! B2 0!", "B3"},
		{"a leftover member of a replaced cluster", "B6", "A5", "B6"},
		{"a forced recovery", "A5", "A5 - B5!", "B5"},
		{"the former cluster returns", "B5", "A5! A5! B5!", "B5"},
		{"a forced recovery that lost the last change", "A5", "A5 A5 B4!", "A5"},
		{"a change after it", "A5", "A5 A5 B6!", "B6"},
	} {
		var offers []offer
		for text := range strings.FieldsSeq(tt.offers) {
			offers = append(offers, parseOffer(text))
		}
		if got := choosePolicies(parseOffer(tt.current).policies, offers); fmt.Sprint(got.Cluster, got.Changed) != tt.want {
			t.Errorf("%s: chose %+v, want %s", tt.name, got, tt.want)
		}
	}
}

func TestChoiceOfPoliciesIsStable(t *testing.T) {
	random := seeded.Rand(t, 1, 2)
	draw := func() offer {
		return parseOffer(fmt.Sprint([]string{"A", "B", "C"}[random.IntN(3)], random.IntN(4), []string{"", "!"}[random.IntN(2)]))
	}
	for i := range 20_000 {
		current, offers := draw().policies, make([]offer, random.IntN(4))
		stays := false // the nsqd may still belong to the cluster of current
		for i := range offers {
			if random.IntN(8) > 0 {
				offers[i] = draw()
			}
			stays = stays || offers[i].policies == nil || offers[i].policies.Cluster == current.Cluster
		}
		chosen := choosePolicies(current, offers)
		if (chosen != current && chosen.Revision == 0) || (stays && compareChanges(chosen, current) < 0) {
			t.Fatalf("case %d: %+v replaces %+v", i, chosen, current)
		}
		if again := choosePolicies(chosen, offers); again != chosen {
			t.Fatalf("case %d: the same offers lead from %+v to %+v and then to %+v", i, current, chosen, again)
		}
	}
}

type fakePolicyStore struct{ current atomic.Pointer[wire.Policies] }

func (s *fakePolicyStore) Current() *wire.Policies {
	s.current.CompareAndSwap(nil, new(wire.Policies))
	return s.current.Load()
}

func (s *fakePolicyStore) Replace(p *wire.Policies) { s.current.Store(p) }

func (s *fakePolicyStore) has(topic string) bool {
	return string(s.Current().List) == `[{"topic":"`+topic+`","exempt":true}]`
}

func exempt(t *testing.T, lookupd *lookupdtest.Lookupd, topic string) {
	t.Helper()
	resp, err := nsqtest.HTTPClient(t).Post("http://"+lookupd.HTTP+"/policy/set", "", strings.NewReader(`{"topic":"`+topic+`","exempt":true}`))
	if err != nil || resp.Body.Close() != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("set a policy: %v, %v", resp, err)
	}
}

func TestLatestPoliciesOfSeveralRegistriesApply(t *testing.T) {
	nsqtest.Simulate(t, func(t *testing.T) {
		a, b, empty := lookupdtest.Start(t), lookupdtest.Start(t), lookupdtest.Start(t)
		exempt(t, a, "a")
		client, lines := newTestLinks(t, nil, new(fakeNSQD), a.TCP)
		topic, store := subscribe(client, "t"), new(fakePolicyStore)
		client.policies.store = store
		client.Open()
		<-topic.released
		if !store.has("a") {
			t.Errorf("the topic starts with the policies %+v, want the policies of registry a", store.Current())
		}

		client.SetAddresses([]string{a.TCP, b.TCP})
		time.Sleep(time.Second) // changes are ordered by their time
		exempt(t, b, "b")
		eventually(t, "the latest change applies", func() bool { return store.has("b") })
		client.SetAddresses([]string{a.TCP})
		eventually(t, "the remaining registry applies", func() bool { return store.has("a") })
		client.SetAddresses([]string{empty.TCP})
		eventually(t, "the nsqd warns about the empty registry", func() bool {
			return strings.Contains(lines.String(), "LOOKUPD("+empty.TCP+"): this nsqd keeps its queue policies")
		})
		if !store.has("a") {
			t.Errorf("an empty registry has replaced the policies with %+v", store.Current())
		}
	})
}

func TestPoliciesArePolledWithoutASubscription(t *testing.T) {
	for _, tt := range []struct {
		status   int
		answered bool
		revision uint64
	}{{http.StatusOK, true, 7}, {http.StatusNotFound, false, 0}, {http.StatusServiceUnavailable, false, 0}} {
		nsqtest.Simulate(t, func(t *testing.T) {
			server := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.RequestURI != "/policies?consistent=true" {
					t.Errorf("unexpected request for %s", r.RequestURI)
				}
				w.WriteHeader(tt.status)
				fmt.Fprint(w, `{"cluster_id":"A","revision":7,"changed_ns":1,"policies":[]}`)
			}))
			client, _ := newTestLinks(t, nil, new(fakeNSQD))
			l, store := newLink(client, server.Listener.Addr().String()), new(fakePolicyStore)
			l.peer.HTTPPort = server.Listener.Addr().(*net.TCPAddr).Port
			l.peer.Version = "1.3.0+raft"
			client.policies = &policyFeed{store: store, links: func() []*link { return []*link{l} }, log: hclog.NewNullLogger()}
			l.pollPolicies()
			if answered := l.offer.policies != nil; answered != tt.answered || store.Current().Revision != tt.revision {
				t.Errorf("after status %d: answered is %v and the policies are %+v; want %v and revision %d", tt.status, answered, store.Current(), tt.answered, tt.revision)
			}
		})
	}
}
