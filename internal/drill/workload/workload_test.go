package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A memoryRecorder is a recorder that keeps the history in memory.
type memoryRecorder struct {
	begun time.Time

	mu       sync.Mutex
	clients  int
	sessions int64
	ops      []history.Op
	samples  []history.Sample
}

func newMemoryRecorder() *memoryRecorder { return &memoryRecorder{begun: time.Now()} }

func (l *memoryRecorder) Now() time.Duration { return time.Since(l.begun) }

func (l *memoryRecorder) Client() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.clients++
	return l.clients
}

func (l *memoryRecorder) Session() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sessions++
	return l.sessions
}

func (l *memoryRecorder) Op(op history.Op) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ops = append(l.ops, op)
}

func (l *memoryRecorder) Sample(s history.Sample) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.samples = append(l.samples, s)
}

// filter returns the calls that satisfy is, in the order in which they were recorded.
func (l *memoryRecorder) filter(is func(history.Op) bool) (ops []history.Op) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, op := range l.ops {
		if is(op) {
			ops = append(ops, op)
		}
	}
	return ops
}

func ofKind(kinds ...history.Kind) func(history.Op) bool {
	return func(op history.Op) bool { return slices.Contains(kinds, op.Kind) }
}

// await waits until at least n calls satisfy is, and returns them.
func (l *memoryRecorder) await(t *testing.T, n int, is func(history.Op) bool) []history.Op {
	t.Helper()
	return l.awaitNamed(t, "ops", n, is)
}

// awaitNamed is like await, and names the calls in its failure message.
func (l *memoryRecorder) awaitNamed(t *testing.T, what string, n int, is func(history.Op) bool) []history.Op {
	t.Helper()
	var ops []history.Op
	eventually(t, func() error {
		ops = l.filter(is)
		if len(ops) < n {
			return fmt.Errorf("%d %s, want %d", len(ops), what, n)
		}
		return nil
	})
	return ops
}

var eventually = nsqtest.Poll{Timeout: nsqtest.Timeout, Interval: 5 * time.Millisecond}.NoError

// A faultFreeEnv is an environment that injects no faults.
type faultFreeEnv struct {
	env.Env
	nodes, nsqds []env.Node
	realTimeouts bool // by default, the clients' timeouts do not expire on a slow machine
}

func (c *faultFreeEnv) Nodes() []env.Node { return c.withMinTimeout(c.nodes) }
func (c *faultFreeEnv) NSQDs() []env.Node { return c.withMinTimeout(c.nsqds) }

func (c *faultFreeEnv) withMinTimeout(nodes []env.Node) []env.Node {
	if c.realTimeouts {
		return nodes
	}
	nodes = slices.Clone(nodes)
	for i := range nodes {
		nodes[i].MinTimeout = nsqtest.Timeout
	}
	return nodes
}

// clusterOf starts the members n1, n2, ..., and nsqds that register with them.
func clusterOf(t *testing.T, nodes, nsqds int) *faultFreeEnv {
	c := new(faultFreeEnv)
	if nodes == 1 {
		l := lookupdtest.Start(t)
		c.nodes = []env.Node{{Name: "n1", TCP: l.TCP, HTTP: l.HTTP}}
	} else {
		for _, m := range lookupdtest.StartCluster(t, nodes) {
			c.nodes = append(c.nodes, env.Node{Name: m.ID, TCP: m.TCP, HTTP: m.HTTP})
		}
	}
	var addrs []string
	for _, n := range c.nodes {
		addrs = append(addrs, n.TCP)
	}
	for i := range nsqds {
		n := nsqdtest.Start(t, addrs...)
		c.nsqds = append(c.nsqds, env.Node{Name: fmt.Sprintf("nsqd%d", i+1), TCP: n.TCP, HTTP: n.HTTP})
	}
	return c
}

// run runs w until end is called or the test ends.
func run(t *testing.T, w *Workload) (end func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	done := make(chan error, 1)
	go func() { done <- w.Run(ctx) }()
	eventually(t, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.state != running {
			return ErrNotRunning
		}
		return nil
	})
	end = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(end)
	return end
}

// awaitComplete waits until the members list all of w's long-lived nsqds.
func awaitComplete(t *testing.T, w *Workload) {
	t.Helper()
	poll := nsqtest.Poll{Timeout: nsqtest.Timeout, Interval: 50 * time.Millisecond}
	poll.Until(t, "all nsqds are listed", func() bool { return w.Complete(t.Context()) })
}

// firstSample waits for the first sample and returns it.
func (l *memoryRecorder) firstSample(t *testing.T) (first history.Sample) {
	t.Helper()
	eventually(t, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.samples) == 0 {
			return errors.New("no sample was recorded")
		}
		first = l.samples[0]
		return nil
	})
	return first
}

// noClients disables all clients. A test enables the ones that it needs.
var noClients = Options{Sessions: -1, Unique: -1, Readers: -1, Mutators: -1, Messages: -1}

