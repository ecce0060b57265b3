package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// leaveTimeout is the time that a server allows for Leave, and again for running requests.
const leaveTimeout = 2 * time.Second

// testCluster is a cluster on an in-memory network, with in-memory disks that survive a kill. It
// runs in a synctest bubble, so its clock is simulated.
type testCluster struct {
	t            *testing.T
	net          *nsqtest.Network
	ids          []string
	nodes        map[string]*testNode
	tweak        func(*Options)
	disk         func(id string) *storage.Store // creates a member's store; nil means storage.Memory
	logged       logLines                       // the log of all members
	allowedFatal string                         // text of a fatal error that does not fail the test; "" allows none

	oldestSet uint32 // see Environment

	// untrusted reports whether the member id does not trust the source address of host. If it is nil, n1 to n3 do not
	// trust each other, as if they were behind NAT, and every other pair does.
	untrusted func(id, host string) bool // read when a member starts
	noDNS     bool                       // the members that start while it is set can resolve no name

	reopen bool                                               // each start calls disk, not only the first
	wrap   func(conn net.Conn, from, address string) net.Conn // decorates dialled connections; may be nil
}

type testNode struct {
	*Member
	id       string
	store    *storage.Store
	disk     *testDisk
	listener net.Listener
	sessions *heldSessions
	serial   uint64
	failed   chan error // receives the member's first fatal error
	up       bool
}

// heldSessions implements Sessions. It stands in for a member's nsqd connections.
type heldSessions struct {
	live sync.Map // by fsm.SessionID
	left atomic.Bool
}

func (h *heldSessions) Has(id fsm.SessionID) bool { _, ok := h.live.Load(id); return ok }
func (h *heldSessions) CloseAll()                 { h.live.Clear() }
func (h *heldSessions) Leave()                    { h.left.Store(true) }

func (h *heldSessions) hold(id fsm.SessionID, held bool) {
	if held {
		h.live.Store(id, true)
	} else {
		h.live.Delete(id)
	}
}

// inCluster runs scenario in a synctest bubble, on a cluster of n members that are all ready.
func inCluster(t *testing.T, n int, scenario func(t *testing.T, c *testCluster)) {
	t.Helper()
	newTestCluster(t, n).run(scenario)
}

// run is inCluster for a cluster that the caller has configured.
func (c *testCluster) run(scenario func(t *testing.T, c *testCluster)) {
	c.t.Helper()
	c.inBubble(func() {
		for _, id := range c.ids {
			c.start(id)
		}
		for _, id := range c.ids {
			c.eventually(10*time.Second, "%s is ready", func() bool { return c.nodes[id].reads.ready.Load() }, id)
		}
		scenario(c.t, c)
	})
}

// inBubble runs scenario in a synctest bubble, and then closes all members.
func (c *testCluster) inBubble(scenario func()) {
	c.t.Helper()
	synctest.Test(c.t, func(t *testing.T) {
		c.t, c.net = t, nsqtest.NewNetwork()
		defer c.closeAll()
		scenario()
	})
}

func newTestCluster(t *testing.T, n int) *testCluster {
	c := &testCluster{t: t, nodes: make(map[string]*testNode)}
	for i := range n {
		c.ids = append(c.ids, fmt.Sprintf("n%d", i+1))
	}
	return c
}

func (c *testCluster) options(id string) *Options {
	o := DefaultOptions()
	o.NodeID = id
	o.DataPath = "in memory"
	for _, other := range c.ids {
		o.InitialCluster = append(o.InitialCluster, other+"="+other+":4162")
	}
	if c.tweak != nil {
		c.tweak(o)
	}
	if err := o.Validate(); err != nil {
		c.t.Fatalf("options of %s: %v", id, err)
	}
	return o
}

func testLogger(id string, logged ...io.Writer) hclog.Logger {
	out := io.MultiWriter(logged...)
	if os.Getenv("NSQRAFT_TEST_LOG") != "" {
		out = io.MultiWriter(out, os.Stderr)
	}
	return hclog.New(&hclog.LoggerOptions{Name: id, Output: out, Level: hclog.Debug})
}

