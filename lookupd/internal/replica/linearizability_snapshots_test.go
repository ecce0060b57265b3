package replica

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/seeded"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// This file adds faults during and just after the transfer of a snapshot to the drills of
// linearizability_test.go. The members store their state in real files. These invariants are added:
//
//   - Writes resume within 5 s after the sender has failed, although the quorum needs the receiver.
//   - After a fault, every member catches up and receives at most maxSnapshotsAfterFault snapshots.
//   - Log entries with the same index and term are equal on all members.

// maxSnapshotsAfterFault allows for one repeated transfer, and one from another leader.
const maxSnapshotsAfterFault = 2

// ballastBytes is the minimum size of a snapshot after addBallast.
const ballastBytes = 48 << 10

// A moment is a step of a catch-up by snapshot.
type moment string

const (
	midTransfer      moment = "during the transfer"
	snapshotResponse moment = "at the response to the snapshot"
	entriesRequest   moment = "at the first entries"
	entriesResponse  moment = "at the response to the first entries"
)

// A snapshotTap observes the Raft connections of a cluster, and holds one of them at a chosen moment.
type snapshotTap struct {
	mu    sync.Mutex
	sent  map[string]int // the number of snapshots, by receiver
	armed *hold          // nil: none
}

// A hold stops the catch-up of one member until release is called.
type hold struct {
	receiver string
	at       moment
	before   int // snapshots sent to the receiver before the hold was armed

	reached chan struct{} // closed when conn is set
	conn    *tappedConn
	resume  chan struct{}
	release func()
}

func (c *testCluster) tapSnapshots() *snapshotTap {
	tap := &snapshotTap{sent: make(map[string]int)}
	c.wrap = func(conn net.Conn, from, address string) net.Conn {
		to, _, _ := strings.Cut(address, ":")
		return &tappedConn{Conn: conn, tap: tap, from: from, to: to}
	}
	return tap
}

func (s *snapshotTap) count(receiver string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sent[receiver]
}

func (s *snapshotTap) arm(receiver string, at moment) *hold {
	h := &hold{receiver: receiver, at: at, before: s.count(receiver), reached: make(chan struct{}), resume: make(chan struct{})}
	h.release = sync.OnceFunc(func() { close(h.resume) })
	s.mu.Lock()
	defer s.mu.Unlock()
	s.armed = h
	return h
}

func (h *hold) await(t *testing.T) {
	t.Helper()
	select {
	case <-h.reached:
		time.Sleep(5 * time.Millisecond) // the data before the hold arrives
	case <-time.After(20 * time.Second):
		t.Fatalf("the catch-up of %s did not stop %s", h.receiver, h.at)
	}
}

// A tappedConn recognizes Raft's requests by the names of their fields, which MessagePack includes.
type tappedConn struct {
	net.Conn
	tap      *snapshotTap
	from, to string
	response moment // of the next Read; guarded by tap.mu
}

func (c *tappedConn) Write(p []byte) (int, error) {
	var at moment
	c.tap.mu.Lock()
	switch {
	case bytes.Contains(p, []byte("SnapshotVersion")):
		c.tap.sent[c.to]++
		c.response = snapshotResponse
	case c.response == snapshotResponse:
		at = midTransfer
	case bytes.Contains(p, []byte("AppendedAt")):
		at, c.response = entriesRequest, entriesResponse
	}
	c.tap.mu.Unlock()
	if at == "" {
		return c.Conn.Write(p)
	}

	n, err := c.Conn.Write(p[:len(p)/2])
	if err != nil {
		return n, err
	}
	c.pass(at)
	m, err := c.Conn.Write(p[n:])
	return n + m, err
}

func (c *tappedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.tap.mu.Lock()
	at := c.response
	c.response = ""
	c.tap.mu.Unlock()
	if err == nil && c.pass(at) {
		// The response is lost if the connection has timed out or closed meanwhile.
		if _, err := c.Conn.Read(nil); err != nil {
			return 0, err
		}
	}
	return n, err
}

// pass waits for the release if the tap is armed for this moment, and reports whether it has waited.
func (c *tappedConn) pass(at moment) bool {
	c.tap.mu.Lock()
	h := c.tap.armed
	held := h != nil && h.at == at && h.receiver == c.to && c.tap.sent[c.to] > h.before
	if held {
		c.tap.armed = nil
	}
	c.tap.mu.Unlock()
	if held {
		h.conn = c
		close(h.reached)
		<-h.resume
	}
	return held
}

