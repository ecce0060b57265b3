package nsqd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/cluster"
	"nsqraft/internal/nsqtest"
	"nsqraft/nsqd/internal/lookup"
)

var (
	copiesSeeds = flag.Int("copies-seeds", 6, "how many stories TestCopiesOutliveTheirHosts tells")
	copiesSeed  = flag.Int("copies-seed", 1, "the first of them")
)

// Three nsqds with --copies=2 and --copies-required=2 publish and deliver while hosts crash and
// come back, some at another address, lose their disks, stop in good order, hand over, and links are cut. In the end each message
// whose publisher read OK has been finished in every channel, if no two disks were lost before
// there were copies again. And what was finished everywhere, and known to be, does not come again
// when a host is gone.
func TestCopiesOutliveTheirHosts(t *testing.T) {
	for seed := *copiesSeed; seed < *copiesSeed+*copiesSeeds; seed++ {
		ok := t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { playCopies(t, seed) })
		})
		if !ok {
			t.Fatalf("go test ./nsqd -run TestCopiesOutliveTheirHosts -copies-seed=%d -copies-seeds=1 -v tells this story again", seed)
		}
	}
}

// A keeper that leaves while it has not missed an owner yet, whose host has lost its power and its disk, hands over
// what that had.
func TestKeeperLeavesBeforeItMissesAnOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, end := newStory(t, 1)
		defer end()
		owner := s.hosts[0]
		s.publish(owner)
		s.clients.Wait()
		keeper := s.hosts[slices.IndexFunc(s.hosts, func(h *modelHost) bool { return h.name == hostOf(owner.server.ownCopies().Keeper) })]
		s.network.Cut(owner.name, keeper.name) // nobody hears the end of the connection
		server := s.end(owner)
		s.lives.Go(func() { server.Close() })
		s.replace(owner, "")
		s.leave(keeper)
		s.settle()
		s.drain()
	})
}

const (
	copiesTakeover = 5 * time.Second
	copiesTimeout  = 10 * time.Second // of messages
	copiesHandOver = 30 * time.Second
)

// A story is what happens to the hosts, and what their clients know of it.
type story struct {
	t       *testing.T
	rng     *rand.Rand
	network *nsqtest.Network
	hosts   []*modelHost
	made    int            // hosts
	names   []string       // all that hosts have had
	lost    []string       // the owners whose disks are lost
	whole   bool           // since the last loss of a disk there were copies of everything again
	clients sync.WaitGroup // publishers
	lives   sync.WaitGroup // of hosts

	mu       sync.Mutex
	messages map[string]*modelMessage // by body
	seen     map[string]time.Time     // when the registry has last heard a host
	copies   map[string]cluster.Copy  // what the registry knows, by owner
	claims   map[string]string        // the last owner to speak for an address
	deaf     map[string]bool          // hosts that do not reach the registry
	slow     *rand.Rand
}

type modelMessage struct {
	topic    string
	ok       bool                 // its publisher read OK
	due      time.Time            // not to be delivered before
	finished map[string]time.Time // when, by channel
	over     map[string]bool      // by channel: everybody knows that it is finished there
	places   map[string]bool      // the hosts that had it
	again    bool                 // it may come again: one of them, or its keeper, did not know all that was finished when it went
}

// A modelHost is an nsqd, with the disk that it has.
type modelHost struct {
	name, dir string
	server    *Server // nil: down
	dead      bool    // guarded by story.mu: nobody hears this life any more
	consumers map[string]*consumer
}

// bubbleHTTP answers GETs with JSON.
type bubbleHTTP func(*http.Request) (any, error)

func (get bubbleHTTP) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := get(r)
	if err != nil {
		return nil, err
	}
	body, err := json.Marshal(answer)
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(body)), Request: r}, err
}