// start starts a member, with its previous disk if it has one.
func (c *testCluster) start(id string) *testNode {
	c.t.Helper()
	n := c.nodes[id]
	if n == nil {
		n = &testNode{id: id}
		c.nodes[id] = n
	}
	if (n.store == nil || c.reopen) && c.disk != nil {
		n.store = c.disk(id)
	} else if n.store == nil {
		n.store = storage.Memory(id)
		n.disk = &testDisk{InmemStore: raft.NewInmemStore()}
		n.store.Log = raftguard.NewStore(n.disk, "disk of "+id, func(error) {})
	}
	hooks(n.store)
	n.sessions = new(heldSessions)
	failed := make(chan error, 1)
	n.failed = failed
	opts := c.options(id)
	ln, err := c.net.Listen(opts.address())
	if err != nil {
		c.t.Fatalf("start %s: %v", id, err)
	}
	n.listener = ln
	noDNS := c.noDNS
	env := Environment{
		Listener: ln,
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			if noDNS {
				return nil, &net.DNSError{Name: addr, IsTimeout: true}
			}
			conn, err := c.net.Dial(ctx, id, addr)
			if err == nil && c.wrap != nil {
				conn = c.wrap(conn, id, addr)
			}
			return conn, err
		},
		CheckHost: hostCheck(id, c.untrusted),
		Store:     n.store,
		Fatal: func(err error) {
			select {
			case failed <- err:
			default:
			}
		},
		HTTP:      id + ":4161",
		oldestSet: c.oldestSet,
		Metrics:   NewMetrics(),
	}
	if n.Member, err = Open(opts, env, n.sessions, testLogger(id, &c.logged)); err != nil {
		c.t.Fatalf("start %s: %v", id, err)
	}
	n.up = true
	return n
}

// hostCheck returns the Environment.CheckHost of the member id. See testCluster.untrusted.
func hostCheck(id string, untrusted func(id, host string) bool) func(context.Context, net.Addr) error {
	if untrusted == nil {
		untrusted = func(id, host string) bool { return id <= "n3" && host <= "n3" }
	}
	return func(_ context.Context, source net.Addr) error {
		if host, _, _ := net.SplitHostPort(source.String()); untrusted(id, host) {
			return fmt.Errorf("the address %s is not in nsqlookupd's --allow-config-from-cidr", host)
		}
		return nil
	}
}

// kill stops a member as SIGKILL does, without notifying the others.
func (c *testCluster) kill(id string) {
	c.t.Helper()
	c.crash(id)()
}

// crash is kill, but does not wait for the member's goroutines, because a killed process disappears
// immediately. The caller must call ended, which waits for them.
func (c *testCluster) crash(id string) (ended func()) {
	n := c.nodes[id]
	n.up = false
	c.net.Kill(id)
	closed := make(chan error, 1)
	go func() { closed <- n.Close() }()
	return func() {
		c.t.Helper()
		if err := <-closed; err != nil {
			c.t.Fatalf("kill %s: %v", id, err)
		}
	}
}

// stop shuts a member down gracefully.
func (c *testCluster) stop(id string) {
	c.t.Helper()
	n := c.nodes[id]
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	n.Leave(ctx)
	c.kill(id)
}

// wipe discards the disk of a stopped member.
func (c *testCluster) wipe(id string) { c.nodes[id].store = nil }

func (c *testCluster) closeAll() {
	c.net.Heal()
	for _, n := range c.nodes {
		if n.up {
			c.kill(n.id)
		}
		select {
		case err := <-n.failed:
			if c.allowedFatal == "" || !strings.Contains(err.Error(), c.allowedFatal) {
				c.t.Errorf("%s reported a fatal error: %v", n.id, err)
			}
		default:
		}
	}
}

// eventually polls ok in simulated time, and fails the test after limit. what and args describe the
// condition.
func (c *testCluster) eventually(limit time.Duration, what string, ok func() bool, args ...any) {
	c.t.Helper()
	c.poll(time.Millisecond, limit, what, ok, args)
}

// pollMembers is eventually for an expensive condition, such as one that sends requests to the
// members. It checks less often, so the caller must not measure how long it took.
func (c *testCluster) pollMembers(limit time.Duration, what string, ok func() bool, args ...any) {
	c.t.Helper()
	c.poll(25*time.Millisecond, limit, what, ok, args)
}

