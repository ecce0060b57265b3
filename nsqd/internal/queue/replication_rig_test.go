package queue

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/replication"
	"nsqraft/nsqd/internal/testkit"
)

// A replicationRig runs nsqds and an nsqlookupd on one machine. Its tests run in simulate.
type replicationRig struct {
	t                *testing.T
	machine          *machine
	lookupd          *testLookupd
	log              nsqtest.Output // of all nsqds
	primary, replica *testServer
	restored         atomic.Int64 // the messages that all nsqds have restored from their replicas
}

func newReplicationRig(t *testing.T) *replicationRig {
	m := newMachine(t)
	r := &replicationRig{t: t, machine: m, lookupd: m.startLookupd()}
	r.log.ShowIfFailed(t)
	return r
}

// newReplicatedPair returns a rig whose primary is in sync. changes apply to the primary.
func newReplicatedPair(t *testing.T, changes ...func(*options.Options)) *replicationRig {
	t.Helper()
	r := newReplicationRig(t)
	r.replica = r.start()
	r.primary = r.start(append([]func(*options.Options){withReplica}, changes...)...)
	r.awaitSync()
	return r
}

// withReplica enables replication without automatic failover.
func withReplica(o *options.Options) { o.Copies, o.CopiesRequired, o.TakeoverAfter = 2, 1, time.Hour }

func inDir(dir string) func(*options.Options) { return func(o *options.Options) { o.DataPath = dir } }

// start starts an nsqd and waits until it is registered. A nil change is ignored.
func (r *replicationRig) start(changes ...func(*options.Options)) *testServer {
	r.t.Helper()
	o := testkit.Options(r.t)
	o.BroadcastAddress, o.LookupdTCPAddresses = loopback, []string{r.lookupd.TCP}
	for _, change := range changes {
		if change != nil {
			change(o)
		}
	}
	s := r.machine.newNSQD(o, hclog.New(&hclog.LoggerOptions{Output: &r.log, Name: o.DataPath[len(o.DataPath)-3:]}))
	s.SetProbe(Probe{Restored: r.countRestored})
	r.must(s.Open())
	r.t.Cleanup(func() { s.Close() }) // some scenarios make it fail
	if len(o.AuthHTTPAddresses) > 0 {
		s.Auth().HTTP.Transport = testkit.RoundTrip(answerAsAuthServer)
	}
	r.await("the nsqd is registered", func() bool {
		nodes, _ := s.Registry.Nodes(r.t.Context())
		return slices.Contains(nodes, s.Self())
	})
	return s
}

func (r *replicationRig) countRestored(batches []replication.Batch) {
	for _, b := range batches {
		for rest := b.Frames; len(rest) > 0; rest = rest[frameSize(rest):] {
			r.restored.Add(int64(len(b.Queues)))
		}
	}
}

func (r *replicationRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *replicationRig) await(what string, ok func() bool) {
	r.t.Helper()
	nsqtest.Poll{Timeout: 30 * time.Second, Interval: 5 * time.Millisecond}.Until(r.t, what, ok)
}

// awaitSync waits until r.replica is the in-sync replica of r.primary.
func (r *replicationRig) awaitSync() {
	r.t.Helper()
	r.await("the replica is in sync", func() bool {
		own := r.primary.Replication.Status()
		return own.Complete && own.KeeperID == r.replica.Replication.ID()
	})
}

// awaitProblem waits until /readyz explains why the primary has no replica. The primary must be
// ready unless it refuses publishes.
func (r *replicationRig) awaitProblem(want string) {
	r.t.Helper()
	routes := r.primary.Server.Routes()
	r.await("the primary reports "+want, func() bool {
		answer := httptest.NewRecorder()
		routes.ServeHTTP(answer, httptest.NewRequest("GET", "/readyz", nil))
		return (answer.Code == http.StatusOK) == (r.primary.opts.CopiesRequired == 1) && strings.Contains(answer.Body.String(), want)
	})
}

// held returns the status of the primary's copy on r.replica, or the zero value.
func (r *replicationRig) held() cluster.Kept {
	for _, k := range r.replica.Replication.Stored() {
		if k.ID == r.primary.Replication.ID() {
			return k
		}
	}
	return cluster.Kept{}
}

func (r *replicationRig) awaitHeld(messages int) {
	r.t.Helper()
	r.await(fmt.Sprintf("the copy has %d messages", messages), func() bool { return r.held().Messages == messages })
}

// record returns the registry's record of the primary.
func (r *replicationRig) record() replicaset.Status {
	r.t.Helper()
	status, err := r.replica.Registry.Get(r.t.Context(), r.primary.Replication.ID())
	r.must(err)
	return status
}