// newStory has three hosts that have copies of each other's messages. Who calls it calls end in the end.
func newStory(t *testing.T, seed int) (s *story, end func()) {
	s = &story{
		t: t, rng: rand.New(rand.NewPCG(uint64(seed), 0)), network: nsqtest.NewNetwork(), deaf: make(map[string]bool), messages: make(map[string]*modelMessage),
		seen: make(map[string]time.Time), copies: make(map[string]cluster.Copy), claims: make(map[string]string),
		slow: rand.New(rand.NewPCG(uint64(seed), 1)),
	}
	for range 3 {
		s.start(s.newHost(""))
	}
	s.settle()
	return s, func() {
		for _, h := range s.hosts {
			if h.server != nil {
				s.network.Kill(h.name)
				h.server.Close()
			}
		}
		s.clients.Wait()
		s.lives.Wait()
	}
}

func playCopies(t *testing.T, seed int) {
	s, end := newStory(t, seed)
	defer end()
	for range 100 {
		s.step()
		time.Sleep(time.Duration(s.rng.IntN(int([]time.Duration{10 * time.Millisecond, time.Second}[s.rng.IntN(2)]))))
		if t.Failed() {
			return
		}
	}
	s.say("the end begins")
	s.mend()
	for _, h := range s.hosts {
		if h.server == nil {
			s.start(h)
		}
	}
	s.clients.Wait()
	s.settle()
	s.drain()
}

func (s *story) say(format string, args ...any) {
	s.t.Logf("%s %s", time.Now().Format("04:05.000000"), fmt.Sprintf(format, args...))
}

// newHost makes one with an empty disk. name "": that of none before, or of one that is gone or has moved.
func (s *story) newHost(name string) *modelHost {
	s.made++
	if name == "" {
		name = s.freeName()
	}
	h := &modelHost{name: name, dir: s.t.TempDir()}
	if err := os.WriteFile(filepath.Join(h.dir, "copies.id"), fmt.Appendf(nil, "OWNER%d", s.made), 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.hosts = append(s.hosts, h)
	return h
}

func (s *story) newName() string {
	s.names = append(s.names, fmt.Sprint("host", len(s.names)+1))
	return s.names[len(s.names)-1]
}

func (s *story) freeName() string {
	i := s.rng.IntN(len(s.names) + 1)
	if i == len(s.names) || slices.ContainsFunc(s.hosts, func(h *modelHost) bool { return h.name == s.names[i] }) {
		return s.newName()
	}
	return s.names[i]
}

// move gives h, which is down, a new address: nsqlookupds take two that have exchanged theirs for copied data paths.
func (s *story) move(h *modelHost) {
	name := s.newName()
	s.say("%s is %s from now on", h.name, name)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.messages {
		if m.places[h.name] {
			m.places[name] = true
		}
	}
	h.name = name
}

func (s *story) start(h *modelHost) {
	o := DefaultOptions()
	o.NodeID, o.DataPath = int64(s.made), h.dir
	o.BroadcastAddress, o.BroadcastTCPPort, o.BroadcastHTTPPort = h.name, 4150, 4151
	o.MemQueueSize, o.MaxBytesPerFile = []int64{0, 5, 10000}[s.rng.IntN(3)], []int64{2000, 100 << 20}[s.rng.IntN(2)]
	o.Copies, o.CopiesRequired, o.TakeoverAfter = 2, 2, copiesTakeover
	log := hclog.NewNullLogger() // connections end all the time
	if os.Getenv("NSQD_LOG") != "" {
		log = testLog(s.t).Named(h.name)
	}
	server := New(o, log)
	listener, err := s.network.Listen(h.name + ":4150")
	if err != nil {
		s.t.Fatal(err)
	}
	server.dial = func(ctx context.Context, addr string) (net.Conn, error) { return s.network.Dial(ctx, h.name, addr) }
	server.registry = func(method, path string, query url.Values, answer any) error {
		return s.ask(h, server, path, query, answer)
	}
	if err := server.openDataPath(); err != nil {
		s.t.Fatal(err)
	}
	server.lookupd.HTTP.Transport = bubbleHTTP(func(r *http.Request) (any, error) { return s.copiesAt(r.Context(), h, hostOf(r.URL.Host)) })
	s.mu.Lock()
	h.server, h.dead, h.consumers = server, false, make(map[string]*consumer)
	s.mu.Unlock()
	server.tcp.accept(listener)
	server.openCopies()
	s.lives.Go(func() { s.register(h, server) })
	for _, c := range []string{"t:one", "t:two", "late:"} {
		s.channel(h, c)
	}
	s.say("%s is up", h.name)
}

// channel makes the channel if there is none, and has it read.
func (s *story) channel(h *modelHost, queue string) *Channel {
	topicName, name, _ := strings.Cut(queue, ":")
	topic, err := h.server.Topic(topicName)
	if err != nil {
		s.t.Fatal(err)
	}
	if name == "" {
		return nil
	}
	c, err := topic.Channel(name)
	if err != nil {
		s.t.Fatal(err)
	}
	if h.consumers[queue] == nil {
		co := &consumer{timeout: int64(copiesTimeout), wake: make(chan struct{}, 1), evict: func() {}}
		if err := c.subscribe(co, 0); err != nil {
			s.t.Fatal(err)
		}
		c.setReady(co, 1<<20)
		h.consumers[queue] = co
	}
	return c
}

// hears says whether h is alive and reaches the registry. server is a life of h's.
func (s *story) hears(h *modelHost, server *Server) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return h.server == server && !h.dead && !s.deaf[h.name]
}

