package raftguard_test

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd/internal/raftguard"
)

// These tests guard changes that doc.go lists. Most run a real Raft, so that they also fail if an upgrade
// of hashicorp/raft breaks an assumption of the change.

// passiveConfig returns the configuration of a server that starts no election on its own.
func passiveConfig(id raft.ServerID) *raft.Config {
	conf := raftConfig(id)
	conf.HeartbeatTimeout = time.Hour
	conf.ElectionTimeout = time.Hour
	return conf
}

// termDisk is an in-memory backend whose writes of the term can be slow, or fail for lack of space.
type termDisk struct {
	*raft.InmemStore
	latency atomic.Int64 // a time.Duration
	full    atomic.Bool
}

func newTermDisk(latency time.Duration) *termDisk {
	d := &termDisk{InmemStore: raft.NewInmemStore()}
	d.latency.Store(int64(latency))
	return d
}

func (d *termDisk) SetUint64(key []byte, value uint64) error {
	if d.full.Load() {
		return raftguard.ErrNoRoom
	}
	time.Sleep(time.Duration(d.latency.Load()))
	return d.InmemStore.SetUint64(key, value)
}

// newTransportWithStore returns a transport that observes the writes of store.
func newTransportWithStore(t *testing.T, network *nsqtest.Network, id raft.ServerID, store *raftguard.Store) *raftguard.Transport {
	t.Helper()
	trans := raftguard.NewTransport(id, listen(t, network, id), store, hclog.NewNullLogger())
	t.Cleanup(func() { trans.Close() })
	return trans
}

// If Raft counted the entries that it had offered, it would commit entries that only the leader has.
func TestLeaderCommitsOnlyTheEntriesOfAShortenedRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		store := &gatedStore{InmemStore: raft.NewInmemStore()}
		leader := startNode(t, raftConfig("n1"), newTransport(t, network, "n1"), raft.NewInmemStore())
		follower := startNode(t, passiveConfig("n2"), newTransport(t, network, "n2"), store)
		leaderOf(t, []*node{leader})

		// The large entries accumulate while the follower stores the first one.
		gate := store.hold()
		defer close(gate)
		leader.raft.Apply([]byte("first"), 0)
		synctest.Wait()
		for range 8 {
			leader.raft.Apply(make([]byte, 60<<10), 0)
		}
		synctest.Wait()
		for range 2 {
			gate <- nil
			synctest.Wait()
		}

		stored := follower.raft.LastIndex()
		if last := leader.raft.LastIndex(); stored >= last {
			t.Fatalf("the follower has %d of %d entries, want a shortened request", stored, last)
		}
		if committed := leader.raft.CommitIndex(); committed != stored {
			t.Errorf("the leader has committed entry %d, want the follower's last entry, %d", committed, stored)
		}
	})
}

func TestOnlyAFailedWriteOfTheFollowerIsAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		disk := &gatedStore{InmemStore: raft.NewInmemStore()}
		startNode(t, passiveConfig("n1"), newTransport(t, network, "n1"), disk)
		gate := disk.hold()
		go func() { gate <- errors.New("the disk is full") }()

		n2 := newTransport(t, network, "n2")
		for _, tt := range []struct {
			name                   string
			previous, previousTerm uint64
			wantError              bool
		}{
			{"lacks the previous entry", 5, 1, false},
			{"has another previous entry", 1, 2, false},
			{"cannot store the entry", 1, 1, true},
		} {
			req := &raft.AppendEntriesRequest{
				RPCHeader: header("n2"), Term: 2, PrevLogEntry: tt.previous, PrevLogTerm: tt.previousTerm,
				Entries: []*raft.Log{{Index: tt.previous + 1, Term: 2, Type: raft.LogNoop}},
			}
			var resp raft.AppendEntriesResponse
			if err := n2.AppendEntries("n1", address("n1"), req, &resp); resp.Success || (err != nil) != tt.wantError {
				t.Errorf("a follower that %s: %+v, %v; want a rejection, and an error: %t", tt.name, resp, err, tt.wantError)
			}
		}
	})
}

