package clusterinfo

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

// A fakeNet is a network of daemons, by host. A missing daemon refuses connections, and a hung one never responds.
type fakeNet struct {
	mu      sync.Mutex
	daemons map[string]daemon
	hung    map[string]bool
	slow    map[string]time.Duration // response delays, by host and path
	asked   map[string]int           // by host and path
}

func newFakeNet() *fakeNet {
	return &fakeNet{daemons: make(map[string]daemon), hung: make(map[string]bool), slow: make(map[string]time.Duration), asked: make(map[string]int)}
}

func (n *fakeNet) RoundTrip(r *http.Request) (*http.Response, error) {
	n.mu.Lock()
	d, hung := n.daemons[r.URL.Host], n.hung[r.URL.Host]
	slow := n.slow[r.URL.Host+r.URL.Path]
	n.asked[r.URL.Host+r.URL.Path]++
	n.mu.Unlock()
	if hung {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	select {
	case <-time.After(slow):
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
	if d == nil {
		return nil, syscall.ECONNREFUSED
	}
	w := httptest.NewRecorder()
	d.ServeHTTP(w, r)
	return w.Result(), nil
}

// set sets the response of the daemon at host for the path.
func (n *fakeNet) set(host, path, body string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	d := daemon{path: body}
	for p, b := range n.daemons[host] {
		if p != path {
			d[p] = b
		}
	}
	n.daemons[host] = d // replaced, because the old map is read without the lock
}

func (n *fakeNet) remove(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.daemons, host)
}

func (n *fakeNet) hang(host string, yes bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hung[host] = yes
}

func (n *fakeNet) count(what string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.asked[what]
}

// lookupd adds an upstream nsqlookupd. Each of its nsqds is given as "host:port topic,topic".
func (n *fakeNet) lookupd(host string, topics string, nsqds ...string) {
	var rows []string
	for _, nsqd := range nsqds {
		address, list, _ := strings.Cut(nsqd, " ")
		name, port, _ := strings.Cut(address, ":")
		rows = append(rows, fmt.Sprintf(`{"remote_address":"r:1","broadcast_address":%q,"hostname":"host-%s","tcp_port":4150,"http_port":%s,"version":"1.3.0","topics":%s,"tombstones":[]}`,
			name, name, port, jsonList(list)))
	}
	n.set(host, "/topics", `{"topics":`+jsonList(topics)+`}`)
	n.set(host, "/nodes", `{"producers":[`+strings.Join(rows, ",")+`]}`)
	n.set(host, "/info", `{"version":"1.3.0"}`)
}

func jsonList(names string) string {
	if names == "" {
		return "[]"
	}
	return `["` + strings.ReplaceAll(names, ",", `","`) + `"]`
}

// nsqd adds an upstream nsqd that has topic t with channel c.
func (n *fakeNet) nsqd(host string, depth int) {
	n.set(host, "/stats", fmt.Sprintf(`{"version":"1.3.0","health":"OK","topics":[{"topic_name":"t","depth":%d,"backend_depth":1,"message_count":9,"message_bytes":90,
		"channels":[{"channel_name":"c","depth":%d,"in_flight_count":2,"deferred_count":1,"message_count":100,"client_count":3,"paused":true,
			"e2e_processing_latency":{"count":1,"percentiles":[{"quantile":0.99,"value":%d}]}}]}]}`, depth, depth, depth))
	n.set(host, "/info", `{"version":"1.3.0","broadcast_address":"b","tcp_port":1,"http_port":2}`)
	n.set(host, "/config/drain", `400 {"message":"INVALID_OPTION"}`)
}

// poll runs a Poller on net until the test ends.
func poll(t *testing.T, net http.RoundTripper, o PollerOptions) *Poller {
	c := newClient(t)
	c.http = &http.Client{Transport: net}
	p := NewPoller(c, o, hclog.NewNullLogger())
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		p.Run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	return p
}

// after lets d pass and returns the View.
func after(p *Poller, d time.Duration) *View {
	time.Sleep(d)
	synctest.Wait()
	return p.View()
}

func TestViewSumsTheStatsOfAllNSQDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.lookupd("l1:1", "t,idle", "n2:4151 t", "n1:4151 t")
		net.lookupd("l2:1", "t", "n1:4151 t")
		net.set("l1:1", "/channels", `{"channels":["y","x"]}`)
		net.nsqd("n1:4151", 5)
		net.nsqd("n2:4151", 7)
		o := PollerOptions{Lookupds: []string{"l1:1", "l2:1"}}
		if v := NewPoller(newClient(t), o, hclog.NewNullLogger()).View(); v == nil || !v.At.IsZero() {
			t.Fatal("the View before the first response is not empty")
		}
		p := poll(t, net, o)
		v := after(p, 3*time.Second)
		if len(v.Nodes) != 2 || v.Nodes[0].Address != "n1:4151" || v.Nodes[0].State != Up || len(v.Nodes[0].Lookupds) != 2 || len(v.Nodes[1].Lookupds) != 1 {
			t.Fatalf("the nodes are %+v, want n1 and n2 with their nsqlookupds", v.Nodes)
		}
		n := v.Node("n2:4151")
		if n == nil || n != v.Node("host-n2:4151") || n.Depth != 14 || n.InFlight != 2 || n.Clients != 3 || n.Messages != 9 || n.Finished != 90 || n.DiskFreeBytes != -1 || n.Stale() {
			t.Errorf("n2 is %+v, want the sums of its queues", n)
		}
		if v.Node("n3:4151") != nil || v.Topic("x") != nil {
			t.Error("the View has an unknown node or topic")
		}
		topic := v.Topic("t")
		if topic == nil || topic.Depth != 12 || topic.MemoryDepth != 10 || topic.BackendDepth != 2 || topic.MessageCount != 18 || topic.MessageBytes != 180 ||
			topic.Clients != 6 || topic.InFlight != 4 || topic.Deferred != 2 || topic.Finished != 182 || !topic.Registered || topic.Inactive() || topic.StaleNodes != 0 || topic.Paused {
			t.Fatalf("topic t is %+v, want the sums of both nsqds", topic)
		}
		if len(topic.Nodes) != 2 || topic.Nodes[0].Node != v.Nodes[0] || topic.Nodes[1].Stats.Depth != 7 {
			t.Errorf("the nodes of t are %+v, want n1 and n2", topic.Nodes)
		}
		c := topic.Channel("c")
		if c == nil || c.Topic != "t" || c.Depth != 12 || c.Finished != 182 || !c.Paused || c.PausedOn != 2 || len(c.Nodes) != 2 || c.Clients != 6 {
			t.Fatalf("channel c is %+v, want the sums of both nsqds", c)
		}
		if c.E2ELatency.Count != 2 || c.E2ELatency.Percentiles[0]["value"] != 7 {
			t.Errorf("the percentiles are %+v, want the maximum over the nsqds", c.E2ELatency)
		}
		idle := v.Topic("idle")
		if idle == nil || !idle.Inactive() || !idle.Registered || len(idle.Channels) != 2 || idle.Channel("x") == nil || idle.Channel("t") != nil {
			t.Errorf("topic idle is %+v, want it inactive with two registered channels", idle)
		}
		if l := v.Lookupds[0]; l.Address != "l1:1" || l.State != Up || l.Version != "1.3.0" || l.StaleMS != -1 || l.Cluster != nil || len(l.Producers) != 2 {
			t.Errorf("l1 is %+v, want a healthy upstream nsqlookupd", l)
		}
		if c, from := v.Cluster(); c != nil || from != nil {
			t.Error("the View of upstream nsqlookupds has a cluster")
		}
	})
}

func TestHungNSQDDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.lookupd("l:1", "t", "n1:4151 t", "n2:4151 t")
		net.nsqd("n1:4151", 5)
		net.nsqd("n2:4151", 7)
		p := poll(t, net, PollerOptions{Lookupds: []string{"l:1"}})
		after(p, 3*time.Second)
		net.hang("n2:4151", true)
		stopped := time.Now()
		for i := range 20 {
			net.nsqd("n1:4151", 100+i)
			v := after(p, 1500*time.Millisecond)
			equal(t, "depth on n1", v.Nodes[0].Stats.Topics[0].Depth, int64(100+i))
			n2 := v.Nodes[1]
			if n2.Stats.Topics[0].Depth != 7 || n2.StatsAt.After(stopped) {
				t.Fatalf("n2 is %+v, want its last stats and their time", n2)
			}
			since := time.Since(stopped) // a request was in progress then, whose timeout shows 2 s later
			if since > 4*time.Second && since < downAfter-2*time.Second {
				equal(t, "state after "+since.String(), n2.State, Suspect)
			}
			if since > downAfter+4*time.Second {
				equal(t, "state after "+since.String(), n2.State, Down)
			}
		}
		topic := p.View().Topic("t")
		equal(t, "stale nodes", topic.StaleNodes, 1)
		equal(t, "depth including the last known stats", topic.Depth, int64(119+7))
		if !errors.Is(p.View().Nodes[1].Err, context.DeadlineExceeded) {
			t.Errorf("n2 has the error %v, want a timeout", p.View().Nodes[1].Err)
		}
		net.hang("n2:4151", false)
		equal(t, "state when it responds again", after(p, 4*time.Second).Nodes[1].State, Up)
	})
}