// register keeps h in the list of nsqds.
func (s *story) register(h *modelHost, server *Server) {
	for server.stopping.Err() == nil {
		if s.hears(h, server) {
			s.mu.Lock()
			s.seen[h.name] = time.Now()
			s.mu.Unlock()
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// ask is the registry: what nsqlookupds do. An answer may be lost.
func (s *story) ask(h *modelHost, server *Server, path string, query url.Values, answer any) error {
	time.Sleep(3 * time.Millisecond)
	if !s.hears(h, server) {
		return errors.New("no nsqlookupd is there")
	}
	err := s.decide(path, query, answer)
	time.Sleep(s.slowness())
	if !s.hears(h, server) {
		return errors.New("no answer")
	}
	return err
}

// copiesAt is GET /copies, sent from h.
func (s *story) copiesAt(ctx context.Context, h *modelHost, name string) (any, error) {
	conn, err := s.network.Dial(ctx, h.name, name+":4150")
	if err != nil {
		return nil, err
	}
	conn.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, other := range s.hosts {
		if other.name == name && other.server != nil && !other.dead {
			return replicationAPI{other.server}.copies(nil)
		}
	}
	return nil, syscall.ECONNREFUSED
}

// slowness is how long nsqlookupds take that elect a leader now and then.
func (s *story) slowness() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.slow.IntN(3) == 0 {
		return time.Duration(s.slow.IntN(int(time.Second)))
	}
	return 3 * time.Millisecond
}

func (s *story) decide(path string, query url.Values, answer any) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	listed := func(name string) bool { return time.Since(s.seen[name]) < time.Second }
	if path == "/nodes" {
		nodes := answer.(*cluster.Nodes)
		for _, name := range slices.Sorted(maps.Keys(s.seen)) {
			if listed(name) {
				nodes.Producers = append(nodes.Producers, cluster.ListedNSQD{NSQD: cluster.NSQD{Hostname: name, BroadcastAddress: name, TCPPort: 4150, HTTPPort: 4151, Version: Version}})
			}
		}
		return nil
	}
	id := query.Get("id")
	c, known := s.copies[id]
	if path == "/copies/keep" {
		before := c
		if known && !before.Taken && before.NSQD != query.Get("nsqd") && s.claims[before.NSQD] == id && listed(hostOf(before.NSQD)) {
			return &lookup.StatusError{Addr: "registry", Status: http.StatusConflict, Text: "SAME_ID"}
		}
		c, known = cluster.Copy{ID: id, NSQD: query.Get("nsqd"), Keeper: query.Get("keeper"), Since: time.Now()}, true
		if c.NSQD == before.NSQD && c.Keeper == before.Keeper && !before.Taken {
			c.Since = before.Since
		}
		s.claims[c.NSQD] = id
	}
	if !known {
		return &lookup.StatusError{Addr: "registry", Status: http.StatusNotFound, Text: "NO_COPIES"}
	}
	if path == "/copies/take" {
		switch {
		case c.Keeper != query.Get("keeper"):
			return &lookup.StatusError{Addr: "registry", Status: http.StatusConflict, Text: "NOT_ITS_KEEPER"}
		case !c.Taken && query.Get("asked") != "true" && s.claims[c.NSQD] == id && listed(hostOf(c.NSQD)):
			return &lookup.StatusError{Addr: "registry", Status: http.StatusConflict, Text: "OWNER_REGISTERED"}
		}
		c.Taken = true
	}
	s.copies[id] = c
	switch {
	case s.claims[c.NSQD] != id:
		c.Owner = cluster.OwnerReplaced
	case listed(hostOf(c.NSQD)):
		c.Owner = cluster.OwnerThere
	default:
		c.Owner = cluster.OwnerGone
	}
	*answer.(*cluster.Copy) = c
	return nil
}

// up returns one of the hosts that run.
func (s *story) up() *modelHost {
	var up []*modelHost
	for _, h := range s.hosts {
		if h.server != nil {
			up = append(up, h)
		}
	}
	if len(up) == 0 {
		return nil
	}
	return up[s.rng.IntN(len(up))]
}

func (s *story) step() {
	if s.settled() == nil {
		s.whole = true
	}
	h, any := s.up(), s.hosts[s.rng.IntN(len(s.hosts))]
	switch n := s.rng.IntN(100); {
	case any.server == nil && n < 50:
		if n < 15 {
			s.move(any)
		}
		s.start(any)
	case h == nil:
	case n < 35:
		s.publish(h)
	case n < 60:
		s.consume(h, []string{"t:one", "t:two", "late:c"}[s.rng.IntN(3)])
	case n < 66:
		s.rest()
	case n < 74:
		s.cut(h)
	case n < 80:
		s.mend()
	case n < 84:
		s.stop(h)
	case n < 90:
		s.kill(h)
	case n < 92:
		s.leave(h)
	default:
		s.lose(any)
	}
}

// cut parts h from another host, or from the registry.
func (s *story) cut(h *modelHost) {
	other := s.hosts[s.rng.IntN(len(s.hosts))]
	if other != h {
		s.say("%s and %s are cut off from each other", h.name, other.name)
		s.network.Cut(h.name, other.name)
		return
	}
	s.say("%s does not reach the registry", h.name)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deaf[h.name] = true
}

// mend ends all cuts. From then on the network is as slow as another.
func (s *story) mend() {
	s.say("all links are mended")
	s.network.Heal()
	s.network.Slow([]time.Duration{0, time.Millisecond, 100 * time.Millisecond}[s.rng.IntN(3)], 0)
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.deaf)
}