func TestRequestToTheOldAddressFailsDuringAnAddressChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		n1 := newTransport(t, network, "n1")
		for _, host := range []raft.ServerID{"old", "new"} {
			scripted(t, newTransport(t, network, host), func(req *raft.AppendEntriesRequest) (any, error) {
				return &raft.AppendEntriesResponse{Term: req.Term, Success: true}, nil
			})
		}
		send := func(host raft.ServerID) error {
			req := &raft.AppendEntriesRequest{RPCHeader: header("n1"), Term: 1, Entries: []*raft.Log{{Index: 1, Term: 1}}}
			return n1.AppendEntries("n2", address(host), req, new(raft.AppendEntriesResponse))
		}

		done := n1.ChangingAddress("n2", address("new"))
		if err := send("old"); err == nil {
			t.Error("a request to the old address succeeded during the change, want an error")
		}
		if err := send("new"); err != nil {
			t.Errorf("a request to the new address: %v", err)
		}
		done()
		if err := send("old"); err != nil {
			t.Errorf("a request to the old address after a change that failed: %v", err)
		}
	})
}

// dialRecorder is a stream that records the server ID of each dial.
type dialRecorder struct {
	stream
	dialed []raft.ServerID
}

func (d *dialRecorder) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	id, _ := raftguard.SplitAddress(address)
	d.dialed = append(d.dialed, id)
	return d.stream.Dial(address, timeout)
}

func TestServersAtOneAddressShareNoConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		scripted(t, newTransport(t, network, "n2"), func(*raft.AppendEntriesRequest) (any, error) {
			return new(raft.AppendEntriesResponse), nil
		})
		recorder := &dialRecorder{stream: listen(t, network, "n1")}
		n1 := raftguard.NewTransport("n1", recorder, nil, hclog.NewNullLogger())
		defer n1.Close()
		for _, id := range []raft.ServerID{"old", "old", "new"} {
			if err := n1.AppendEntries(id, address("n2"), new(raft.AppendEntriesRequest), new(raft.AppendEntriesResponse)); err != nil {
				t.Fatal(err)
			}
		}
		if want := []raft.ServerID{"old", "new"}; !slices.Equal(recorder.dialed, want) {
			t.Errorf("dialed %q, want %q", recorder.dialed, want)
		}
	})
}

// The only other voter saves the new term more slowly than the RPC timeout allows.
func TestVoteIsRequestedAgainAfterATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		disk := newTermDisk(0)
		candidate := startNode(t, passiveConfig("n1"), newTransport(t, network, "n1"), raft.NewInmemStore())
		startNode(t, passiveConfig("n2"), newTransport(t, network, "n2"), newStore(t, disk))
		disk.latency.Store(int64(1500 * time.Millisecond))
		if err := candidate.trans.Campaign(t.Context()); err != nil {
			t.Fatal(err)
		}
		select {
		case <-candidate.raft.LeaderCh():
		case <-time.After(time.Minute):
			t.Error("the candidate was not elected")
		}
	})
}

func TestRefusedPreVoteIsRepeatedWhileTheDiskIsSlow(t *testing.T) {
	for latency, wantRepeated := range map[time.Duration]bool{0: false, 100 * time.Millisecond: true} {
		synctest.Test(t, func(t *testing.T) {
			network := nsqtest.NewNetwork()
			conf := raftConfig("n1")
			conf.ElectionTimeout = time.Hour // Raft asks only once
			disk := newTermDisk(latency)
			store := newStore(t, disk)
			n1, n2 := newTransportWithStore(t, network, "n1", store), newTransport(t, network, "n2")
			n1.ExtendLease(conf.LeaderLeaseTimeout)
			startNode(t, conf, n1, store)

			(<-n2.Consumer()).RespChan <- raft.RPCResponse{Response: &raft.RequestPreVoteResponse{Term: 1}}
			repeated := false
			select {
			case rpc := <-n2.Consumer():
				_, repeated = rpc.Command.(*raft.RequestPreVoteRequest)
				rpc.Respond(&raft.RequestPreVoteResponse{Term: 1}, nil)
			case <-time.After(time.Second):
			}
			if repeated != wantRepeated {
				t.Errorf("with writes of %v, the pre-vote was repeated: %t, want %t", latency, repeated, wantRepeated)
			}
		})
	}
}