// useFiles makes the members store their state in files, which each start opens again.
func (c *testCluster) useFiles(store storage.LogStore) {
	dirs := make(map[string]string)
	c.reopen = true
	c.disk = func(id string) *storage.Store {
		if c.nodes[id].store == nil { // new or wiped
			dirs[id] = memoryDir(c.t)
		}
		s, err := storage.Open(store, dirs[id], id, func(err error) { c.t.Error(err) }, NewMetrics().Fsync, hclog.NewNullLogger())
		if err != nil {
			c.t.Fatalf("open the data directory of %s: %v", id, err)
		}
		return s
	}
}

// addBallast creates topics whose names have size bytes in all.
func (c *testCluster) addBallast(size int) {
	leader := c.leader()
	var proposals []*Proposal
	for i := range size / 64 {
		proposals = append(proposals, leader.Submit(c.t.Context(), fsm.CreateTopic(fmt.Sprintf("%064d", i))))
	}
	for _, p := range proposals {
		c.must(p.Wait())
	}
}

// outrun commits entries and compacts the logs of the running members, so that a stopped member needs a
// snapshot. Each log keeps trailing entries from before its snapshot.
func (c *testCluster) outrun(trailing int) {
	var longest uint64
	for _, n := range c.nodes {
		longest = max(longest, n.raft.LastIndex())
	}
	for c.leader().View().Index() < longest+uint64(trailing)+3 {
		c.writable(c.leader())
	}
	time.Sleep(100 * time.Millisecond)
	c.compactLogs(trailing)
}

// compactLogs compacts the logs of the running members. It omits a snapshot that could replace a longer
// log, after which the receiver exits; see "Catching up by snapshot" in DESIGN.md, and
// TestSnapshotThatReplacesALongerLogIsFatal.
func (c *testCluster) compactLogs(trailing int) {
	for _, n := range c.followersOf(nil) {
		replacesLongerLog := slices.ContainsFunc(c.ids, func(id string) bool {
			other := c.nodes[id]
			return other.quorum.lastTerm() != n.quorum.lastTerm() && other.raft.LastIndex() > n.View().Index()
		})
		if !replacesLongerLog {
			n.logs.trailing.Store(int64(trailing))
			n.Snapshot(c.t.Context()) // a member that lags may have nothing to store
		}
	}
}

// A mishap happens while a hold stops a catch-up. do returns after it has ended the fault.
type mishap struct {
	name string
	do   func(d *drill, rng *rand.Rand, h *hold)
}

var silentSender = mishap{"a silent sender", func(d *drill, _ *rand.Rand, h *hold) {
	d.net.Isolate(h.conn.from)
	d.commitWithoutSender(h)
}}

var mishaps = []mishap{
	{"a closed connection", func(_ *drill, _ *rand.Rand, h *hold) { h.conn.Close() }},
	{"a delay", func(_ *drill, rng *rand.Rand, _ *hold) {
		time.Sleep([]time.Duration{1500 * time.Millisecond, 11 * time.Second}[rng.IntN(2)])
	}},
	{"newer snapshots and a closed connection", func(d *drill, _ *rand.Rand, h *hold) {
		d.outrun(0)
		h.conn.Close()
	}},
	{"the receiver's compaction and a closed connection", func(d *drill, _ *rand.Rand, h *hold) {
		d.nodes[h.receiver].logs.trailing.Store(0)
		d.nodes[h.receiver].Snapshot(d.t.Context())
		h.conn.Close()
	}},
	silentSender,
	{"a killed sender", func(d *drill, _ *rand.Rand, h *hold) {
		d.net.Kill(h.conn.from)
		h.release()
		d.kill(h.conn.from)
		d.commitWithoutSender(h)
		d.start(h.conn.from)
	}},
	{"a killed receiver", func(d *drill, rng *rand.Rand, h *hold) { d.restart(rng, h.receiver) }},
	{"an isolated receiver", func(d *drill, rng *rand.Rand, h *hold) {
		d.net.Isolate(h.receiver)
		h.release()
		d.pause(rng, 3*time.Second)
		d.net.Heal()
	}},
	{"a slow link and a leadership transfer", func(d *drill, rng *rand.Rand, h *hold) {
		defer d.net.SlowRoutes(ballastBytes, nsqtest.Route{From: h.conn.from, To: h.receiver})()
		h.release()
		d.nodes[h.conn.from].Transfer(d.t.Context(), "")
		d.pause(rng, 2*time.Second)
	}},
}

// commitWithoutSender checks that a bare quorum that includes the receiver commits in time, and then heals
// the network.
func (d *drill) commitWithoutSender(h *hold) {
	others := slices.DeleteFunc(slices.Clone(d.ids), func(id string) bool { return id == h.conn.from || id == h.receiver })
	for _, id := range others[len(d.ids)/2:] {
		d.net.Isolate(id)
	}
	if took := d.writable(d.nodes[others[0]]); took > 5*time.Second {
		d.t.Errorf("writes resumed %v after the sender had failed, want at most 5s", took)
	}
	d.net.Heal()
}

