package workload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

// A fakeLookupd responds to each command of an nsqd with the result of answer. It sends no response
// if that is empty.
type fakeLookupd struct {
	ln     net.Listener
	answer func(line string) string
	wg     sync.WaitGroup

	mu    sync.Mutex
	conns []net.Conn
	ended int // connections that the client has closed
}

func newFakeLookupd(t *testing.T, answer func(line string) string) *fakeLookupd {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	o := &fakeLookupd{ln: ln, answer: answer}
	o.wg.Go(o.accept)
	t.Cleanup(func() {
		ln.Close()
		o.hangUp()
		o.wg.Wait()
	})
	return o
}

// env returns an environment with o as its only member. Its HTTP port refuses connections.
func (o *fakeLookupd) env(t *testing.T) *faultFreeEnv {
	return &faultFreeEnv{nodes: []env.Node{{Name: "n1", TCP: o.ln.Addr().String(), HTTP: nsqtest.FreeAddress(t)}}}
}

func (o *fakeLookupd) accept() {
	for {
		conn, err := o.ln.Accept()
		if err != nil {
			return
		}
		o.mu.Lock()
		o.conns = append(o.conns, conn)
		o.mu.Unlock()
		o.wg.Go(func() {
			o.serve(conn)
			o.mu.Lock()
			defer o.mu.Unlock()
			o.ended++
		})
	}
}

func (o *fakeLookupd) serve(conn net.Conn) {
	io.ReadFull(conn, make([]byte, 4))
	for {
		var line []byte // read byte by byte, because a body may follow
		for b := make([]byte, 1); !strings.HasSuffix(string(line), "\n"); line = append(line, b...) {
			if _, err := conn.Read(b); err != nil {
				return
			}
		}
		command := strings.TrimSpace(string(line))
		if command == "IDENTIFY" {
			if _, err := wire.ReadBody(conn, 1<<10); err != nil {
				return
			}
		}
		if a := o.answer(command); a != "" {
			wire.WriteFrame(conn, []byte(a))
		}
	}
}

// hangUp closes all open connections.
func (o *fakeLookupd) hangUp() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, conn := range o.conns {
		conn.Close()
	}
	o.conns = nil
}

func (o *fakeLookupd) closed() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.ended
}

// acceptAll responds like an nsqlookupd that accepts every command.
func acceptAll(line string) string {
	if line == "IDENTIFY" {
		return "{}"
	}
	return "OK"
}

// An upstream nsqd waits one second, closes the connection and reconnects at its next tick. The
// outcome of the registration is unknown.
func TestUnansweredRegisterLosesTheSession(t *testing.T) {
	t.Parallel()
	o := newFakeLookupd(t, func(line string) string {
		if strings.HasPrefix(line, "REGISTER") {
			return ""
		}
		return acceptAll(line)
	})
	l := newMemoryRecorder()
	c := o.env(t)
	c.realTimeouts = true
	w := newWorkload(c, l, Options{Sessions: 1, Unique: -1, Readers: -1, Mutators: -1, TimeScale: 100})
	run(t, w)
	// On a slow machine, an IDENTIFY can also time out. It opens no session.
	connects := l.await(t, 2, func(op history.Op) bool { return op.Kind == history.Connect && op.Outcome == history.Done })
	register := l.filter(ofKind(history.Register))[0]
	if register.Outcome != history.Unknown || register.Return-register.Call < stockTimeout || register.Session != connects[0].Session {
		t.Errorf("REGISTER %+v, want an unknown outcome in the first session after the timeout", register)
	}
	lost := l.filter(ofKind(history.Lost))[0]
	if lost.Session != register.Session || lost.Error == "" || lost.Call != connects[0].Return || lost.Return < register.Return {
		t.Errorf("lost session %+v, want the session of the REGISTER, with an error", lost)
	}
	if connects[1].Session == connects[0].Session || connects[1].Producer != connects[0].Producer || connects[1].Call < lost.Return {
		t.Errorf("second connection %+v, want a new session of the same producer after the loss", connects[1])
	}
	eventually(t, func() error {
		if o.closed() == 0 {
			return errors.New("the connection is still open")
		}
		return nil
	})
}

// An error response counts as a refusal and ends the session.
func TestRefusedRegisterLosesTheSession(t *testing.T) {
	o := newFakeLookupd(t, func(line string) string {
		if strings.HasPrefix(line, "REGISTER") {
			return "E_BAD_TOPIC"
		}
		return acceptAll(line)
	})
	l := newMemoryRecorder()
	w := newWorkload(o.env(t), l, Options{Sessions: -1, Unique: 10, Readers: -1, Mutators: -1})
	run(t, w)
	for _, op := range l.await(t, 1, ofKind(history.Register)) {
		if op.Outcome != history.Refused || op.Error != "E_BAD_TOPIC" {
			t.Errorf("REGISTER %+v, want it refused with E_BAD_TOPIC", op)
		}
	}
	l.await(t, 1, ofKind(history.Lost))
}