func TestPreVoteIsRefusedOnlyWhileItsElectionMayBeRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		store := newStore(t, newTermDisk(100*time.Millisecond))
		startNode(t, passiveConfig("n1"), newTransportWithStore(t, network, "n1", store), store)
		n2 := newTransport(t, network, "n2")
		preVote := func(term uint64, want bool, when string) {
			t.Helper()
			req := &raft.RequestPreVoteRequest{RPCHeader: header("n2"), Term: term, LastLogIndex: 1, LastLogTerm: 1}
			var resp raft.RequestPreVoteResponse
			if err := n2.RequestPreVote("n1", address("n1"), req, &resp); err != nil || resp.Granted != want || resp.Term != term {
				t.Errorf("%s: %+v, %v; want granted %t in term %d", when, resp, err, want, term)
			}
		}

		if err := store.Stable(nil, hclog.NewNullLogger()).SetUint64([]byte("CurrentTerm"), 2); err != nil {
			t.Fatal(err)
		}
		preVote(2, false, "just after the term was saved")
		preVote(3, true, "for the next term")
		time.Sleep(time.Second)
		preVote(2, true, "after the election's writes must have ended")
	})
}

func TestNominatedFollowerIsElected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		leader := startNode(t, raftConfig("n1"), newTransport(t, network, "n1"), raft.NewInmemStore())
		follower := startNode(t, passiveConfig("n2"), newTransport(t, network, "n2"), raft.NewInmemStore())
		leaderOf(t, []*node{leader})
		if err := leader.trans.Nominate("n2", address("n2")); err != nil {
			t.Fatal(err)
		}
		select {
		case <-follower.raft.LeaderCh():
		case <-time.After(time.Minute):
			t.Error("the follower was not elected")
		}
	})
}

func TestRedundantSnapshotIsConfirmedButNotInstalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		n1 := startNode(t, passiveConfig("n1"), newTransport(t, network, "n1"), raft.NewInmemStore())
		n1.trans.CheckSnapshots(func(*raft.InstallSnapshotRequest) error { return raftguard.ErrSnapshotRedundant })

		// Raft would return an error for this data.
		req := &raft.InstallSnapshotRequest{RPCHeader: header("n2"), Term: 1, LastLogIndex: 1, LastLogTerm: 1, Size: 4}
		var resp raft.InstallSnapshotResponse
		err := newTransport(t, network, "n2").InstallSnapshot("n1", address("n1"), req, &resp, strings.NewReader("data"))
		if err != nil || !resp.Success || n1.raft.AppliedIndex() != 0 {
			t.Errorf("got %+v, %v and the applied index %d; want success and 0", resp, err, n1.raft.AppliedIndex())
		}
	})
}

// Store recognizes a vote by the keys that Raft uses for it.
func TestRaftRepeatsAStoredVoteUntilItIsSealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		backend := raft.NewInmemStore()
		store := newStore(t, backend)
		startNode(t, passiveConfig("n1"), newTransport(t, network, "n1"), store)
		n2 := newTransport(t, network, "n2")
		requestVote := func(term uint64, want bool, when string) {
			t.Helper()
			req := &raft.RequestVoteRequest{RPCHeader: header("n2"), Term: term, LastLogIndex: 1, LastLogTerm: 1}
			var resp raft.RequestVoteResponse
			if err := n2.RequestVote("n1", address("n1"), req, &resp); err != nil || resp.Granted != want {
				t.Errorf("%s: %+v, %v; want granted %t", when, resp, err, want)
			}
		}

		requestVote(2, true, "the first request")
		if record, err := backend.Get([]byte("LastVote")); string(record) != "\x00\x00\x00\x00\x00\x00\x00\x02n2:4162" {
			t.Errorf("the record of the vote is %q, %v; want term 2 and n2:4162", record, err)
		}
		requestVote(2, true, "the repeated request")
		store.SealVote()
		requestVote(2, false, "after SealVote")
		requestVote(3, true, "in the next term")
	})
}

func TestRaftStartsAndShutsDownOnAFullDiskWithoutUsingAnUnsavedTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		conf, disk := passiveConfig("n1"), newTermDisk(0)
		store := newStore(t, disk)
		trans := newTransport(t, network, "n1")
		snapshots := raft.NewInmemSnapshotStore()
		if err := raft.BootstrapCluster(conf, store, store, snapshots, trans, configuration()); err != nil {
			t.Fatal(err)
		}

		disk.full.Store(true)
		stop := make(chan struct{})
		blocked := time.AfterFunc(time.Minute, func() { disk.full.Store(false) })
		r, err := raft.NewRaft(conf, new(raft.MockFSM), store, store.Stable(stop, hclog.NewNullLogger()), snapshots, trans)
		if err != nil {
			t.Fatal(err)
		}
		if !blocked.Stop() {
			t.Error("NewRaft waited for disk space")
		}

		var resp raft.AppendEntriesResponse
		req := &raft.AppendEntriesRequest{RPCHeader: header("n2"), Term: 2}
		if err := newTransport(t, network, "n2").AppendEntries("n1", address("n1"), req, &resp); err == nil {
			t.Errorf("a heartbeat of a new term got the response %+v, want none", resp)
		}
		close(stop)
		(&node{id: "n1", raft: r}).shutdown(t)
		if term := r.CurrentTerm(); term != 1 {
			t.Errorf("Raft has term %d, want the saved term, 1", term)
		}
	})
}