func (c *testCluster) poll(interval, limit time.Duration, what string, ok func() bool, args []any) {
	c.t.Helper()
	// The last check comes up to one interval after the timeout. It must not be later for a longer
	// interval.
	if !(nsqtest.Poll{Timeout: limit + time.Millisecond - interval, Interval: interval}).Try(ok) {
		c.t.Fatalf("timed out after %v waiting until "+what, append([]any{limit}, args...)...)
	}
}

// leader waits until a running member leads and serves a consistent read, and returns it.
func (c *testCluster) leader() *testNode {
	c.t.Helper()
	var leader *testNode
	c.eventually(10*time.Second, "a leader serves consistent reads", func() bool {
		for _, n := range c.nodes {
			leads := func() bool { return n.raft.State() == raft.Leader && n.reads.readTerm.Load() == n.raft.CurrentTerm() }
			if n.up && leads() {
				// A deposed leader forwards the read to its successor, so check again.
				if _, err := n.Consistent(c.t.Context()); err == nil && leads() {
					leader = n
					return true
				}
			}
		}
		return false
	})
	return leader
}

// followers returns the running members other than the leader, sorted by ID.
func (c *testCluster) followers() []*testNode {
	c.t.Helper()
	return c.followersOf(c.leader())
}

// followersOf returns the running members other than leader, sorted by ID.
func (c *testCluster) followersOf(leader *testNode) []*testNode {
	var others []*testNode
	for _, id := range c.ids {
		if n := c.nodes[id]; n.up && n != leader {
			others = append(others, n)
		}
	}
	return others
}

// do submits m on this member and waits at most 800 ms for the result.
func (n *testNode) do(ctx context.Context, m *fsmpb.Mutation) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, 800*time.Millisecond)
	defer cancel()
	return n.Submit(ctx, m).Wait()
}

// testSession is a simulated nsqd's session with one member.
type testSession struct {
	n  *testNode
	id fsm.SessionID
}

// connect opens a session with n for the nsqd with the given name.
func (c *testCluster) connect(n *testNode, name string) testSession {
	c.t.Helper()
	s := testSession{n, n.NewSession()}
	n.sessions.hold(s.id, true)
	c.must(n.do(c.t.Context(), fsm.OpenSession(s.id.Serial, nsqdNamed(name))))
	return s
}

func (c *testCluster) register(s testSession, topic, channel string) {
	c.t.Helper()
	c.must(s.n.do(c.t.Context(), fsm.Register(s.id.Serial, topic, channel)))
}

func (c *testCluster) must(r fsm.Result, err error) {
	c.t.Helper()
	if r != fsm.ResultOK || err != nil {
		c.t.Fatalf("got %v, %v, want ok", r, err)
	}
}

// nsqdNamed returns a producer whose broadcast address is name.
func nsqdNamed(name string) *fsmpb.Producer {
	return &fsmpb.Producer{BroadcastAddress: name, TcpPort: 4150, HttpPort: 4151, Hostname: name, Version: "1.3.0", RemoteAddress: name + ":5000"}
}

// producers returns the producers of topic in n's registry, or "-" if there is no such topic.
func (n *testNode) producers(topic string) string {
	t := n.View().Topic(topic)
	if t == nil {
		return "-"
	}
	var names []string
	for _, p := range t.Producers() {
		names = append(names, p.Info.BroadcastAddress)
	}
	return strings.Join(names, " ")
}

// awaitProducers waits until each running member lists want for topic.
func (c *testCluster) awaitProducers(limit time.Duration, topic, want string) {
	c.t.Helper()
	for _, id := range c.ids {
		if n := c.nodes[id]; n.up {
			c.eventually(limit, "%s lists %q for %s (it listed %q at first)", func() bool { return n.producers(topic) == want }, id, want, topic, n.producers(topic))
		}
	}
}

func TestClusterFormsAndRegistersThroughAnyMember(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		for i, id := range c.ids {
			s := c.connect(c.nodes[id], "nsqd-"+id)
			c.register(s, fmt.Sprintf("topic%d", i), "ch")
			c.awaitProducers(time.Second, fmt.Sprintf("topic%d", i), "nsqd-"+id)
		}
		hash := c.leader().View()
		for _, n := range c.followers() {
			c.eventually(time.Second, "the indexes are equal", func() bool { return n.View().Index() == hash.Index() })
			if got := n.View().Hash(); got != hash.Hash() {
				t.Errorf("%s has hash %x at index %d, want the leader's hash %x", n.id, got, hash.Index(), hash.Hash())
			}
		}
	})
}

