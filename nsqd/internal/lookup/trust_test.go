package lookup

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/seeded"
)

// doOrIgnore is model.do, with the steps "ignore CLUSTER INDEX CHANNEL..." and "ignore-poll
// CHANNEL..." for untrusted answers.
func (m *model) doOrIgnore(step string) {
	var e wire.SubscriptionEvent
	switch w := strings.Fields(step); w[0] {
	case "ignore":
		index, _ := strconv.ParseUint(w[2], 10, 64)
		e = event(w[1], index, w[3:]...)
		m.answered(m.mark(e.Cluster))
	case "ignore-poll":
		e = event("", 0, w[1:]...)
	default:
		m.do(step)
		return
	}
	m.receive(answer{SubscriptionEvent: e, address: "l1", connection: 1, initial: true, untrusted: true})
}

func TestPausesOfAnUntrustedRegistryAreIgnored(t *testing.T) {
	for _, tt := range []struct{ name, steps, want string }{
		{"new topic", "create a; ignore x 1 ! a! b!", "a b"},
		{"new topic, polled", "create a; ignore-poll ! a! b!", "a b"},
		{"pause and new channel", "ask x 1 a; ignore x 2 ! a! b!", "a b"},
		{"unpause", "ask x 1 ! a!; ignore x 2 a; restart; ignore x 2 a", "! a!"},
		{"pause applies after the opt-in", "ignore x 1 ! a! b; restart; ask x 1 ! a! b", "! a! b"},
		{"polled pause applies after the opt-in", "ignore-poll ! a! b; restart; poll ! a! b", "! a! b"},
		{"unpause applies after the opt-in", "ask x 1 a!; ignore x 2 a; restart; ask x 2 a", "a"},
		{"withdrawn pause leaves a local one", "ask x 1 a; pause a; ignore x 2 a!; ignore x 3 a; ask x 3 a", "a!"},
		{"local unpause stays", "ask x 1 a!; unpause a; ignore x 1 a!; ask x 1 a!", "a"},
		{"renewed pause", "ask x 1 a!; unpause a; ignore x 2 a; ignore x 3 a!; ask x 3 a!", "a!"},
		{"ignored pause applies once", "ignore x 1 a!; ask x 1 a!; unpause a; ask x 1 a!", "a"},
		{"local request in transit", "ignore x 1 a!; unpause a; hear x 1 a!", "a"},
		{"deletion from the registry", "ask x 1 a!; ignore x 2; ignore x 3 a; ask x 3 a", "a!"},
		{"another registry unpauses", "ask x 1 a!; ignore y 1 a!; ignore y 2 a", "a!"},
		{"another registry pauses", "ask x 1 a; ignore y 1 a!; ask x 2 a", "a"},
		{"polled registries of both kinds", "poll a!; unpause a; ignore-poll; poll a!; ignore-poll a!; poll a!; ignore-poll a; poll a!", "a"},
	} {
		m := newModel()
		for step := range strings.SplitSeq(tt.steps, ";") {
			m.doOrIgnore(step)
		}
		if got := m.String(); got != tt.want {
			t.Errorf("%s: %s: got %q, want %q", tt.name, tt.steps, got, tt.want)
		}
	}
}

// Without local requests, the topic has the pauses of the last trusted answer.
func TestPausesFollowOnlyTrustedAnswers(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		m, want, index := newModel(), map[string]bool{}, 0
		t.Repeat(map[string]func(*rapid.T){
			"restart": func(*rapid.T) { m.do("restart") },
			"answer": func(t *rapid.T) {
				index++
				verb := rapid.SampledFrom([]string{"ask", "hear", "ignore"}).Draw(t, "verb")
				step := fmt.Sprint(verb, " x ", index)
				for _, name := range []string{"", "a", "b"} {
					paused := rapid.Bool().Draw(t, "paused")
					step += " " + name
					if paused {
						step += "!"
					}
					if verb != "ignore" {
						want[name] = paused
					}
				}
				m.doOrIgnore(step)
			},
			"": func(t *rapid.T) {
				for _, name := range []string{"", "a", "b"} {
					if m.paused[name] != want[name] {
						t.Fatalf("the pauses are %v, want %v", m.paused, want)
					}
				}
			},
		})
	})
}