// An nsqd with large stats or a slow link is up as long as it responds to /ping. Its stats have the whole request
// timeout.
func TestNSQDWithSlowStatsStaysUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.nsqd("n1:4151", 5)
		net.slow["n1:4151/stats"] = testTimeout - time.Second
		p := poll(t, net, PollerOptions{NSQDs: []string{"n1:4151"}, Timeout: time.Second})
		for range 5 {
			n := after(p, 2*testTimeout).Nodes[0]
			if n.State != Up || n.Stats == nil || n.Stats.Topics[0].Depth != 5 {
				t.Fatalf("the nsqd is %s with the error %v, want it up with its stats", n.State, n.Err)
			}
		}
	})
}

func TestRefusedConnectionMarksAnNSQDDownImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.lookupd("l:1", "t", "n1:4151 t,u")
		p := poll(t, net, PollerOptions{Lookupds: []string{"l:1"}})
		v := after(p, 2*time.Second)
		n := v.Nodes[0]
		if n.State != Down || n.Stats != nil || !n.StatsAt.IsZero() || !n.Stale() {
			t.Errorf("got %+v, want a node that is down and has no stats", n)
		}
		// Its topics still have a producer.
		topic := v.Topic("u")
		if topic.Inactive() || topic.Nodes[0].Stats.Name != "u" || topic.StaleNodes != 1 {
			t.Errorf("u: %+v, want it on the node that is down", topic)
		}
	})
}

func TestUnlistedNSQDsStayInTheViewForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.lookupd("l:1", "t", "n1:4151 t", "n2:4151 t", "n3:4151 t")
		for _, host := range []string{"n1:4151", "n2:4151", "n3:4151"} {
			net.nsqd(host, 1)
		}
		net.set("n2:4151", "/stats", `{"version":"1.3.0","health":"OK","topics":[]}`)
		p := poll(t, net, PollerOptions{Lookupds: []string{"l:1"}})
		after(p, 3*time.Second)
		net.lookupd("l:1", "t", "n1:4151 t")
		net.remove("n2:4151")
		v := after(p, 4*time.Minute)
		if len(v.Nodes) != 3 || !v.Nodes[0].GoneSince.IsZero() || v.Nodes[1].GoneSince.IsZero() || v.Nodes[1].State != Down || len(v.Nodes[1].Lookupds) != 0 {
			t.Fatalf("after 4 minutes: got %+v, want three nodes, with n2 down and unlisted", v.Nodes)
		}
		v = after(p, 2*time.Minute)
		if len(v.Nodes) != 2 || v.Node("n2:4151") != nil {
			t.Fatalf("after 6 minutes: got %+v, want n2 removed", v.Nodes)
		}
		if n3 := v.Node("n3:4151"); n3 == nil || n3.State != Up || n3.GoneSince.IsZero() {
			t.Errorf("n3 is %+v, want it up and unlisted", n3)
		}
		before := net.count("n2:4151/stats")
		after(p, time.Minute)
		equal(t, "requests to n2", net.count("n2:4151/stats"), before)

		// An nsqd that was lost with messages stays in the View for longer.
		net.remove("n3:4151")
		v = after(p, time.Hour)
		if n3 := v.Node("n3:4151"); n3 == nil || n3.State != Down || n3.Stats.Left() != 5 {
			t.Errorf("n3 is %+v, want it down with 5 messages", n3)
		}
	})
}

func TestNSQDThatLeftBeforeItsFirstPollStaysOnlyIfItMayBeMissing(t *testing.T) {
	const (
		leader  = `{"node_id":"n1","role":"leader","leader":"n1","members":[{"id":"n1"}]`
		absence = `,"absent":[{"nsqd":"n1:4151","since":"2000-01-01T00:00:03Z"}]`
	)
	tests := []struct {
		name, cluster string
		stays         bool
	}{
		{"the leader records no absence", leader + `}`, false},
		{"the leader records an absence", leader + absence + `}`, true},
		{"the leader records a stray", leader + `,"strays":["n1:4151"]}`, true},
		{"there is no leader", `{"node_id":"n1","role":"candidate","members":[{"id":"n1"}]}`, true},
		{"upstream records no absences", `404 {"message":"NOT_FOUND"}`, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := newFakeNet()
				net.lookupd("l:1", "t", "n1:4151 t")
				net.set("l:1", "/cluster", tt.cluster)
				p := poll(t, net, PollerOptions{Lookupds: []string{"l:1"}})
				shownAfter := func(d time.Duration) bool { return after(p, d).Node("n1:4151") != nil }
				equal(t, "shown while it is listed", shownAfter(3*time.Second), true)

				net.lookupd("l:1", "t")
				equal(t, "shown before an absence is due", shownAfter(absenceDelay/2), true)
				equal(t, "shown after an absence is due", shownAfter(absenceDelay), tt.stays)

				net.set("l:1", "/cluster", leader+absence+`}`)
				equal(t, "shown after a late absence", shownAfter(3*time.Second), true)
			})
		})
	}
}

// A stray nsqd is shown whether it responds or not. It may have failed with messages, together with the only
// nsqlookupd that listed it.
func TestStrayNSQDsAreInTheView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.lookupd("l:1", "t", "n1:4151 t")
		net.set("l:1", "/cluster", `{"node_id":"n1","role":"leader","leader":"n1","members":[{"id":"n1"}],"strays":["lost:4151","dead:4151"]}`)
		net.nsqd("n1:4151", 1)
		net.nsqd("lost:4151", 3)
		p := poll(t, net, PollerOptions{Lookupds: []string{"l:1"}})
		v := after(p, 20*time.Minute)
		if n := v.Node("dead:4151"); len(v.Nodes) != 3 || n.State != Down || n.GoneSince.IsZero() {
			t.Fatalf("the nodes are %v, and dead is %+v; want three, with dead down and unlisted", v.Nodes, n)
		}
		if n := v.Node("lost:4151"); n.State != Up || n.GoneSince.IsZero() || len(n.Lookupds) != 0 || n.Depth != 6 {
			t.Errorf("lost is %+v, want it up and unlisted", n)
		}
		net.lookupd("l:1", "t", "n1:4151 t", "lost:4151 t", "dead:4151 t")
		v = after(p, 20*time.Minute)
		if n := v.Node("lost:4151"); len(v.Nodes) != 3 || !n.GoneSince.IsZero() || len(n.Lookupds) != 1 {
			t.Errorf("lost is %+v, want it listed again", n)
		}
	})
}