func TestOneProducerWithThreeSessionsIsListedOnce(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		var sessions []testSession
		for _, id := range c.ids {
			s := c.connect(c.nodes[id], "nsqd")
			c.register(s, "orders", "billing")
			sessions = append(sessions, s)
		}
		c.awaitProducers(time.Second, "orders", "nsqd")
		c.kill(sessions[0].n.id)
		c.awaitProducers(time.Second, "orders", "nsqd")
	})
}

func TestRegistrationsContinueAfterTheLeaderIsKilled(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		follower := c.followers()[0]
		s := c.connect(follower, "nsqd")
		c.register(s, "before", "")
		c.kill(c.leader().id)
		c.register(s, "after", "")
		c.awaitProducers(time.Second, "before", "nsqd")
		c.awaitProducers(time.Second, "after", "nsqd")
	})
}

func TestLookupsContinueAndWritesAreRejectedWithoutAQuorum(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		s := c.connect(leader, "nsqd")
		c.register(s, "orders", "")
		c.awaitProducers(time.Second, "orders", "nsqd")
		for _, id := range c.ids {
			c.net.Isolate(id)
		}
		time.Sleep(2 * time.Second)
		for _, id := range c.ids {
			n := c.nodes[id]
			if v, err := n.Readable(t.Context()); err != nil || v.Topic("orders") == nil {
				t.Errorf("lookup on %s without a quorum: %v, want the topic", id, err)
			}
			if f := n.Freshness(); f.LeaderKnown || f.Stale < 1500*time.Millisecond {
				t.Errorf("%s reports %+v after a partition of 2s, want no leader and a staleness of at least 1.5s", id, f)
			}
			if _, err := n.Consistent(t.Context()); !errors.Is(err, ErrUnavailable) {
				t.Errorf("consistent read on %s without a quorum: %v, want ErrUnavailable", id, err)
			}
		}
		if _, err := c.nodes["n1"].do(t.Context(), fsm.CreateTopic("lost")); !errors.Is(err, ErrUnavailable) {
			t.Errorf("write without a leader: %v, want ErrUnavailable", err)
		}
		c.net.Heal()
		c.leader()
		c.register(s, "again", "")
		c.awaitProducers(time.Second, "again", "nsqd")
		if c.nodes["n2"].producers("lost") != "-" {
			t.Error("a rejected write was committed")
		}
	})
}

func TestUnknownOutcomeIsResolvedByTheNextLeader(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, follower := c.leader(), c.followers()[0]
		s := c.connect(follower, "nsqd")
		c.net.Isolate(leader.id) // the next proposal is sent to this leader
		c.register(s, "orders", "billing")
		c.net.Heal()
		c.awaitProducers(5*time.Second, "orders", "nsqd")
	})
}

func TestProducersOfAKilledMemberStayListedForTheGracePeriod(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		owner := c.followers()[0]
		s := c.connect(owner, "nsqd")
		c.register(s, "orders", "")
		c.awaitProducers(time.Second, "orders", "nsqd")
		c.kill(owner.id)
		for begun := time.Now(); time.Since(begun) < 44*time.Second; time.Sleep(500 * time.Millisecond) {
			for _, id := range c.ids {
				if n := c.nodes[id]; n.up && n.producers("orders") != "nsqd" {
					t.Fatalf("%s lists %q after %v, want nsqd", id, n.producers("orders"), time.Since(begun))
				}
			}
		}
		c.awaitProducers(4*time.Second, "orders", "")
	})
}

