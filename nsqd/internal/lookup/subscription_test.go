package lookup

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/testing/nsqtest"
)

// A fakeTopic records the channels that its Subscription creates.
type fakeTopic struct {
	released chan string // the channels at the end of the hold
	failures atomic.Int32

	mu       sync.Mutex
	sub      *Subscription
	channels []string
}

func subscribe(client *Client, name string) *fakeTopic {
	f := &fakeTopic{released: make(chan string, 1)}
	f.mu.Lock()
	defer f.mu.Unlock()
	var held bool
	f.sub, held = client.Subscribe(name, f)
	if !held {
		f.released <- ""
	}
	return f
}

func (f *fakeTopic) Apply(next func() Update) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	u := next()
	f.channels = slices.DeleteFunc(f.channels, func(name string) bool { return slices.Contains(u.Remove, name) })
	for _, name := range u.Create {
		if f.failures.Add(-1) >= 0 {
			return errors.New("too many open files")
		}
		_, copied := f.sub.Wants(name)
		f.sub.ChannelCreated(name, copied)
		f.channels = append(f.channels, name)
	}
	return nil
}

func (f *fakeTopic) Release() { f.released <- f.String() }

func (f *fakeTopic) StateChanged() {}

func (f *fakeTopic) String() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.Join(slices.Sorted(slices.Values(f.channels)), " ")
}

// wantRelease checks the channels with which the topic starts, and the length of its hold.
func (f *fakeTopic) wantRelease(t *testing.T, channels string, least, most time.Duration) {
	t.Helper()
	begun := time.Now()
	if got, took := <-f.released, time.Since(begun); got != channels || took < least || took > most {
		t.Errorf("released with %q after %v, want %q after %v to %v", got, took, channels, least, most)
	}
}

// A registry describes a fake nsqlookupd. Its times count from the start of the test.
type registry struct {
	channels  string // of every topic
	cluster   string // "": no subscriptions
	released  bool   // an older version of this project
	stale     bool   // has no quorum
	starting  bool   // answers from its stored state
	closing   bool   // cannot commit, and has no overlay
	index     uint64
	announces string        // instead of its host
	body      string        // instead of a valid response
	silent    time.Duration // until IDENTIFY is answered
	stalled   time.Duration // until questions are answered
	refusing  time.Duration // until 503 ends
	latency   time.Duration
	down      bool
}

// A fakeRegistry serves a registry.
type fakeRegistry struct {
	registry
	ctx            context.Context
	begun          time.Time
	asked, removed atomic.Int32
	added          atomic.Pointer[string] // a channel besides the initial ones
}

func (f *fakeRegistry) await(d time.Duration) {
	select {
	case <-time.After(d - time.Since(f.begun)):
	case <-f.ctx.Done():
	}
}

func (f *fakeRegistry) names() []string {
	f.asked.Add(1)
	names := strings.Fields(f.channels)
	if added := f.added.Load(); added != nil {
		names = append(names, *added)
	}
	f.await(max(f.stalled, time.Since(f.begun)+f.latency))
	return names
}

func (f *fakeRegistry) serveLink(conn net.Conn) {
	defer conn.Close()
	for r := bufio.NewReader(conn); ; {
		line, err := r.ReadString('\n')
		if err != nil {
			return
		}
		answer := []byte("OK")
		if line == magicV1+"IDENTIFY\n" {
			wire.ReadBody(r, maxAnswer)
			f.await(f.silent)
			peer := peerInfo{4160, 4161, "1.3.0", f.announces}
			if f.cluster != "" || f.released {
				peer.Version += "+raft"
			}
			answer, _ = json.Marshal(peer)
			if f.closing {
				answer = append(answer[:len(answer)-1], `,"pending":true,"closing":true}`...)
			}
		}
		conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), answer...))
	}
}