func TestNSQDsArePolledWhileAllLookupdsAreDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.lookupd("l1:1", "t", "n1:4151 t")
		net.lookupd("l2:1", "t", "n1:4151 t")
		net.nsqd("n1:4151", 1)
		p := poll(t, net, PollerOptions{Lookupds: []string{"l1:1", "l2:1"}})
		after(p, 3*time.Second)
		net.remove("l1:1")
		net.hang("l2:1", true)
		net.nsqd("n1:4151", 2)
		v := after(p, 20*time.Minute)
		if v.Lookupds[0].State != Down || v.Lookupds[1].State != Down || v.Lookupds[0].Err == nil {
			t.Errorf("the nsqlookupds are %+v, want both down", v.Lookupds)
		}
		n := v.Node("n1:4151")
		if n == nil || n.State != Up || !n.GoneSince.IsZero() || n.Depth != 4 || time.Since(n.StatsAt) > 2*time.Second {
			t.Errorf("n1 is %+v, want current stats", n)
		}
	})
}

func TestInvalidResponsesMarkADaemonSuspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.lookupd("l:1", "t", "n1:4151 t")
		net.nsqd("n1:4151", 1)
		p := poll(t, net, PollerOptions{Lookupds: []string{"l:1"}})
		after(p, 3*time.Second)
		net.set("n1:4151", "/stats", `{"topics":[{"topic_name":7}]}`)
		net.set("l:1", "/nodes", `<html>`)
		v := after(p, 3*time.Second)
		if n := v.Nodes[0]; n.State != Suspect || n.Err == nil || n.Stats.Topics[0].Depth != 1 {
			t.Errorf("n1 is %+v, want it suspect with its last stats", n)
		}
		if l := v.Lookupds[0]; l.State != Suspect || l.Err == nil || len(l.Producers) != 1 {
			t.Errorf("the nsqlookupd is %+v, want it suspect with its last producers", l)
		}
	})
}

func TestRefreshUpdatesTheViewImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.lookupd("l:1", "t", "n1:4151 t", "n2:4151 t", "n3:4151")
		net.nsqd("n1:4151", 1)
		net.nsqd("n2:4151", 1)
		net.hang("n3:4151", true)
		p := poll(t, net, PollerOptions{Lookupds: []string{"l:1"}, Interval: time.Hour})
		if err := p.Refresh(t.Context()); err != nil {
			t.Fatal(err)
		}
		equal(t, "depth", p.View().Topic("t").Depth, int64(2)) // the first request discovers the nsqds, and the second reads their stats
		for i := range 3 {
			net.nsqd("n2:4151", 10+i)
			start := time.Now()
			if err := p.Refresh(t.Context()); err != nil {
				t.Fatal(err)
			}
			equal(t, "depth", p.View().Topic("t").Depth, int64(11+i))
			equal(t, "time", time.Since(start), time.Duration(0))
		}
		net.hang("n2:4151", true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := p.Refresh(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with a hung nsqd that was up: got %v, want a timeout", err)
		}
		if err := p.Refresh(t.Context()); err != nil || p.View().Node("n2:4151").State != Suspect {
			t.Errorf("with a suspect nsqd: got %v, %+v; want no error", err, p.View().Node("n2:4151"))
		}
	})
}