func TestProducerThatReconnectsToAnotherMemberStaysListed(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		owner, other := c.followers()[0], c.leader()
		s := c.connect(owner, "nsqd")
		c.register(s, "orders", "")
		c.register(s, "dropped", "")
		c.awaitProducers(time.Second, "orders", "nsqd")
		c.kill(owner.id)
		time.Sleep(5 * time.Second) // its lease expires
		moved := c.connect(other, "nsqd")
		c.register(moved, "orders", "")
		c.must(other.do(t.Context(), fsm.FinishReplay(moved.id.Serial)))
		c.awaitProducers(time.Second, "dropped", "") // a registration that the nsqd did not repeat is removed immediately
		for begun := time.Now(); time.Since(begun) < time.Minute; time.Sleep(time.Second) {
			c.awaitProducers(0, "orders", "nsqd")
		}
	})
}

func TestRegistrySurvivesAKillOfAllMembers(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		s := c.connect(c.leader(), "nsqd")
		c.register(s, "orders", "billing")
		c.awaitProducers(time.Second, "orders", "nsqd")
		for _, id := range c.ids {
			c.kill(id)
		}
		for _, id := range c.ids {
			n := c.start(id)
			if n.reads.ready.Load() {
				t.Errorf("%s is ready before it has caught up", id)
			}
			if got := n.producers("orders"); got != "nsqd" {
				t.Errorf("%s restored %q for orders, want nsqd", id, got)
			}
		}
		for _, id := range c.ids {
			c.eventually(5*time.Second, "%s is ready", func() bool { return c.nodes[id].reads.ready.Load() }, id)
		}
		c.awaitProducers(time.Second, "orders", "nsqd")
	})
}

func TestRestartedMemberWithoutALeaderServesItsStoredStateAsStale(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		s := c.connect(c.leader(), "nsqd")
		c.register(s, "orders", "")
		c.awaitProducers(time.Second, "orders", "nsqd")
		for _, id := range c.ids {
			c.kill(id)
		}
		n := c.start("n1")
		time.Sleep(9 * time.Second)
		if _, err := n.Readable(t.Context()); !errors.Is(err, ErrNotReady) {
			t.Errorf("after 9s without a leader: %v, want ErrNotReady", err)
		}
		time.Sleep(2 * time.Second)
		v, err := n.Readable(t.Context())
		if err != nil || v.Topic("orders") == nil {
			t.Errorf("after 11s without a leader: %v, want the stored topic", err)
		}
		if f := n.Freshness(); f.LeaderKnown || f.Stale >= 0 {
			t.Errorf("the stored state has freshness %+v, want no leader and unknown staleness", f)
		}
	})
}

// A new member that loses its leader while it catches up has only a part of the registry.
func TestMemberThatWasNeverReadyServesNothingWithoutALeader(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		s := c.connect(c.leader(), "nsqd")
		c.register(s, "orders", "")
		c.awaitProducers(time.Second, "orders", "nsqd")
		for _, id := range c.ids {
			c.eventually(5*time.Second, "%s is ready", func() bool { return c.nodes[id].reads.ready.Load() }, id)
		}
		store := c.nodes["n1"].store
		if !store.Identity().WasReady {
			t.Error("n1 is ready, but its identity lacks WasReady")
		}
		for _, id := range c.ids {
			c.kill(id)
		}
		setIdentity(store, func(id *storage.Identity) { id.WasReady = false })
		n := c.start("n1")
		time.Sleep(time.Minute)
		if _, err := n.Readable(t.Context()); !errors.Is(err, ErrNotReady) {
			t.Errorf("after a minute without a leader: %v, want ErrNotReady", err)
		}
		c.start("n2")
		c.eventually(5*time.Second, "n1 is ready", func() bool { return n.reads.ready.Load() })
	})
}

// decreaseMark is a storage.CommitMark that records the largest decrease of the stored index.
type decreaseMark struct {
	storage.CommitMark
	back uint64
}

func (m *decreaseMark) Store(index uint64) error {
	if was, _ := m.Load(); index < was {
		m.back = max(m.back, was-index)
	}
	return m.CommitMark.Store(index)
}