// After all connections are closed, a unique producer does not reconnect. Long-lived nsqds register
// all their topics again: nsqraft's immediately, and upstream's at the second tick.
func TestOnlyLongLivedNSQDsReconnect(t *testing.T) {
	t.Parallel()
	o := newFakeLookupd(t, acceptAll)
	l := newMemoryRecorder()
	opts := noClients
	opts.Sessions, opts.TimeScale = 2, 100 // one simulates upstream NSQ, the other nsqraft
	w := newWorkload(o.env(t), l, opts)
	run(t, w)
	l.await(t, 2*topicsPerNSQD, ofKind(history.Register))
	s := w.connect(w.run, l.Client(), w.nodes[0], "once", stockTimeout)
	stayed := make(chan bool)
	go func() { stayed <- s.keepAlive(w.run, time.Time{}) }()
	l.await(t, 1, ofKind(history.Ping)) // sent by either nsqd
	cut := l.Now()
	o.hangUp()
	if <-stayed {
		t.Error("a session has outlived its connection")
	}
	l.await(t, 4*topicsPerNSQD, ofKind(history.Register))
	connects := make(map[string]int)
	for _, op := range l.filter(ofKind(history.Connect)) {
		connects[op.Producer]++
	}
	if connects["once:4150"] != 1 {
		t.Errorf("connections by producer %v, want 1 for once:4150", connects)
	}
	for _, op := range l.filter(ofKind(history.Lost)) {
		if op.Return < cut || op.Call > op.Return {
			t.Errorf("session lost before the connections were closed: %+v", op)
		}
	}
	if n := len(l.filter(ofKind(history.Lost))); n != 3 {
		t.Errorf("%d sessions were lost, want 3", n)
	}
}

// An nsqd that vanishes leaves its connection open until Run returns.
func TestVanishedNSQDKeepsItsConnectionOpen(t *testing.T) {
	o := newFakeLookupd(t, acceptAll)
	l := newMemoryRecorder()
	w := newWorkload(o.env(t), l, noClients)
	end := run(t, w)
	s := w.connect(w.run, l.Client(), w.nodes[0], "a", stockTimeout)
	s.vanish()
	if s.register("t", "") || s.keepAlive(w.run, time.Time{}) || o.closed() != 0 {
		t.Error("the vanished session is still usable, or its connection was closed")
	}
	end()
	eventually(t, func() error {
		if o.closed() != 1 {
			return errors.New("the connection is still open")
		}
		return nil
	})
	if ops := l.filter(ofKind(history.Vanish)); len(ops) != 1 || len(l.filter(ofKind(history.Disconnect, history.Lost))) != 0 {
		t.Errorf("calls %+v, want one Vanish and no Disconnect or Lost", l.ops)
	}
}

// After cancellation, Run does not wait for a timeout, even if daemons hang or are unreachable.
func TestRunStopsPromptly(t *testing.T) {
	t.Parallel()
	checkRunStops(t, false, nsqtest.Timeout/2)
}

// checkRunStops checks that Run returns within limit of its cancellation. See faultFreeEnv for realTimeouts.
func checkRunStops(t *testing.T, realTimeouts bool, limit time.Duration) {
	silent := func(t *testing.T) string { // accepts connections and never responds
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { ln.Close() })
		return ln.Addr().String()
	}
	tests := []struct {
		name string
		c    func(t *testing.T) *faultFreeEnv
	}{
		{"healthy daemons", func(t *testing.T) *faultFreeEnv { return clusterOf(t, 1, 1) }},
		{"unreachable daemons", func(t *testing.T) *faultFreeEnv {
			gone := env.Node{Name: "x", TCP: nsqtest.FreeAddress(t), HTTP: nsqtest.FreeAddress(t)}
			return &faultFreeEnv{nodes: []env.Node{gone}, nsqds: []env.Node{gone}}
		}},
		{"hung daemons", func(t *testing.T) *faultFreeEnv {
			hung := env.Node{Name: "x", TCP: silent(t), HTTP: silent(t)}
			return &faultFreeEnv{nodes: []env.Node{hung}, nsqds: []env.Node{hung}}
		}},
		{"REGISTER hangs", func(t *testing.T) *faultFreeEnv {
			return newFakeLookupd(t, func(line string) string {
				if line == "IDENTIFY" {
					return "{}"
				}
				return ""
			}).env(t)
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			c := tt.c(t)
			c.realTimeouts = realTimeouts
			l := newMemoryRecorder()
			end := run(t, newWorkload(c, l, Options{}))
			time.Sleep(1500 * time.Millisecond) // the clients start within a second
			begun := time.Now()
			end()
			if took := time.Since(begun); took >= limit {
				t.Errorf("Run returned %v after cancellation, want less than %v", took, limit)
			}
			checkHistory(t, l)
		})
	}
}

