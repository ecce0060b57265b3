package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// The comparison of registry hashes would also stop this member, but only after it has lost the entry.
func TestDeletingAnAppliedEntryIsFatal(t *testing.T) {
	l, failures := logAfterSnapshot(t), 0
	l.fatal = func(error) { failures++ }
	if err := l.DeleteRange(11, 12); err == nil || failures != 1 {
		t.Errorf("delete the applied entry 11: %v and %d fatal errors, want an error and one", err, failures)
	}
	if err := l.DeleteRange(12, 12); err != nil {
		t.Errorf("delete the unapplied entry 12: %v", err)
	}
	if last, err := l.LastIndex(); last != 11 || err != nil {
		t.Errorf("the log ends at %d, %v; want 11", last, err)
	}
}

func TestTunerChangesTheTimeoutOfARunningElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := &Options{HeartbeatTimeout: time.Second, ElectionTimeout: time.Second}
		conf := raft.DefaultConfig()
		conf.LocalID = "n1"
		conf.HeartbeatTimeout = opts.HeartbeatTimeout
		conf.ElectionTimeout = time.Hour
		conf.Logger = hclog.NewNullLogger()
		_, own := raft.NewInmemTransport("n1")
		_, peer := raft.NewInmemTransport("n2")
		own.Connect("n2", peer)
		store := raft.NewInmemStore()
		r, err := raft.NewRaft(conf, new(raft.MockFSM), store, store, raft.NewInmemSnapshotStore(), own)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { r.Shutdown().Error() }()
		servers := []raft.Server{{ID: "n1", Address: "n1"}, {ID: "n2", Address: "n2"}}
		if err := r.BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
			t.Fatal(err)
		}
		refusePreVote := func(round string) {
			t.Helper()
			select {
			case rpc := <-peer.Consumer():
				rpc.Respond(&raft.RequestPreVoteResponse{Term: 1}, nil)
			case <-time.After(time.Minute):
				t.Fatalf("the %s round of pre-votes did not begin within a minute", round)
			}
		}

		refusePreVote("first")
		synctest.Wait()
		tuner := &tuner{
			raft: r, quorum: new(quorum), transfers: new(transferWatch), opts: opts, log: conf.Logger,
			needed: func() (heartbeat, election time.Duration) { return 0, 0 },
		}
		if err := tuner.tune(); err != nil {
			t.Fatal(err)
		}
		refusePreVote("second")
	})
}