func TestIndexAndCommitMarkDoNotDecreaseAfterARestart(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		s := c.connect(c.leader(), "nsqd")
		for i := range 20 {
			c.register(s, fmt.Sprintf("topic%d", i), "")
		}
		// The last applied entry is a configuration change, not a command.
		if err := c.leader().membership.acceptJoin(t.Context(), &peerpb.JoinRequest{Node: "n9", Instance: "0123456789abcdef", Address: "n9:4162"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		marks := make(map[string]*decreaseMark)
		before := make(map[string]uint64)
		for _, id := range c.ids {
			n := c.nodes[id]
			before[id] = n.View().Index()
			c.kill(id)
			marks[id] = &decreaseMark{CommitMark: n.store.Mark}
			n.store.Mark = marks[id]
		}
		for _, id := range c.ids {
			n := c.start(id)
			if got := n.View().Index(); got < before[id] {
				t.Errorf("%s is at index %d after a restart, want at least %d", id, got, before[id])
			}
		}
		for _, id := range c.ids {
			c.eventually(5*time.Second, "%s is ready", func() bool { return c.nodes[id].reads.ready.Load() }, id)
			if marks[id].back > 0 {
				t.Errorf("the commit mark of %s decreased by %d while Raft replayed the log, want no decrease", id, marks[id].back)
			}
		}
	})
}

// slowMark is a storage.CommitMark whose Store blocks until the given time, like a stalled disk.
type slowMark struct {
	storage.CommitMark
	until time.Time
}

func (m *slowMark) Store(index uint64) error {
	time.Sleep(time.Until(m.until))
	return m.CommitMark.Store(index)
}

func TestMemberServesNoReadsWhileItCatchesUp(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.followers()[0]
		c.kill(n.id)
		c.must(c.leader().do(t.Context(), fsm.CreateTopic("orders")))
		n.store.Mark = &slowMark{n.store.Mark, time.Now().Add(30 * time.Second)}
		c.start(n.id)
		for begun := time.Now(); time.Since(begun) < 29*time.Second; time.Sleep(time.Second) {
			if v, err := n.Readable(t.Context()); err == nil {
				t.Fatalf("%v after its start, the member serves index %d while the leader is at %d; want ErrNotReady", time.Since(begun), v.Index(), c.leader().View().Index())
			}
		}
		c.eventually(3*time.Second, "the member is ready", n.reads.ready.Load)
		c.awaitProducers(time.Second, "orders", "")
	})
}

func TestWipedMemberRejoinsAsANewInstance(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		victim := c.followers()[0]
		old := victim.quorum.self
		s := c.connect(c.leader(), "nsqd")
		c.register(s, "orders", "")
		c.kill(victim.id)
		c.wipe(victim.id)
		c.start(victim.id)
		c.pollMembers(20*time.Second, "%s is a voter again", func() bool {
			_, ok := c.leader().quorum.voter(victim.id)
			return ok && victim.reads.ready.Load()
		}, victim.id)
		if victim.quorum.self == old {
			t.Errorf("the wiped member is still %s, want a new instance", old)
		}
		for _, s := range c.leader().quorum.servers() {
			if s.ID == old {
				t.Errorf("the lost instance %s is still a member", old)
			}
		}
		c.awaitProducers(time.Second, "orders", "nsqd")
	})
}

func TestWipedMemberDoesNotVoteForAMemberThatIsBehind(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		behind, victim := c.followers()[0], c.followers()[1]
		s := c.connect(leader, "nsqd")
		c.net.Isolate(behind.id)
		for i := range 50 {
			c.register(s, fmt.Sprintf("topic%d", i), "")
		}
		c.kill(leader.id)
		c.kill(victim.id)
		c.wipe(victim.id)
		c.net.Heal()
		c.start(victim.id)
		// Only the lagging member and the wiped one run. Neither may become the leader, because the
		// acknowledged topics would be lost.
		time.Sleep(20 * time.Second)
		for _, n := range []*testNode{behind, victim} {
			if n.raft.State() == raft.Leader {
				t.Fatalf("%s leads without the 50 acknowledged topics", n.id)
			}
		}
		c.start(leader.id)
		c.eventually(30*time.Second, "both members have caught up", func() bool { return victim.producers("topic49") == "nsqd" && behind.producers("topic49") == "nsqd" })
	})
}