func (f *fakeRegistry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case time.Since(f.begun) < f.refusing:
		w.WriteHeader(http.StatusServiceUnavailable)
	case f.body != "":
		io.WriteString(w, f.body)
	case r.URL.Path == "/channels":
		json.NewEncoder(w).Encode(cluster.Channels{Channels: f.names()})
	case f.cluster == "":
		w.WriteHeader(http.StatusNotFound)
	default:
		conn, in, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\nX-Nsq-Starting: %t\r\n\r\n", wire.SubscriptionProtocol, f.starting)
		out := json.NewEncoder(conn)
		wire.ReadJSONLines(in, wire.MaxSubscriptionRequest, func(r wire.SubscriptionRequest) error {
			f.removed.Add(int32(len(r.Remove)))
			for _, name := range r.Add {
				e := event(f.cluster, f.index, f.names()...)
				e.Topic.Name, e.Requested, e.Consistent = name, true, !f.stale && !f.starting
				out.Encode(e)
			}
			return out.Encode(wire.SubscriptionEvent{Cluster: f.cluster, Ack: true})
		})
	}
}

// openWith returns an open Client that has connected to the registries.
func openWith(t *testing.T, registries ...registry) (client *Client, fakes []*fakeRegistry) {
	network := nsqtest.NewNetwork()
	var addrs []string
	for i, r := range registries {
		host := fmt.Sprint("lookupd", i)
		addrs = append(addrs, host+":4160")
		if r.down {
			continue
		}
		if r.announces == "" {
			r.announces = host
		}
		f := &fakeRegistry{registry: r, ctx: t.Context(), begun: time.Now()}
		fakes = append(fakes, f)
		links, server := listenAs(t, network, host+":4160").ln, &http.Server{Handler: f}
		go server.Serve(listenAs(t, network, host+":4161").ln)
		go func() {
			for conn, err := links.Accept(); err == nil; conn, err = links.Accept() {
				go f.serveLink(conn)
			}
		}()
		t.Cleanup(func() { links.Close(); server.Close() })
	}
	client, _ = newTestLinks(t, network, new(fakeNSQD), addrs...)
	client.Open()
	synctest.Wait()
	return client, fakes
}

func TestNewTopicIsHeldUntilTheLookupdsAnswer(t *testing.T) {
	const s, never = time.Second, time.Hour
	for _, tt := range []struct {
		name        string
		registries  []registry
		want        string
		least, most time.Duration
	}{
		{"no nsqlookupd", nil, "", 0, 0},
		{"union of valid durable names", []registry{{channels: "z x e#ephemeral"}, {channels: "y x not/valid"}}, "x y z", 0, 0},
		{"others fail", []registry{{body: `{"channels":[1]}`}, {channels: "a"}, {refusing: never}, {down: true}}, "a", 0, 0},
		{"older version", []registry{{channels: "a", released: true}}, "a", 0, 0},
		{"stall", []registry{{channels: "a b", stalled: 2 * s}}, "a b", 2 * s, 2 * s},
		{"stall beyond the request timeout", []registry{{channels: "a b", stalled: 6 * s}}, "a b", 6 * s, 6 * s},
		{"stalled stream", []registry{{channels: "a b", cluster: "x", stalled: 6 * s}}, "a b", 6 * s, 6 * s},
		{"late IDENTIFY", []registry{{channels: "a b", silent: 3 * s}}, "a b", 3 * s, 3 * s},
		{"503", []registry{{channels: "a b", refusing: 3 * s}}, "a b", 3 * s, 4 * s},
		{"503 to the upgrade", []registry{{channels: "a b", cluster: "x", refusing: 3 * s}}, "a b", 3 * s, 4 * s},
		{"announced name is unreachable", []registry{{channels: "a b", announces: "elsewhere"}}, "a b", 0, 3 * s},
		{"announced name has a port", []registry{{channels: "a", announces: "localhost:4160"}}, "a", 0, 3 * s},
		{"announced 0.0.0.0", []registry{{channels: "a", announces: "0.0.0.0"}}, "a", 0, 0},
		{"only the slow one knows", []registry{{channels: "a"}, {channels: "b", stalled: 4 * s}}, "a b", 4 * s, 4 * s},
		{"one never identifies", []registry{{channels: "a"}, {silent: never}}, "a", shortHold, shortHold},
		{"frozen member", []registry{{channels: "a", cluster: "x"}, {cluster: "x", stalled: never}}, "a", 0, 0},
		{"frozen member, no quorum", []registry{{channels: "a", cluster: "x", stale: true}, {cluster: "x", stalled: never}}, "a", shortHold, shortHold},
		{"lagging member answers first", []registry{{channels: "old", cluster: "x", stale: true, index: 1}, {channels: "a", cluster: "x", index: 2, stalled: s / 2}}, "a", s / 2, s / 2},
		{"only a starting member", []registry{{channels: "a b", cluster: "x", starting: true}, {down: true}}, "a b", minHold, minHold},
		{"starting and ready members", []registry{{channels: "old", cluster: "y", starting: true}, {channels: "a", cluster: "x", stalled: s / 2}}, "a", s / 2, s / 2},
		{"starting member and upstream", []registry{{channels: "b", cluster: "x", starting: true}, {channels: "a"}}, "a b", 0, 0},
		{"committed reads only", []registry{{channels: "a b", cluster: "x", stale: true, closing: true}}, "a b", 0, 0},
		{"all down", []registry{{down: true}}, "", minHold, minHold},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, _ := openWith(t, tt.registries...)
				subscribe(client, "t").wantRelease(t, tt.want, tt.least, tt.most)
			})
		})
	}
}