func TestChangedIsClosedByTheNextView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.lookupd("l:1", "t")
		p := poll(t, net, PollerOptions{Lookupds: []string{"l:1"}})
		for range 5 {
			changed := p.Changed()
			v := p.View()
			<-changed
			if !p.View().At.After(v.At) {
				t.Fatal("Changed was closed without a newer View")
			}
		}
	})
}

func TestSetLookupdsReplacesThePolledLookupds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.lookupd("l1:1", "t", "n1:4151 t")
		net.lookupd("l2:1", "u", "n2:4151 u")
		net.nsqd("n1:4151", 1)
		net.nsqd("n2:4151", 1)
		p := poll(t, net, PollerOptions{Lookupds: []string{"l1:1"}})
		after(p, 3*time.Second)
		p.SetLookupds([]string{"l2:1", "l2:1"})
		v := after(p, 3*time.Second)
		if len(v.Lookupds) != 1 || v.Lookupds[0].Address != "l2:1" || v.Node("n2:4151") == nil || v.Node("n1:4151").GoneSince.IsZero() {
			t.Errorf("got %+v, %+v; want only l2, with n2 listed and n1 unlisted", v.Lookupds, v.Nodes)
		}
		before := net.count("l1:1/nodes")
		after(p, time.Minute)
		equal(t, "requests to the removed nsqlookupd", net.count("l1:1/nodes"), before)
	})
}

func TestConfiguredNSQDsArePolledWithoutLookupds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.nsqd("n1:4151", 1)
		p := poll(t, net, PollerOptions{NSQDs: []string{"n1:4151", "http://n2:4151/x", "n1:4151"}})
		v := after(p, 10*time.Minute)
		if len(v.Nodes) != 2 {
			t.Fatalf("got %+v, want two nodes", v.Nodes)
		}
		if n := v.Node("n1:4151"); n.State != Up || n.BroadcastAddress != "b" || len(n.Topics) != 1 || !n.GoneSince.IsZero() || n != v.Node("b:2") {
			t.Errorf("n1 is %+v, want it up with the values of its /info", n)
		}
		if n := v.Node("http://n2:4151/x"); n.State != Down || n.HTTPAddress() != "n2:4151" {
			t.Errorf("n2 is %+v, want it down at n2:4151", n)
		}
	})
}

func TestViewHasTheFieldsThatOnlyNsqraftReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.lookupd("l:1", "t", "n1:4151 t")
		net.set("l:1", "/cluster", `{"node_id":"n1","role":"follower","leader":"n2","term":4,"members":[{"id":"n1"}]}`)
		net.nsqd("n1:4151", 1)
		net.set("n1:4151", "/config/drain", "false")
		net.set("n1:4151", "/metrics", "# HELP nsqd_disk_free_bytes x\nnsqd_disk_free_bytesx 1\nnsqd_disk_free_bytes 1.5e+09\nnsqd_certificate_expiry_timestamp_seconds 1.8e+09\n")
		net.set("n1:4151", "/copies", `{"own":null,"kept":[{"owner":"n2:4151","messages":5}]}`)
		p := poll(t, net, PollerOptions{Lookupds: []string{"l:1"}})
		v := after(p, 3*time.Second)
		if c, from := v.Cluster(); c == nil || c.Leader != "n2" || from.Address != "l:1" {
			t.Errorf("the cluster is %+v, want the leader n2", c)
		}
		if n := v.Nodes[0]; n.State != Up || n.DiskFreeBytes != 1_500_000_000 || n.CertificateExpires != 1_800_000_000 || n.Copies == nil || len(n.Copies.Kept) != 1 {
			t.Errorf("n1 is %+v, want its free space, certificate expiry and copies", n)
		}
		net.set("n1:4151", "/config/drain", "true")
		if n := after(p, 3*time.Second).Nodes[0]; n.State != Draining || n.Stale() {
			t.Errorf("n1: %+v, want it draining", n)
		}
		if asked := net.count("n1:4151/metrics"); asked != 1 {
			t.Errorf("%d requests for /metrics in 6 s, want 1", asked)
		}
	})
}