// snapshotFault returns the fault that makes a member catch up by snapshot, and disrupts that with m.
func snapshotFault(m mishap, at moment) fault {
	name := m.name + " " + string(at)
	return fault{name, func(d *drill, rng *rand.Rand) {
		defer func() {
			if d.t.Failed() {
				d.t.Log("the last fault was", name)
			}
		}()

		// An isolated leader appends entries that the snapshot must replace.
		receiver := d.any(rng)
		d.net.Isolate(receiver)
		d.pause(rng, 200*time.Millisecond)
		d.kill(receiver)
		d.net.Heal()
		d.outrun(rng.IntN(4))
		for range 1 + rng.IntN(4) {
			d.writable(d.leader())
		}

		h := d.tap.arm(receiver, at)
		defer h.release()
		d.start(receiver)
		h.await(d.t)
		m.do(d, rng, h)
		d.checkCatchUp(d.tap, h.release)
		d.compareLogs()
	}}
}

// checkCatchUp calls repair, and checks that the running members then apply a new entry after few snapshots.
func (c *testCluster) checkCatchUp(tap *snapshotTap, repair func()) {
	c.t.Helper()
	before := make(map[string]int)
	for _, id := range c.ids {
		before[id] = tap.count(id)
	}
	repair()

	leader := c.leader()
	c.writable(leader)
	index := leader.View().Index()
	for _, n := range c.followersOf(nil) {
		id := n.id
		c.eventually(15*time.Second, "%s has caught up", func() bool {
			if sent := tap.count(id) - before[id]; sent > maxSnapshotsAfterFault {
				c.t.Fatalf("%s has received %d snapshots since the fault ended", id, sent)
			}
			return n.View().Index() >= index
		}, id)
	}
}

// compareLogs checks that the running members have stored equal entries at each index and term.
func (c *testCluster) compareLogs() {
	c.t.Helper()
	seen := make(map[[2]uint64]raft.Log)
	for _, n := range c.followersOf(nil) {
		first, _ := n.store.Log.FirstIndex()
		for index := first; index <= n.raft.LastIndex(); index++ {
			var entry raft.Log
			if n.store.Log.GetLog(index, &entry) != nil {
				continue
			}
			key := [2]uint64{index, entry.Term}
			if other, ok := seen[key]; ok && (other.Type != entry.Type || !bytes.Equal(other.Data, entry.Data)) {
				c.t.Errorf("entry %d of term %d on %s differs from another member's", index, entry.Term, n.id)
			}
			seen[key] = entry
		}
	}
}

var snapshotSeeds = flag.Uint64("snapshot.seeds", 1, "number of seeds for TestCatchUpBySnapshotSurvivesFaults")

// Each seed distributes all combinations of a mishap and a moment, and the other drills' faults, among the
// cluster sizes and log stores.
func TestCatchUpBySnapshotSurvivesFaults(t *testing.T) { testCatchUpBySnapshot(t, sampleCases) }

func testCatchUpBySnapshot(t *testing.T, set caseSet) {
	t.Parallel()
	for seed := range *snapshotSeeds {
		drills := []*drill{
			{members: 3, files: storage.LogStoreWAL}, {members: 3, files: storage.LogStoreBoltDB},
			{members: 5, files: storage.LogStoreWAL}, {members: 5, files: storage.LogStoreBoltDB},
		}
		rng := seeded.Rand(t, seed, 0)
		for _, m := range mishaps {
			order := rng.Perm(len(drills))
			for i, at := range []moment{midTransfer, snapshotResponse, entriesRequest, entriesResponse} {
				d := drills[order[i]]
				d.faults = append(d.faults, snapshotFault(m, at))
			}
		}
		for _, f := range allFaults {
			d := drills[rng.IntN(len(drills))]
			d.faults = append(d.faults, fault{f.name, func(d *drill, rng *rand.Rand) {
				f.do(d, rng)
				d.checkCatchUp(d.tap, func() {})
			}})
		}

		for i, d := range drills {
			d.seed, d.length, d.oneRound, d.think = rng.Uint64(), time.Hour, true, 400*time.Millisecond
			if !set.has(i, len(drills)) {
				continue
			}
			t.Run(fmt.Sprintf("seed %d, %d members, %s", seed, d.members, d.files), func(t *testing.T) {
				t.Parallel()
				reportProblems(t, d.run(t))
			})
		}
	}
}

func TestSilentSenderOfASnapshotBlocksNoElection(t *testing.T) {
	t.Parallel()
	for _, members := range []int{3, 5} {
		d := &drill{members: members, files: storage.LogStoreWAL, length: time.Hour, oneRound: true, think: 400 * time.Millisecond}
		d.faults = []fault{snapshotFault(silentSender, midTransfer)}
		reportProblems(t, d.run(t))
	}
}