func (s *story) publish(h *modelHost) {
	topic := []string{"t", "t", "late"}[s.rng.IntN(3)]
	delay := []time.Duration{0, 0, 0, 2 * time.Second, 20 * time.Second}[s.rng.IntN(5)]
	var bodies [][]byte
	s.mu.Lock()
	for range 1 + s.rng.IntN(5) {
		body := fmt.Sprint("m", len(s.messages)+1)
		bodies = append(bodies, []byte(body))
		s.messages[body] = &modelMessage{
			topic: topic, due: time.Now().Add(delay), finished: make(map[string]time.Time), over: make(map[string]bool), places: map[string]bool{h.name: true},
		}
	}
	s.mu.Unlock()
	server := h.server
	s.clients.Go(func() {
		err := server.FindTopic(topic).Publish(bodies, delay)
		s.mu.Lock()
		defer s.mu.Unlock()
		ok := err == nil && h.server == server && !h.dead
		for _, b := range bodies {
			s.messages[string(b)].ok = ok
		}
		s.say("%s has %s to %s in %s, after %v: %v, %v", h.name, bodies[0], bodies[len(bodies)-1], topic, delay, ok, err)
	})
}

// consume takes some messages, and finishes most.
func (s *story) consume(h *modelHost, queue string) (taken int) {
	c := s.channel(h, queue)
	co := h.consumers[queue]
	batch := c.take(co, nil)
	var finish []MessageID
	for _, d := range batch {
		body := string(d.body)
		s.delivered(h, queue, body)
		switch n := s.rng.IntN(20); {
		case n < 15:
			finish = append(finish, d.id)
			s.finished(h, queue, body)
		case n < 18:
			if err := c.requeue(co, d.id, []time.Duration{0, 3 * time.Second}[s.rng.IntN(2)]); err != nil {
				s.t.Error(err)
			}
		}
	}
	c.finish(co, finish, func(_ MessageID, err error) { s.t.Error(err) })
	return len(batch)
}