// queue returns a topic and a channel, and creates them if necessary.
func (r *replicationRig) queue(s *testServer, topic, channel string) (*Topic, *Channel) {
	r.t.Helper()
	t, err := s.Topic(topic)
	r.must(err)
	c, err := t.Channel(channel)
	r.must(err)
	r.await("the topic passes messages straight to its channels", func() bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.starting == 0
	})
	return t, c
}

// publish publishes the bodies of sortedNumbers(from, to).
func (r *replicationRig) publish(t *Topic, from, to int, delay time.Duration) {
	r.t.Helper()
	for first := from; first < to; first += 50 {
		var bodies [][]byte
		for i := first; i < min(to, first+50); i++ {
			bodies = append(bodies, fmt.Append(nil, i))
		}
		r.must(t.Publish(bodies, delay))
	}
}

func sortedNumbers(from, to int) (all []string) {
	for i := from; i < to; i++ {
		all = append(all, fmt.Sprint(i))
	}
	slices.Sort(all)
	return all
}

func (r *replicationRig) subscribe(c *Channel) *Consumer {
	r.t.Helper()
	co := &Consumer{timeout: int64(time.Hour), wake: make(chan struct{}, 1), evict: func() {}}
	r.must(c.subscribe(co, 0))
	c.setReady(co, 1<<30)
	return co
}

// consume receives at least n messages, and finishes those that finish selects. It returns the
// sorted bodies and the highest attempts.
func (r *replicationRig) consume(c *Channel, n int, finish func(body string) bool) (bodies []string, attempts uint16) {
	r.t.Helper()
	co := r.subscribe(c)
	r.await(fmt.Sprintf("channel %s delivers %d messages", c.name, n), func() bool {
		for batch := c.take(co, nil); len(batch) > 0; batch = c.take(co, nil) {
			for _, d := range batch {
				bodies, attempts = append(bodies, string(d.Body)), max(attempts, d.Attempts)
				if finish(string(d.Body)) {
					c.finish(co, []MessageID{d.ID}, func(_ MessageID, err error) { r.t.Error(err) })
				}
			}
		}
		return len(bodies) >= n
	})
	stopTaking(co)
	slices.Sort(bodies)
	return bodies, attempts
}

// stopTaking makes a consumer behave as if its write were blocked, so that no message is left to it.
func stopTaking(co *Consumer) {
	co.channel.mu.Lock()
	defer co.channel.mu.Unlock()
	co.channel.endWaitLocked(co)
}

func everyBody(string) bool { return true }

// shorterThan selects the numbers with fewer digits.
func shorterThan(digits int) func(string) bool {
	return func(body string) bool { return len(body) < digits }
}

// wantDelivered consumes a channel, which must deliver exactly the given sorted bodies.
func (r *replicationRig) wantDelivered(s *testServer, topic, channel string, want []string) (attempts uint16) {
	r.t.Helper()
	_, c := r.queue(s, topic, channel)
	got, attempts := r.consume(c, len(want), everyBody)
	if !slices.Equal(got, want) {
		r.t.Errorf("%s:%s delivers %d messages, want %d: %.20q", topic, channel, len(got), len(want), got[:min(len(got), 20)])
	}
	return attempts
}

func (r *replicationRig) wantUnfinished(s *testServer, want int) {
	r.t.Helper()
	if got := s.topics.unfinishedCount(); got != want {
		r.t.Errorf("%d messages are unfinished, want %d", got, want)
	}
}

// crash stops the primary without notifying its replica or the registry. It returns a directory with the files
// that kill -9 would leave.
func (r *replicationRig) crash() (dir string) {
	r.t.Helper()
	r.primary.Node().Stop()
	r.await("no file is removed during the copy", func() bool {
		dir = r.t.TempDir()
		return os.CopyFS(dir, os.DirFS(r.primary.opts.DataPath)) == nil
	})
	r.must(r.primary.Close())
	r.await("the primary is disconnected", func() bool { return !r.held().Connected })
	return dir
}

// takeOver starts a failover on the replica, whose copy must have the wanted number of messages.
func (r *replicationRig) takeOver(want int) {
	r.t.Helper()
	got, err := r.replica.Node().Replica.Takeover(r.t.Context(), r.primary.Replication.ID())
	if err != nil || got != int64(want) {
		r.t.Fatalf("%d messages were taken over, want %d; error %v", got, want, err)
	}
}

// failOver is crash and takeOver.
func (r *replicationRig) failOver(want int) (dir string) {
	r.t.Helper()
	dir = r.crash()
	r.takeOver(want)
	return dir
}