func TestRejectedIdentifyDoesNotCountAsListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if client, _ := openWith(t, registry{cluster: "x", closing: true}); client.Listed() || client.Committed() {
			t.Errorf("listed: %t, committed: %t; want neither", client.Listed(), client.Committed())
		}
	})
}

func TestEphemeralTopicDoesNotWaitForRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := openWith(t, registry{down: true})
		subscribe(client, "t#ephemeral").wantRelease(t, "", 0, 0)
	})
}

func TestHungLookupdDelaysOnceAndItsLateAnswerCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := openWith(t, registry{channels: "a"}, registry{channels: "h", stalled: 12 * time.Second, latency: time.Millisecond})
		first := subscribe(client, "first")
		first.wantRelease(t, "a", 5*time.Second, 5*time.Second)
		subscribe(client, "second").wantRelease(t, "a", 0, 0)
		time.Sleep(8 * time.Second)
		if got := first.String(); got != "a h" {
			t.Errorf("after the late answer, the channels are %q, want a and h", got)
		}
		subscribe(client, "third").wantRelease(t, "a h", time.Millisecond, time.Millisecond)
	})
}

func TestFailedCreationIsRetriedWithinTheHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := openWith(t, registry{channels: "a b", latency: time.Millisecond})
		topic := subscribe(client, "t")
		topic.failures.Store(2)
		topic.wantRelease(t, "a b", 2*applyRetry, 3*applyRetry)
	})
}

func TestAnswerForADeletedTopicIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, fakes := openWith(t, registry{channels: "a", cluster: "x", latency: time.Second})
		fakes[0].added.Store(new("deleted"))
		old := subscribe(client, "t")
		synctest.Wait()
		fakes[0].added.Store(nil)
		old.sub.Close()
		subscribe(client, "t").wantRelease(t, "a", 2*time.Second, 2*time.Second)
	})
}

func TestIdleStreamSendsNoQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, fakes := openWith(t, registry{channels: "a", cluster: "x"})
		const n = 3 * maxBatch
		var last *fakeTopic
		for i := range n {
			last = subscribe(client, fmt.Sprintf("%064d", i))
		}
		time.Sleep(10 * time.Minute)
		last.sub.Close()
		synctest.Wait()
		if asked, removed := fakes[0].asked.Load(), fakes[0].removed.Load(); asked != n || removed != 1 {
			t.Errorf("%d questions and %d removals, want %d and 1", asked, removed, n)
		}
	})
}

func TestPollingReachesAllTopicsAtABoundedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, fakes := openWith(t, registry{})
		var topics []*fakeTopic
		for i := range 2 * sweepSize {
			topics = append(topics, subscribe(client, fmt.Sprint("t", i)))
		}
		synctest.Wait()
		fakes[0].added.Store(new("later"))
		fakes[0].asked.Store(0)
		time.Sleep(2*sweepInterval + time.Second)
		for _, topic := range topics {
			if topic.String() != "later" {
				t.Fatalf("%s has %q, want the new channel", topic.sub.name, topic)
			}
		}
		if asked := fakes[0].asked.Load(); asked != 2*sweepSize {
			t.Errorf("%d queries in two sweeps, want %d", asked, 2*sweepSize)
		}
	})
}