func TestHistoryRecordsEveryKindOfCall(t *testing.T) {
	t.Parallel()
	c := clusterOf(t, 3, 1)
	l := newMemoryRecorder()
	w := newWorkload(c, l, Options{TimeScale: 30, Sessions: 8})
	end := run(t, w)
	for _, kind := range []history.Kind{
		history.Connect, history.Ping, history.Register, history.Unregister, history.Disconnect, history.CreateTopic,
		history.CreateChannel, history.DeleteTopic, history.DeleteChannel, history.Tombstone, history.Lookup,
		history.TimedWrite, history.Publish, history.Receive, history.Finish,
	} {
		l.awaitNamed(t, string(kind), 1, func(op history.Op) bool {
			return op.Kind == kind && (op.Outcome == history.Done || kind == history.Disconnect)
		})
	}
	if s := l.firstSample(t); !s.Answered || s.Role == "" || s.Hash == "" {
		t.Errorf("sample %+v, want a response with a role and a hash", s)
	}
	awaitComplete(t, w)
	if err := w.LastReads(t.Context()); err != nil {
		t.Error(err)
	}
	quiet := l.Now()
	end()
	checkHistory(t, l)
	checkFinalLookups(t, l, w)
	checkMessages(t, l)
	for _, op := range l.filter(ofKind(history.Disconnect)) {
		if op.Call > quiet {
			return
		}
	}
	t.Error("no session lasted until the end of the run")
}

// checkHistory checks that each recorded call is well-formed.
func checkHistory(t *testing.T, l *memoryRecorder) {
	t.Helper()
	busy := make(map[int]history.Op)
	ops := l.filter(func(history.Op) bool { return true })
	slices.SortStableFunc(ops, func(a, b history.Op) int { return int(a.Call - b.Call) })
	for _, op := range ops {
		switch {
		case op.Call > op.Return || op.Return > l.Now():
			t.Errorf("invalid call and return times: %+v", op)
		case op.Outcome == "" || (op.Outcome != history.Done && op.Error == "" && op.Kind != history.Disconnect && op.Kind != history.Vanish):
			t.Errorf("missing outcome or error: %+v", op)
		case (op.Client == 0 && op.Kind != history.Lost && op.Kind != history.Disconnect) || op.Node == "":
			t.Errorf("missing client or node: %+v", op)
		case op.Client > 0 && op.Call < busy[op.Client].Return:
			t.Errorf("concurrent calls of one client: %+v and %+v", busy[op.Client], op)
		case op.Kind == history.Lookup && (op.Answer != nil) != (op.Outcome == history.Done):
			t.Errorf("a lookup must have a response exactly if it succeeded: %+v", op)
		}
		busy[op.Client] = op
	}
}

// checkFinalLookups checks that each topic had a default and a consistent lookup on each member,
// and that the long-lived topics have producers.
func checkFinalLookups(t *testing.T, l *memoryRecorder, w *Workload) {
	t.Helper()
	type asked struct {
		node, topic string
		consistent  bool
	}
	last := make(map[asked]*history.Answer)
	for _, op := range l.filter(ofKind(history.Lookup)) {
		if op.Outcome == history.Done {
			last[asked{op.Node, op.Topic, op.Consistent}] = op.Answer
		}
	}
	topics := w.names.all()
	for _, n := range w.nodes {
		for _, topic := range topics {
			for _, consistent := range []bool{false, true} {
				if last[asked{n.Name, topic, consistent}] == nil {
					t.Errorf("no lookup on %s for %s (consistent: %v)", n.Name, topic, consistent)
				}
			}
		}
		for _, topic := range w.names.stable {
			a := last[asked{n.Name, topic, true}]
			if a == nil || len(a.Producers) == 0 || a.Index == 0 || a.StaleMS < 0 || !a.KnownLeader {
				t.Errorf("%s responded for %s with %+v, want producers, an index, an age and a leader", n.Name, topic, a)
			}
		}
	}
}

// checkMessages checks that every acknowledged message reached both channels intact.
func checkMessages(t *testing.T, l *memoryRecorder) {
	t.Helper()
	type at struct{ message, channel string }
	received, finished := make(map[at]bool), make(map[string]bool)
	for _, op := range l.filter(ofKind(history.Receive, history.Finish)) {
		switch {
		case op.Kind == history.Finish:
			finished[op.Message] = finished[op.Message] || op.Outcome == history.Done
		case op.Error != "":
			t.Errorf("corrupt message: %+v", op)
		default:
			received[at{op.Message, op.Channel}] = true
		}
	}
	published := l.filter(func(op history.Op) bool { return op.Kind == history.Publish && op.Outcome == history.Done })
	if len(published) == 0 {
		t.Error("nothing was published")
	}
	for _, op := range published {
		if !received[at{op.Message, ownChannel}] || !received[at{op.Message, gonsqChannel}] || !finished[op.Message] {
			t.Errorf("%s was not received in both channels, or not finished", op.Message)
		}
	}
}