func (s *story) delivered(h *modelHost, queue, body string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.messages[body]
	switch {
	case m == nil:
		s.t.Errorf("%s delivers %q, which nobody has published", h.name, body)
		return
	case m.over[queue]:
		s.t.Errorf("%s delivers %s in %s, which was finished %v ago", h.name, body, queue, time.Since(m.finished[queue]))
	case time.Now().Before(m.due):
		s.t.Errorf("%s delivers %s %v too early", h.name, body, time.Until(m.due))
	}
	m.places[h.name] = true
}

func (s *story) finished(h *modelHost, queue, body string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.messages[body].finished[queue] = time.Now()
}

// rest lets some time pass in which everybody learns what is finished.
func (s *story) rest() {
	if s.settled() != nil {
		return
	}
	begun := time.Now()
	time.Sleep(3 * time.Second)
	if s.settled() != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.messages {
		for queue, at := range m.finished {
			if at.Before(begun) && !m.again {
				m.over[queue] = true
			}
		}
	}
}

// end has nobody hear of this life of h any more.
func (s *story) end(h *modelHost) (server *Server) {
	s.mu.Lock()
	server, h.dead = h.server, true
	s.mu.Unlock()
	s.network.Kill(h.name)
	synctest.Wait()
	return server
}

// kill ends h at once. Its disk stays.
func (s *story) kill(h *modelHost) {
	s.say("%s is killed", h.name)
	s.forgive(h)
	server, dir := s.end(h), s.t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(h.dir)); err != nil {
		s.t.Fatal(err)
	}
	h.dir = dir
	s.mu.Lock()
	h.server = nil
	s.mu.Unlock()
	s.lives.Go(func() { server.Close() })
}

