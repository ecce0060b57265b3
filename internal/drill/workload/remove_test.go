package workload

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqd"
)

// wantTopics fails the test unless the nsqd d has exactly the given topics.
func wantTopics(t *testing.T, d *daemon, want ...string) {
	t.Helper()
	defer d.api.close()
	stats, err := statsOf(t.Context(), d, "")
	var got []string
	for _, topic := range stats {
		got = append(got, topic.Name)
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%s has the topics %v (%v), want %v", d.Name, got, err, want)
	}
}

func TestRemoveDeletesOnlyTheWorkloadsTopicsFromEveryNSQD(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), clusterOf(t, 1, 2)
	unnamed := daemonsOf(c.nsqds[1:])[0]
	c.nsqds = c.nsqds[:1]
	w := newWorkload(c, newMemoryRecorder(), noClients)
	const foreign = Prefix + "of-an-application"
	topics, err := w.MakeTopics(ctx, "nsqd1", 2)
	if err != nil {
		t.Fatal(err)
	}
	for d, topic := range map[*daemon]string{w.nsqds[0]: foreign, unnamed: topics[0]} { // as after a failover
		if err := postOK(ctx, d, "/topic/create?topic="+topic, ""); err != nil {
			t.Fatal(err)
		}
	}
	for topic, producers := range map[string]int{foreign: 1, topics[0]: 2} {
		if err := w.AwaitProducers(ctx, "n1", topic, func(listed []string) bool { return len(listed) == producers }); err != nil {
			t.Fatal(err)
		}
	}

	if err := w.Remove(ctx); err != nil {
		t.Fatal(err)
	}
	defer w.closeIdle()
	wantTopics(t, w.nsqds[0], foreign)
	wantTopics(t, unnamed)
	var registry cluster.Topics
	if err := w.nodes[0].api.getJSON(ctx, "/topics", maxBody, &registry); err != nil || !slices.Equal(registry.Topics, []string{foreign}) {
		t.Errorf("the registry has %v (%v), want only %s", registry.Topics, err, foreign)
	}
}

func TestExemptionKeepsThePoisonMessageOutOfDeadLetters(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), clusterOf(t, 1, 1)
	w := newWorkload(c, newMemoryRecorder(), noClients)
	defer w.closeIdle()
	member, x := w.nodes[0], NewExemption(c, w.names.tag)
	selectors := func() (all []string, revision uint64) {
		d, err := policiesOf(ctx, member, "")
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range d.Policies {
			all = append(all, p.Topic)
		}
		return all, d.Revision
	}

	if err := x.Set(ctx); err != nil {
		t.Fatal(err)
	}
	if all, revision := selectors(); revision != 0 {
		t.Fatalf("a cluster without policies got %v", all)
	}

	for _, p := range []string{`{"topic":"dead","exempt":true}`, `{"topic":"*","max_attempts":1,"dead_letter_topic":"dead"}`} {
		if err := postOK(ctx, member, "/policy/set", p); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, func() error {
		d, err := policiesOf(ctx, w.nsqds[0], "")
		if err == nil && !x.affectedBy(d) {
			return fmt.Errorf("the nsqd enforces %+v", d)
		}
		return err
	})
	if err := x.Set(ctx); err != nil {
		t.Fatal(err)
	}
	run(t, w)
	if _, err := w.Poison(ctx, "nsqd1"); err != nil {
		t.Fatal(err)
	}
	wantTopics(t, w.nsqds[0])

	if err := x.Remove(ctx); err != nil {
		t.Fatal(err)
	}
	if all, _ := selectors(); !slices.Equal(all, []string{"*", "dead"}) {
		t.Errorf("the policies are %v, want those of the application", all)
	}
}

func TestExemptionLeavesTheRegistryAloneIfAnUnnamedNSQDDoesNotFollowIt(t *testing.T) {
	t.Parallel()
	for want, response := range map[string]string{ // to both /policies and /stats
		"has newer policies":     `{"revision":1,"changed_ns":2}`,
		"ignores policy changes": `{"revision":1,"changed_ns":1,"untrusted_lookupds":[{"address":"n1:4160"}]}`,
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			nsqd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprint(w, response)
			}))
			defer nsqd.Close()
			addr := nsqd.Listener.Addr().String()
			host, port, _ := strings.Cut(addr, ":")
			member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch r.URL.Path {
				case "/policies":
					fmt.Fprint(w, `{"revision":1,"changed_ns":1,"policies":[{"topic":"*","max_depth":1,"overflow":"reject"}]}`)
				case "/nodes":
					fmt.Fprintf(w, `{"producers":[{"broadcast_address":%q,"http_port":%s}]}`, host, port)
				default:
					t.Errorf("the registry received %s %s", r.Method, r.URL)
				}
			}))
			defer member.Close()

			x := NewExemption(&faultFreeEnv{nodes: []env.Node{{Name: "n1", HTTP: member.URL}}}, NewTag())
			if err := x.Set(t.Context()); err == nil || !strings.Contains(err.Error(), addr+" "+want) {
				t.Errorf("got %v, want the error that %s %s", err, addr, want)
			}
		})
	}
}

func TestReadDurability(t *testing.T) {
	t.Parallel()
	settings := map[history.Durability]func(*nsqd.Options){
		{Known: true, Written: true, Synced: true}:                                          func(*nsqd.Options) {},
		{Known: true, Written: true, Synced: true, Replicated: true, ReplicaRequired: true}: func(o *nsqd.Options) { o.Copies = 2 },

		{Known: true}:                                  func(o *nsqd.Options) { o.SyncEvery = 2500 },
		{Known: true, Written: true}:                   func(o *nsqd.Options) { o.SyncEvery, o.MemQueueSize = 2500, 0 },
		{Known: true, Written: true, Replicated: true}: func(o *nsqd.Options) { o.SyncEvery, o.Copies, o.CopiesRequired = 2500, 2, 1 },
	}
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "copies") {
			w.WriteHeader(http.StatusBadRequest)
		}
		fmt.Fprint(w, 1)
	}))
	defer upstream.Close()

	c := clusterOf(t, 1, 0)
	want := map[string]history.Durability{"upstream": {}}
	c.nsqds = []env.Node{{Name: "upstream", HTTP: upstream.URL}}
	for d, change := range settings {
		n := nsqdtest.StartWith(t, func(o *nsqd.Options) {
			o.LookupdTCPAddresses = []string{c.nodes[0].TCP}
			change(o)
		})
		want[n.HTTP] = d
		c.nsqds = append(c.nsqds, env.Node{Name: n.HTTP, HTTP: n.HTTP})
	}
	got, err := ReadDurability(t.Context(), c)
	if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}

	w := newWorkload(c, newMemoryRecorder(), noClients)
	defer w.closeIdle()
	for _, n := range c.nsqds[1:] {
		if id, err := w.DataID(t.Context(), n.Name); id == "" {
			t.Errorf("the nsqd with %+v reports no data directory: %v", want[n.Name], err)
		}
	}
}

func TestPreflightNamesAnUnreachableTCPPortOfAMember(t *testing.T) {
	t.Parallel()
	c := clusterOf(t, 1, 0)
	c.nodes[0].TCP = nsqtest.FreeAddress(t)
	err := Preflight(t.Context(), c)
	if err == nil || !strings.Contains(err.Error(), "n1: register a simulated nsqd at "+c.nodes[0].TCP) {
		t.Errorf("got %v, want an error that names the member's TCP address", err)
	}
}