func TestUpstreamIsNotPolledForNsqraftRoutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.lookupd("l:1", "t", "n1:4151 t")
		net.nsqd("n1:4151", 1)
		p := poll(t, net, PollerOptions{Lookupds: []string{"l:1"}})
		after(p, 50*time.Second)
		for what, want := range map[string]int{"l:1/cluster": 1, "l:1/info": 1, "n1:4151/config/drain": 1, "n1:4151/metrics": 0, "l:1/unregistered": 0} {
			equal(t, what, net.count(what), want)
		}
		equal(t, "requests for /channels, one in each round", net.count("l:1/channels"), net.count("l:1/topics"))
		if n := net.count("n1:4151/stats"); n < 45 || n > 51 {
			t.Errorf("%d requests for /stats in 50 s, want 45 to 51", n)
		}
	})
}

func TestChannelsOfManyInactiveTopicsAreReadInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const topics = 3*channelsAtOnce + 1
		names := make([]string, topics)
		for i := range names {
			names[i] = fmt.Sprintf("t%d", i)
		}
		net := newFakeNet()
		net.lookupd("l:1", strings.Join(names, ","))
		net.set("l:1", "/channels", `{"channels":["c"]}`)
		p := poll(t, net, PollerOptions{Lookupds: []string{"l:1"}})
		v := after(p, 100*time.Millisecond)
		if len(v.Topics) != topics || net.count("l:1/channels") != channelsAtOnce {
			t.Fatalf("%d topics and %d requests in the first round, want %d and %d", len(v.Topics), net.count("l:1/channels"), topics, channelsAtOnce)
		}
		for _, topic := range after(p, 5*time.Second).Topics {
			if topic.Channel("c") == nil {
				t.Fatalf("%s: its channel is not known after 5 s", topic.Name)
			}
		}
		equal(t, "requests in 5 s", net.count("l:1/channels"), topics)
	})
}

// Large responses are read one at a time. The wait does not count towards the timeout, and small responses do not
// wait.
func TestLargeResponsesAreReadOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.set("long:1", "/stats", `{"topics":[]}`+strings.Repeat(" ", 2*largeResponse))
		net.set("short:1", "/stats", `{"topics":[]}`)
		c := newClient(t)
		c.http = &http.Client{Transport: net}
		c = c.forPolling(time.Second)
		c.turns <- struct{}{} // another large response is being read
		var cost time.Duration
		answered := make(chan error, 1)
		go func() {
			_, err := c.statsOf(t.Context(), "long:1", StatsFilter{}, &cost)
			answered <- err
		}()
		time.Sleep(time.Minute)
		synctest.Wait()
		if _, err := c.statsOf(t.Context(), "short:1", StatsFilter{}, nil); err != nil || len(answered) > 0 {
			t.Errorf("the small request returned %v, and %d large ones finished; want no error and 0", err, len(answered))
		}
		<-c.turns
		if err := <-answered; err != nil {
			t.Errorf("the large request: %v", err)
		}
		equal(t, "cost of the wait", cost, time.Duration(0))
		equal(t, "turns taken afterwards", len(c.turns), 0)
	})
}

func TestExpensiveDaemonsArePolledLessOften(t *testing.T) {
	for _, tt := range []struct {
		cost, total time.Duration
		least, most time.Duration
	}{
		{0, 0, time.Second, time.Second},
		{50 * time.Millisecond, 100 * time.Millisecond, time.Second, time.Second},
		{400 * time.Millisecond, 400 * time.Millisecond, 2 * time.Second, 6 * time.Second},
		{40 * time.Millisecond, 4 * time.Second, 8 * time.Second, 24 * time.Second},
		{time.Hour, 2 * time.Hour, 30 * time.Second, 90 * time.Second},
	} {
		p := NewPoller(newClient(t), PollerOptions{}, hclog.NewNullLogger())
		for range 100 {
			if got := p.pause(tt.cost, tt.total); got < tt.least || got > tt.most {
				t.Errorf("cost %v of %v: pause %v, want %v to %v", tt.cost, tt.total, got, tt.least, tt.most)
			}
		}
	}
}