// forgive lets everything come again that h has, or keeps for others.
func (s *story) forgive(h *modelHost) {
	places := map[string]bool{h.name: true}
	for _, k := range h.server.keeper.List() {
		places[hostOf(k.Owner)] = true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.messages {
		for place := range m.places {
			if places[place] {
				m.again = true
				clear(m.over)
			}
		}
	}
}

// leave takes h away for good, once others have all that it had. If that takes too long it only stops.
func (s *story) leave(h *modelHost) {
	s.say("%s hands over", h.name)
	s.forgive(h)
	for queue, co := range h.consumers {
		s.channel(h, queue).unsubscribe(co)
	}
	h.server.HandOver()
	over := false
	select {
	case <-h.server.Drained():
		over = true
	case <-time.After(copiesHandOver):
	}
	over = h.server.Close() == nil && over
	s.say("%s has handed over: %v", h.name, over)
	s.mu.Lock()
	h.server = nil
	s.mu.Unlock()
	if over {
		s.whole = false
		s.replace(h, "")
	}
}

// stop ends h in good order.
func (s *story) stop(h *modelHost) {
	s.say("%s is stopped", h.name)
	if err := h.server.Close(); err != nil {
		s.t.Error(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	h.server = nil
}

// lose ends h with its disk, unless another disk was lost a short time ago. A new host takes its place, or
// its address.
func (s *story) lose(h *modelHost) {
	if !s.whole {
		return
	}
	if h.server != nil && s.rng.IntN(2) == 0 { // it looks for another keeper then
		keeper := h.server.ownCopies().Keeper
		for _, other := range s.hosts {
			if other.server != nil && hostOf(keeper) == other.name {
				s.kill(other)
				time.Sleep(time.Second)
			}
		}
	}
	for i := 0; i < 3 && h.server != nil; i++ { // what was just acknowledged is what may have no copy
		s.publish(h)
		time.Sleep(time.Duration(s.rng.IntN(int(300 * time.Millisecond))))
	}
	s.whole = false
	s.say("%s is lost", h.name)
	s.mu.Lock()
	for _, m := range s.messages {
		m.again = m.again || m.places[h.name] && len(m.over) < len(m.finished) // its keeper may not have heard of that
	}
	s.mu.Unlock()
	if h.server != nil {
		server := s.end(h)
		s.mu.Lock()
		h.server = nil
		s.mu.Unlock()
		s.lives.Go(func() { server.Close() })
	}
	s.replace(h, []string{"", h.name}[s.rng.IntN(2)])
}

// replace starts a new host in the place of h, whose disk nobody sees again.
func (s *story) replace(h *modelHost, name string) {
	id, err := os.ReadFile(filepath.Join(h.dir, "copies.id"))
	if err != nil {
		s.t.Fatal(err)
	}
	s.lost = append(s.lost, string(id))
	s.hosts = slices.DeleteFunc(s.hosts, func(other *modelHost) bool { return other == h })
	s.start(s.newHost(name))
}

// settled returns why the loss of a disk might cost a message.
func (s *story) settled() error {
	for _, h := range s.hosts {
		if h.server == nil {
			return fmt.Errorf("%s is down", h.name)
		}
		if own := h.server.ownCopies(); !own.Complete {
			return fmt.Errorf("there are no copies of all that %s has", h.name)
		}
		for _, k := range h.server.keeper.List() {
			if !k.Connected || slices.Contains(s.lost, k.ID) { // behind a cut nobody sees the end of a connection
				return fmt.Errorf("%s has the copies of %s, which is gone", h.name, k.Owner)
			}
		}
	}
	return nil
}

// operate does what an operator has to: those that were stopped in good order are expected back
// until somebody says that they will not come.
func (s *story) operate() {
	for _, h := range s.hosts {
		for _, k := range h.server.keeper.List() {
			if k.Left && slices.Contains(s.lost, k.ID) {
				api := replicationAPI{h.server}
				_, err := api.takeCopies(httptest.NewRequest("POST", "/copies/take?id="+k.ID, nil))
				s.say("%s is told to deliver what %s had: %v", h.name, k.Owner, err)
			}
		}
	}
}

func (s *story) settle() {
	s.t.Helper()
	for range 150 {
		s.operate()
		if s.settled() == nil {
			s.say("there are copies of everything")
			return
		}
		time.Sleep(time.Second)
	}
	s.t.Fatal(s.settled())
}

// drain takes all that is left, and looks for what is missing.
func (s *story) drain() {
	for idle := 0; idle < 4 && !s.t.Failed(); idle++ {
		for _, h := range s.hosts {
			for _, queue := range []string{"t:one", "t:two", "late:c"} {
				for s.consume(h, queue) > 0 {
					idle = 0
				}
			}
		}
		time.Sleep(copiesTimeout)
	}
	if s.t.Failed() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	acknowledged := 0
	for _, body := range slices.Sorted(maps.Keys(s.messages)) {
		m := s.messages[body]
		if !m.ok {
			continue
		}
		acknowledged++
		queues := []string{"late:c"}
		if m.topic == "t" {
			queues = []string{"t:one", "t:two"}
		}
		for _, queue := range queues {
			if m.finished[queue].IsZero() {
				s.t.Errorf("%s is lost: %s never had it", body, queue)
			}
		}
	}
	s.say("%d messages, %d acknowledged", len(s.messages), acknowledged)
}