func TestGracefulStopTransfersLeadershipAndKeepsProducersListed(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		s := c.connect(leader, "nsqd")
		c.register(s, "orders", "")
		other := c.followers()[0]
		c.stop(leader.id)
		begun := time.Now()
		if _, err := other.do(t.Context(), fsm.CreateTopic("next")); err != nil {
			t.Fatalf("the first write after a graceful stop: %v", err)
		}
		if took := time.Since(begun); took > 100*time.Millisecond {
			t.Errorf("writes stalled for %v, want at most 100ms", took)
		}
		c.awaitProducers(time.Second, "orders", "nsqd")
		c.start(leader.id)
		c.eventually(5*time.Second, "%s is ready", func() bool { return leader.reads.ready.Load() }, leader.id)
		back := c.connect(leader, "nsqd")
		c.register(back, "orders", "")
		c.must(leader.do(t.Context(), fsm.FinishReplay(back.id.Serial)))
		time.Sleep(time.Minute)
		c.awaitProducers(0, "orders", "nsqd")
	})
}

func TestGracefulStopEndsNoSessionWhileItDrains(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.followers()[0]
		s := c.connect(n, "nsqd")
		c.register(s, "orders", "")
		n.Leave(t.Context())
		n.sessions.hold(s.id, false) // the server closes its connections, and then waits for HTTP requests
		time.Sleep(leaveTimeout)
		c.kill(n.id)
		c.awaitProducers(time.Second, "orders", "nsqd")
	})
}

// hangingDisk is an in-memory log whose writes can be blocked.
type hangingDisk struct {
	raftguard.Backend
	hang chan struct{} // writes block while it is full
}

func (d *hangingDisk) StoreLogs(logs []*raft.Log) error {
	d.hang <- struct{}{}
	<-d.hang
	return d.Backend.StoreLogs(logs)
}

func TestGracefulStopOfALeaderWhoseDiskHangsIsBounded(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.inBubble(func() {
		disks := make(map[string]*hangingDisk)
		for _, id := range c.ids {
			store := storage.Memory(id)
			disks[id] = &hangingDisk{raft.NewInmemStore(), make(chan struct{}, 1)}
			store.Log = raftguard.NewStore(disks[id], id, func(error) {})
			c.nodes[id] = &testNode{id: id, store: store}
			c.start(id)
		}
		leader := c.leader()
		disk := disks[leader.id]
		disk.hang <- struct{}{}
		leader.do(c.t.Context(), fsm.CreateTopic("orders"))

		ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
		defer cancel()
		begun, left := time.Now(), make(chan struct{})
		go func() { defer close(left); leader.Leave(ctx) }()
		select {
		case <-left:
			c.t.Logf("Leave returned after %v", time.Since(begun))
		case <-time.After(leaveTimeout + time.Second):
			c.t.Errorf("Leave has not returned after %v, want at most %v", time.Since(begun), leaveTimeout)
		}
		<-disk.hang // lets the member close
		<-left
		time.Sleep(time.Second)
	})
}

func TestWaitersAreNotifiedOfALeaderAfterAMissedObservation(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.followers()[0]
		changed := n.quorum.leading.wait()
		// Simulate a leader that was known before the observer was registered, or an observation that
		// Raft dropped.
		n.quorum.lastLeader.Store(new(raft.ServerID))
		select {
		case <-changed:
		case <-time.After(time.Second):
			t.Error("a waiter was not notified within 1s although a leader is known")
		}
	})
}

func TestPartitionOfAllMembersEndsNoSession(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		s := c.connect(c.followers()[0], "nsqd")
		c.register(s, "orders", "")
		for _, id := range c.ids {
			c.net.Isolate(id)
		}
		time.Sleep(10 * time.Minute)
		c.net.Heal()
		c.leader()
		time.Sleep(10 * time.Second)
		c.awaitProducers(0, "orders", "nsqd")
	})
}

func TestMemberPartitionedBeyondTheGracePeriodNeedsNewSessions(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.followers()[0]
		s := c.connect(n, "nsqd")
		c.register(s, "orders", "")
		c.net.Isolate(n.id)
		time.Sleep(time.Minute)
		if got := c.leader().producers("orders"); got != "" {
			t.Errorf("the leader lists %q a minute after the partition began, want no producer", got)
		}
		c.net.Heal()
		c.leader()
		c.awaitProducers(15*time.Second, "orders", "") // Raft backs off for up to 10s
		if r, err := n.do(t.Context(), fsm.Register(s.id.Serial, "orders", "")); r != fsm.ResultNoSession {
			t.Errorf("registration of an ended session: %v, %v, want no-session", r, err)
		}
		c.register(c.connect(n, "nsqd"), "orders", "")
		for begun := time.Now(); time.Since(begun) < time.Minute; time.Sleep(5 * time.Second) {
			c.awaitProducers(time.Second, "orders", "nsqd")
		}
		for _, l := range n.View().Lives() {
			if l.Orphaned {
				t.Errorf("%s is still orphaned after the partition", l.Node)
			}
		}
	})
}