func TestMessagesAreDeliveredAfterAnNSQDRestart(t *testing.T) {
	t.Parallel()
	lookup := lookupdtest.Start(t)
	n := nsqdtest.Start(t, lookup.TCP)
	c := &faultFreeEnv{
		nodes: []env.Node{{Name: "n1", TCP: lookup.TCP, HTTP: lookup.HTTP}},
		nsqds: []env.Node{{Name: "nsqd1", TCP: n.TCP, HTTP: n.HTTP}},
	}
	l := newMemoryRecorder()
	opts := noClients
	opts.Messages = 200
	w := newWorkload(c, l, opts)
	end := run(t, w)
	published := func(op history.Op) bool { return op.Kind == history.Publish && op.Outcome == history.Done }
	before := len(l.await(t, 50, published))
	l.await(t, 20, ofKind(history.Finish))
	data := n.Data
	n.Close()
	l.await(t, 1, func(op history.Op) bool { return op.Kind == history.Publish && op.Outcome == history.Refused })
	nsqdtest.StartIn(t, data, n.TCP, n.HTTP, lookup.TCP)
	l.await(t, before+50, published)
	if err := w.LastReads(t.Context()); err != nil {
		t.Error(err)
	}
	end()
	checkMessages(t, l)
}

func TestStormBypassesTheClientProxies(t *testing.T) {
	c := &faultFreeEnv{nodes: []env.Node{{Name: "n1", TCP: "proxy:1", DirectTCP: "member:1"}}}
	w := newWorkload(c, newMemoryRecorder(), noClients)
	if storm, others := w.stormNSQD(t.Context(), 1, 0, 1).nodes[0].TCP, w.nodes[0].TCP; storm != "member:1" || others != "proxy:1" {
		t.Errorf("the storm connects to %s and other clients to %s, want the member and its proxy", storm, others)
	}
}

