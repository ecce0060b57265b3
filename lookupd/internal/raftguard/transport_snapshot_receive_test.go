package raftguard_test

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd/internal/raftguard"
)

// The check of a snapshot reads the log, so Raft must not be appending to it.
func TestSnapshotIsCheckedAfterAnEarlierAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		conf := raftConfig("n1")
		conf.HeartbeatTimeout = time.Hour // n1 stays a follower
		conf.ElectionTimeout = time.Hour
		store := &gatedStore{InmemStore: raft.NewInmemStore()}
		n1 := startNode(t, conf, newTransport(t, network, "n1"), store)
		var checkedAt atomic.Uint64
		n1.trans.CheckSnapshots(func(*raft.InstallSnapshotRequest) error {
			checkedAt.Store(n1.raft.LastIndex())
			return raftguard.ErrSnapshotRedundant
		})
		gate := store.hold()

		n2 := newTransport(t, network, "n2")
		var requests sync.WaitGroup
		requests.Go(func() {
			req := &raft.AppendEntriesRequest{
				RPCHeader: header("n2"), Term: 2, PrevLogEntry: 1, PrevLogTerm: 1,
				Entries: []*raft.Log{{Index: 2, Term: 2, Type: raft.LogNoop}},
			}
			if err := n2.AppendEntries("n1", address("n1"), req, new(raft.AppendEntriesResponse)); err != nil {
				t.Errorf("append the entry: %v", err)
			}
		})
		synctest.Wait() // n1 is storing the entry
		requests.Go(func() {
			req := &raft.InstallSnapshotRequest{RPCHeader: header("n2"), Term: 2, LastLogIndex: 2, LastLogTerm: 2, Size: 4}
			if err := n2.InstallSnapshot("n1", address("n1"), req, new(raft.InstallSnapshotResponse), strings.NewReader("data")); err != nil {
				t.Errorf("send the snapshot: %v", err)
			}
		})
		synctest.Wait() // n1 has received the snapshot
		close(gate)
		requests.Wait()

		if last := checkedAt.Load(); last != 2 {
			t.Errorf("the snapshot was checked while the log ended at entry %d, want 2", last)
		}
	})
}