// slowData yields one byte per second.
type slowData struct{}

func (slowData) Read(p []byte) (int, error) {
	time.Sleep(time.Second)
	return copy(p, "x"), nil
}

func TestSnapshotWaitsForAnEarlierTransferToThePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		n1, n2 := newTransport(t, network, "n1"), newTransport(t, network, "n2")
		var senders sync.WaitGroup
		defer senders.Wait()
		send := func(term uint64, size int64) {
			senders.Go(func() {
				req := &raft.InstallSnapshotRequest{RPCHeader: header("n1"), Term: term, LastLogIndex: 9, LastLogTerm: 1, Size: size}
				err := n1.InstallSnapshot("n2", address("n2"), req, new(raft.InstallSnapshotResponse), io.LimitReader(slowData{}, size))
				if err != nil {
					t.Errorf("the snapshot of term %d: %v", term, err)
				}
			})
			synctest.Wait()
		}
		send(1, 3)
		send(2, 1) // it would arrive first if it were sent immediately

		var arrived []uint64
		for len(arrived) < 2 {
			rpc := <-n2.Consumer()
			if req, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok {
				arrived = append(arrived, req.Term)
				rpc.Respond(&raft.InstallSnapshotResponse{Term: req.Term, Success: true}, nil)
			} else {
				rpc.Respond(new(raft.AppendEntriesResponse), nil) // n2 lacks the snapshot's last entry
			}
		}
		if want := []uint64{1, 2}; !slices.Equal(arrived, want) {
			t.Errorf("the snapshots of the terms %d arrived in this order, want %d", arrived, want)
		}
	})
}

func TestRequestTimeoutGrowsForASlowPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		n1 := newTransport(t, network, "n1")
		var delay atomic.Int64
		scripted(t, newTransport(t, network, "n2"), func(req *raft.AppendEntriesRequest) (any, error) {
			time.Sleep(time.Duration(delay.Load()))
			return &raft.AppendEntriesResponse{Term: req.Term, Success: true}, nil
		})
		const ms = time.Millisecond
		for i, tt := range []struct {
			delay  time.Duration
			inTime bool
		}{{1500 * ms, false}, {600 * ms, true}, {600 * ms, true}, {1500 * ms, true}} {
			delay.Store(int64(tt.delay))
			req := &raft.AppendEntriesRequest{RPCHeader: header("n1"), Term: 1}
			if err := n1.AppendEntries("n2", address("n2"), req, new(raft.AppendEntriesResponse)); (err == nil) != tt.inTime {
				t.Errorf("request %d, answered after %v: %v, want a success: %t", i+1, tt.delay, err, tt.inTime)
			}
			time.Sleep(time.Second)
		}
	})
}

// Package replica uses this behaviour of Raft to give a running election a new timeout.
func TestLowerHeartbeatTimeoutRestartsTheElectionTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		conf := raftConfig("n1")
		conf.ElectionTimeout = time.Hour
		n2 := newTransport(t, network, "n2")
		n1 := startNode(t, conf, newTransport(t, network, "n1"), raft.NewInmemStore())
		beginsRound := func() bool {
			select {
			case rpc := <-n2.Consumer():
				rpc.Respond(&raft.RequestPreVoteResponse{Term: 1}, nil)
				return true
			case <-time.After(time.Minute):
				return false
			}
		}
		if !beginsRound() {
			t.Fatal("n1 did not become a candidate")
		}
		synctest.Wait() // Raft starts the timer after it has sent its requests

		next := n1.raft.ReloadableConfig()
		next.ElectionTimeout = time.Second
		for _, lower := range []time.Duration{0, time.Nanosecond} {
			next.HeartbeatTimeout -= lower
			if err := n1.raft.ReloadConfig(next); err != nil {
				t.Fatal(err)
			}
			if got, want := beginsRound(), lower > 0; got != want {
				t.Errorf("with a heartbeat timeout that is lower by %v, the election timer restarted: %t, want %t", lower, got, want)
			}
		}
	})
}