func TestStormRegistersAllNSQDs(t *testing.T) {
	c := clusterOf(t, 1, 0)
	l := newMemoryRecorder()
	w := newWorkload(c, l, noClients)
	if _, err := w.Storm(t.Context(), 1, 1); !errors.Is(err, ErrNotRunning) {
		t.Errorf("Storm before Run = %v, want ErrNotRunning", err)
	}
	end := run(t, w)
	const n, topics = 200, 3
	leave, err := w.Storm(t.Context(), n, topics)
	if err != nil {
		t.Fatal(err)
	}
	registered := make(map[string][]string) // topics by producer
	for _, op := range l.filter(ofKind(history.Register)) {
		if op.Outcome == history.Done || op.Pending {
			registered[op.Producer] = append(registered[op.Producer], op.Topic)
		}
	}
	// An nsqd repeats a registration only if the member missed its own deadline of 800 ms.
	for _, op := range l.filter(ofKind(history.Connect, history.Register, history.Ping)) {
		if op.Outcome == history.Unknown {
			registered[op.Producer] = slices.Compact(slices.Sorted(slices.Values(registered[op.Producer])))
		}
	}
	if len(registered) != n || w.Progress().Sessions != n {
		t.Errorf("%d nsqds are registered, %d sessions, want %d", len(registered), w.Progress().Sessions, n)
	}
	for producer, topicsOf := range registered {
		if len(topicsOf) != topics {
			t.Errorf("%s has the topics %q, want %d", producer, topicsOf, topics)
		}
	}
	if err := w.LastReads(t.Context()); err != nil {
		t.Error(err)
	}
	seen := 0
	for _, op := range l.filter(func(op history.Op) bool {
		return op.Kind == history.Lookup && op.Consistent && op.Outcome == history.Done
	}) {
		seen += len(op.Answer.Producers)
	}
	if seen != n*topics {
		t.Errorf("the final lookups list %d producers, want %d", seen, n*topics)
	}
	leave()
	if left, closed := w.Progress().Sessions, len(l.filter(ofKind(history.Disconnect))); left != 0 || closed != n {
		t.Errorf("%d sessions are left, %d were closed, want none and %d", left, closed, n)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := w.Storm(ctx, 1000, 1); err == nil {
		t.Log("the storm completed before it noticed the cancellation")
	} else if !errors.Is(err, context.Canceled) {
		t.Errorf("canceled Storm = %v, want context.Canceled", err)
	}
	end()
	if _, err := w.Storm(t.Context(), 1, 1); !errors.Is(err, ErrNotRunning) {
		t.Errorf("Storm after Run = %v, want ErrNotRunning", err)
	}
	if err := w.LastReads(t.Context()); !errors.Is(err, ErrNotRunning) {
		t.Errorf("LastReads after Run = %v, want ErrNotRunning", err)
	}
	if left := w.Progress().Sessions; left != 0 {
		t.Errorf("%d sessions remain, want 0", left)
	}
}

func TestUpstreamWorkloadUsesOnlyUpstreamFeatures(t *testing.T) {
	t.Parallel()
	c := clusterOf(t, 1, 0)
	l := newMemoryRecorder()
	w := newWorkload(c, l, Options{Stock: true, Messages: -1})
	run(t, w)
	l.await(t, 50, ofKind(history.Lookup))
	if err := w.LastReads(t.Context()); err != nil {
		t.Error(err)
	}
	if ops := l.filter(func(op history.Op) bool { return op.Consistent }); len(ops) > 0 {
		t.Errorf("consistent lookup %+v, want none", ops[0])
	}
	if s := l.firstSample(t); !s.Answered || s.Role != "" {
		t.Errorf("sample %+v, want a response without a role", s)
	}
}

func TestRunRejectsInvalidOptionsAndReuse(t *testing.T) {
	at := func(tcp, http string) *faultFreeEnv {
		return &faultFreeEnv{nodes: []env.Node{{Name: "n1", TCP: tcp, HTTP: http}}}
	}
	for _, tt := range []struct {
		c    *faultFreeEnv
		opts Options
		want string
	}{
		{new(faultFreeEnv), Options{}, "requires at least one nsqlookupd"},
		{at("a", "a:1"), Options{}, "TCP address of n1"},
		{at("a:1", "ftp://a"), Options{}, "HTTP address of n1"},
		{at("a:1", "a:1"), Options{Grace: 30 * time.Second}, "31s"},
		{at("a:1", "a:1"), Options{Grace: 3 * time.Second, TimeScale: 10}, "4s"},
	} {
		if err := newWorkload(tt.c, newMemoryRecorder(), tt.opts).Run(t.Context()); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%+v: %v, want %q", tt.opts, err, tt.want)
		}
	}
	w := newWorkload(clusterOf(t, 1, 0), newMemoryRecorder(), noClients)
	end := run(t, w)
	end()
	if err := w.Run(t.Context()); err == nil {
		t.Error("second Run succeeded, want an error")
	}
}

// An nsqd in a container advertises a name that does not resolve outside.
func TestNSQDWithUnresolvableBroadcastAddress(t *testing.T) {
	t.Parallel()
	c := clusterOf(t, 1, 0)
	d := nsqdtest.StartAs(t, "nsqd1.invalid", c.nodes[0].TCP)
	c.nsqds = []env.Node{{Name: "nsqd1", TCP: d.TCP, HTTP: d.HTTP}}
	l := newMemoryRecorder()
	opts := noClients
	opts.Messages = 100
	run(t, newWorkload(c, l, opts))
	for _, channel := range []string{ownChannel, gonsqChannel} {
		l.await(t, 1, func(op history.Op) bool { return op.Kind == history.Receive && op.Channel == channel })
	}
}

func TestRemoveDeletesTheWorkloadsTopics(t *testing.T) {
	t.Parallel()
	c := clusterOf(t, 1, 1)
	l := newMemoryRecorder()
	w := newWorkload(c, l, Options{})
	end := run(t, w)
	// A registration that is still in transit would create its topic again.
	awaitComplete(t, w)
	l.await(t, 1, ofKind(history.Finish))
	if err := w.LastReads(t.Context()); err != nil {
		t.Error(err)
	}
	end()
	if err := w.Remove(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, n := range append(w.nodes, w.nsqds...) {
		eventually(t, func() error { // the nsqd unregisters its topic asynchronously
			path := "/topics"
			if n.Name == "nsqd1" {
				path = "/stats?format=json"
			}
			r, err := n.api.do(t.Context(), http.MethodGet, path, "")
			if err == nil && strings.Contains(string(r.Body), w.names.tag) {
				err = fmt.Errorf("%s has %s", n.Name, r.Body)
			}
			n.api.close()
			return err
		})
	}
}