func TestSessionWithoutAConnectionIsEnded(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.followers()[0]
		s := c.connect(n, "nsqd")
		c.register(s, "orders", "")
		n.sessions.hold(s.id, false) // as if its EndSession had been lost
		c.awaitProducers(3*time.Second, "orders", "")
	})
}

func TestConsistentReadIncludesWritesAcknowledgedByAnotherMember(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		nodes := append(c.followers(), c.leader())
		for i := range 30 {
			topic := fmt.Sprintf("topic%d", i)
			writer, reader := nodes[i%3], nodes[(i+1)%3]
			c.must(writer.do(t.Context(), fsm.CreateTopic(topic)))
			v, err := reader.Consistent(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if v.Topic(topic) == nil {
				t.Fatalf("%s does not show %s, which %s has acknowledged", reader.id, topic, writer.id)
			}
			own, err := writer.Readable(t.Context())
			if err != nil || own.Topic(topic) == nil {
				t.Fatalf("%s does not show its own write: %v", writer.id, err)
			}
		}
	})
}

func TestStalenessIsNeverUnderstated(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, cut := c.leader(), c.followers()[0]
		c.net.Isolate(cut.id)
		since := time.Now()
		for i := range 40 {
			c.must(leader.do(t.Context(), fsm.CreateTopic(fmt.Sprintf("topic%d", i))))
			time.Sleep(50 * time.Millisecond)
			if f := cut.Freshness(); f.Stale >= 0 && f.Stale < time.Since(since) {
				t.Fatalf("after a partition of %v the reported staleness is only %v", time.Since(since), f.Stale)
			}
		}
	})
}

func TestIdleFollowerStaysFresh(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.followers()[0]
		time.Sleep(30 * time.Second)
		if f := n.Freshness(); !f.LeaderKnown || f.Stale < 0 || f.Stale > time.Second {
			t.Errorf("an idle follower reports %+v, want a leader and a staleness of at most 1s", f)
		}
	})
}

func TestStaleMemberFailsReadinessButServesLookups(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		cut, leader := c.followers()[0], c.leader()
		// A follower learns the number of live voters from its lease renewals.
		c.eventually(3*time.Second, "%s is healthy, and it and the leader report a failure tolerance of 1", func() bool {
			return cut.report.healthy() && cut.Stats().FailureTolerance == 1 && leader.Stats().FailureTolerance == 1
		}, cut.id)
		c.net.Isolate(cut.id)
		time.Sleep(readyStale + time.Second)
		if cut.report.healthy() {
			t.Errorf("after a partition of %v the checks are %v, want one to fail", readyStale+time.Second, cut.Health())
		}
		if _, err := cut.Readable(t.Context()); err != nil {
			t.Errorf("lookup on the partitioned member: %v", err)
		}
		if got := leader.ClusterStatus(t.Context()).FailureTolerance; got != 0 {
			t.Errorf("the failure tolerance is %d with one of three members partitioned, want 0", got)
		}
		c.net.Heal()
		c.eventually(5*time.Second, "%s is healthy again", cut.report.healthy, cut.id)
	})
}

func TestSessionsOfAKilledMemberEndTogether(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		owner := c.followers()[0]
		const nsqds = 4*endChunk + 1
		for i := range nsqds {
			c.register(c.connect(owner, fmt.Sprintf("nsqd%d", i)), "orders", "")
		}
		c.kill(owner.id)
		leader := c.leader()
		listed := func() int { return len(leader.View().Topic("orders").Producers()) }
		time.Sleep(44 * time.Second)
		if got := listed(); got != nsqds {
			t.Fatalf("%d producers are listed within the grace period, want %d", got, nsqds)
		}
		c.eventually(3*time.Second, "all producers are removed", func() bool { return listed() == 0 })
	})
}