// guardedClient returns a Client with links that do not connect. An address that starts with "found"
// was discovered.
func guardedClient(t *testing.T, addrs ...string) (*Client, *logBuffer, *fakePolicyStore) {
	client, lines := newTestLinks(t, nil, new(fakeNSQD))
	store := new(fakePolicyStore)
	client.config.Guarded, client.policies.store = true, store
	for _, addr := range addrs {
		l := newLink(client, addr)
		l.peer.Version = "1.3.0+raft"
		client.links = append(client.links, l)
		if !strings.HasPrefix(addr, "found") {
			client.configured = append(client.configured, addr)
		}
	}
	return client, lines, store
}

func TestTrustRequiresEveryMemberToBeSecured(t *testing.T) {
	type statements = map[string]statement
	secure, open := statement{"x", wire.Protected}, statement{"x", wire.NoAuthFile}
	for _, tt := range []struct {
		name                  string
		statements            statements
		settings, replication string // the trusted addresses
	}{
		{"secured cluster", statements{"a": secure, "b": secure}, "a b", "a b"},
		{"one unauthenticated member", statements{"a": secure, "b": open}, "", ""},
		{"one older member", statements{"a": secure, "b": {"x", ""}}, "", ""},
		{"unknown protection", statements{"a": {"x", "future"}}, "", ""},
		{"open Raft port", statements{"a": {"x", wire.OpenRaftPort}}, "", ""},
		{"anonymous nsqds", statements{"a": secure, "b": {"x", wire.AnonymousNSQD}}, "a b", ""},
		{"another registry is unauthenticated", statements{"a": secure, "b": {"y", wire.AnonymousOperator}, "c": {}}, "a", "a"},
		{"discovered member", statements{"a": secure, "found": secure}, "a found", "a found"},
		{"discovered member of an unauthenticated cluster", statements{"a": open, "found": {"y", wire.Protected}}, "", ""},
	} {
		client, _, _ := guardedClient(t, slices.Sorted(maps.Keys(tt.statements))...)
		for _, l := range client.links {
			l.standing.statement = new(tt.statements[l.addr])
		}
		trusted := func(covers func(wire.Protection) bool) string {
			var addrs []string
			for _, l := range client.links {
				if client.trust.check(l, covers) == nil {
					addrs = append(addrs, l.addr)
				}
			}
			return strings.Join(addrs, " ")
		}
		if settings, replication := trusted(wire.Protection.CoversSettings), trusted(wire.Protection.CoversReplication); settings != tt.settings || replication != tt.replication {
			t.Errorf("%s: trusts %q with settings and %q with replication, want %q and %q", tt.name, settings, replication, tt.settings, tt.replication)
		}
	}
}

// offerPolicies passes an event with policies to l, as its stream would.
func offerPolicies(l *link, s statement, changed int64) {
	policies := &wire.Policies{Cluster: s.cluster, Revision: 1, Changed: changed}
	(&stream{link: l}).handle(wire.SubscriptionEvent{Cluster: s.cluster, Protection: s.protection, Policies: policies, Consistent: true}, question{})
}

func TestSecuredMemberWaitsForTheOtherMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, lines, store := guardedClient(t, "secured", "open")
		go offerPolicies(client.links[0], statement{"x", wire.Protected}, 5)
		time.Sleep(statementWait / 2)
		offerPolicies(client.links[1], statement{"x", wire.NoAuthFile}, 5)
		synctest.Wait()
		if got := store.Current(); got.Revision != 0 || strings.Count(lines.String(), "ignoring changes of policies") != 1 {
			t.Errorf("the policies are %+v, want none and one warning in:\n%s", got, lines)
		}
		if u := client.Untrusted(); len(u) != 2 || u[0].Reason != "nsqlookupd open has no --auth-file" || !slices.Equal(u[0].Ignored, []string{"policies"}) {
			t.Errorf("the report is %+v, want two untrusted nsqlookupds with ignored policies", u)
		}

		offerPolicies(client.links[1], statement{"x", wire.Protected}, 5)
		if got := store.Current(); got.Changed != 5 || client.Untrusted() != nil {
			t.Errorf("with both secured, the policies are %+v and the report is %+v; want change 5 and no report", got, client.Untrusted())
		}
	})
}

func TestSilentLookupdDelaysTrustOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _, store := guardedClient(t, "secured", "silent")
		begun := time.Now()
		offerPolicies(client.links[0], statement{"x", wire.Protected}, 5)
		if store.Current().Changed != 5 || time.Since(begun) != statementWait {
			t.Errorf("the policies are %+v after %v, want change 5 after %v", store.Current(), time.Since(begun), statementWait)
		}
	})
}

func TestUntrustedRegistryDoesNotDisplacePolicies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _, store := guardedClient(t, "open", "secured")
		store.Replace(&wire.Policies{Cluster: "x", Revision: 1, Changed: 5})
		offerPolicies(client.links[0], statement{"x", wire.NoAuthFile}, 9)
		offerPolicies(client.links[1], statement{"y", wire.Protected}, 3)
		if store.Current().Changed != 5 {
			t.Errorf("the stored policies were replaced by %+v", store.Current())
		}
		offerPolicies(client.links[1], statement{"y", wire.Protected}, 7)
		if store.Current().Changed != 7 {
			t.Errorf("after a trusted change, the policies are %+v, want change 7", store.Current())
		}
	})
}

func TestStoredPausesOfAStartingMemberRequireTrust(t *testing.T) {
	for protection, want := range map[wire.Protection]bool{wire.Protected: true, wire.NoAuthFile: false} {
		client, _, _ := guardedClient(t, "starting")
		l, sub := client.links[0], subscribe(client, "t").sub
		client.topics.streaming(l.source, true)
		e := event("x", 1, "!")
		e.Topic.Name, e.Protection = "t", protection
		(&stream{link: l}).handle(e, question{sub: sub})
		client.topics.ready(sub)
		if sub.next().Paused[""] != want {
			t.Errorf("with protection %s, the topic does not start with paused=%t", protection, want)
		}
	}
}

func TestPolledLookupdMustStateItsProtection(t *testing.T) {
	nsqtest.Simulate(t, func(t *testing.T) {
		var protection atomic.Pointer[wire.Protection]
		server := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(wire.ProtectionHeader, string(*protection.Load()))
			fmt.Fprint(w, `{"cluster_id":"x","revision":7,"changed_ns":1,"policies":[],"channels":[],"paused":true}`)
		}))
		client, _, store := guardedClient(t, server.Listener.Addr().String())
		l := client.links[0]
		l.peer.HTTPPort = server.Listener.Addr().(*net.TCPAddr).Port
		startsPaused := func(name string) bool {
			sub := subscribe(client, name).sub
			if err := l.query(question{sub: sub, first: true}); err != nil {
				t.Fatal(err)
			}
			return sub.next().Paused[""]
		}
		call := func() error {
			return client.Call(t.Context(), Request{Method: http.MethodGet, Path: "/replication/nodes"}, new(struct{}))
		}

		protection.Store(new(wire.Protection))
		l.pollPolicies()
		if store.Current().Revision != 0 || startsPaused("a") || !errors.As(call(), new(*UntrustedError)) {
			t.Errorf("an older nsqlookupd is trusted: policies %+v, call %v", store.Current(), call())
		}
		protection.Store(new(wire.Protected))
		l.pollPolicies()
		if store.Current().Revision != 7 || !l.source.queued["a"] || !startsPaused("b") || call() != nil {
			t.Errorf("a secured nsqlookupd is not trusted: policies %+v, questions %v, call %v", store.Current(), l.source.queued, call())
		}
		protection.Store(new(wire.AnonymousOperator))
		if startsPaused("c") {
			t.Error("a pause is accepted between a reload and the next sweep")
		}
	})
}