func TestFailingDaemonDoesNotSlowThePollingOfOthers(t *testing.T) {
	net := newFakeNet()
	c := newClient(t)
	c.http = &http.Client{Transport: net}
	p := NewPoller(c, PollerOptions{NSQDs: []string{"endless:1", "healthy:1"}}, hclog.NewNullLogger())
	endless, healthy := &p.nodes["endless:1"].pollState, &p.nodes["healthy:1"].pollState
	finish := func(s *pollState, cost time.Duration, err error) time.Duration {
		pause, ok := p.finish(t.Context(), s, 0, func() {}, cost, err)
		if !ok {
			t.Fatal("polling has stopped")
		}
		return pause
	}
	for range 2 {
		if got := finish(endless, 2*time.Second, errTooLong); got < 10*time.Second {
			t.Errorf("the failing nsqd is polled again after %v, want at least 10s", got)
		}
		equal(t, "pause of the healthy nsqd", finish(healthy, time.Millisecond, nil), time.Second)
	}
	finish(endless, 2*time.Second, nil)
	if got := finish(healthy, time.Millisecond, nil); got < 4*time.Second {
		t.Errorf("after an expensive response, the other nsqd's pause is %v, want at least 4s", got)
	}
	finish(endless, 0, errTooLong)
	equal(t, "final total cost", p.total, time.Millisecond)
}

func TestOldStatsOfARunningNSQDAreMarkedLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.nsqd("long:1", 5)
		net.nsqd("healthy:1", 5)
		p := poll(t, net, PollerOptions{NSQDs: []string{"long:1", "healthy:1"}})
		if n := after(p, 3*time.Second).Node("long:1"); n.State != Up || n.Late {
			t.Fatalf("at first the nsqd is %s and late is %v, want up and false", n.State, n.Late)
		}
		p.client.turns <- struct{}{} // another large response is being read
		net.set("long:1", "/stats", `{"topics":[]}`+strings.Repeat(" ", 2*largeResponse))
		v := after(p, 10*time.Second)
		if n := v.Node("long:1"); n.State != Up || !n.Late || v.At.Sub(n.StatsAt) < 5*time.Second {
			t.Errorf("while its response waits, the nsqd is %s, late is %v and its stats are %v old; want up, true and at least 5s", n.State, n.Late, v.At.Sub(n.StatsAt))
		}
		if n := v.Node("healthy:1"); n.Late {
			t.Error("the other nsqd is late too")
		}
		<-p.client.turns
		if n := after(p, 3*time.Second).Node("long:1"); n.Late {
			t.Error("the nsqd is late after its response was read")
		}
	})
}

// A member that rejects lookups is still identified by its cluster status.
func TestMemberThatIsNotReadyKeepsItsStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.set("l:4161", "/topics", `503 {"message":"NOT_READY"}`)
		net.set("l:4161", "/cluster", `{"node_id":"n3","voters":3,"members":[],"recovered_by":"n1:4162"}`)
		p := poll(t, net, PollerOptions{Lookupds: []string{"l:4161"}})
		time.Sleep(2 * time.Second)
		l := p.View().Lookupds[0]
		if c := l.Status(); l.State == Up || c == nil || c.NodeID != "n3" || c.RecoveredBy != "n1:4162" {
			t.Errorf("state %s, status %+v, error %v; want the status of n3, which is not up", l.State, c, l.Err)
		}
		net.remove("l:4161")
		time.Sleep(2 * time.Second)
		if c := p.View().Lookupds[0].Status(); c != nil {
			t.Errorf("a stopped member has the status %+v, want none", c)
		}
	})
}
