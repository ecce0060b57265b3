package compat

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"nsqraft/interop/internal/harness"
)

// A storedReplica is the data of a primary, of its replica, and of the only nsqlookupd of their
// cluster, in the directories "primary", "replica" and "registry". The replica has no messages of
// its own. FreeAddr never returns the stored ports.
type storedReplica struct {
	Primary    string       // its ID
	Unfinished int          // messages in the copy, counted per channel
	Queues     storedQueues // of the replica after a failover
	Stopped    bool         // the primary has stopped gracefully, which prevents an automatic failover

	// Copied is set if the archive also has the directory "copied", a copy of the primary's data path.
	// A second nsqd ran on that copy while the primary was running, but never connected to the replica.
	Copied bool
}

// storedRegistry is the stored Raft configuration. A sole member does not dial its own address.
const storedRegistry = "n1=127.0.0.1:29462"

// open fails over to the stored replica in several ways. The replica must then deliver exactly the
// unfinished messages of each channel.
func (want *storedReplica) open(t *testing.T, name string) {
	scenarios := map[string]func(t *testing.T, dir string){
		"the primary and the registry are lost": want.failOverManually,
		"the primary returns before it is lost": want.mergeAndFailOver,
	}
	if !want.Stopped {
		scenarios["the primary is lost"] = want.failOverAutomatically
	}
	if want.Copied {
		scenarios["the copied data path replaces the primary"] = want.refuseCopiedDataPath
	}
	for scenario, failOver := range scenarios {
		t.Run(scenario, func(t *testing.T) {
			t.Parallel()
			want.Queues.open(t, func(t *testing.T) string {
				dir := harness.Unpack(t, name)
				failOver(t, dir)
				return filepath.Join(dir, "replica")
			}, nil)
		})
	}
}

func (want *storedReplica) failOverAutomatically(t *testing.T, dir string) {
	registry := startStoredRegistry(t, dir)
	replica := want.start(t, filepath.Join(dir, "replica"), nil, registry.TCP)
	want.awaitFailover(t, registry)
	replica.MustStop()
}

func (want *storedReplica) failOverManually(t *testing.T, dir string) {
	replica := want.start(t, filepath.Join(dir, "replica"), nil)
	harness.Eventually(t, harness.ReadyTimeout, "the copy is loaded", replica.ReportsReplication(fmt.Sprintf("Messages:%d}", want.Unfinished)))
	harness.MustSend(t, "POST", replica.HTTP, "/copies/take?id="+want.Primary, "")
	replica.MustStop()
}

func (want *storedReplica) mergeAndFailOver(t *testing.T, dir string) {
	registry := startStoredRegistry(t, dir)
	primary := want.start(t, filepath.Join(dir, "primary"), []string{"--copies=2", "--takeover-after=1s"}, registry.TCP)
	want.awaitRecord(t, registry, "the primary is registered", func(r storedRecord) bool { return r.Running })
	replica := want.start(t, filepath.Join(dir, "replica"), nil, registry.TCP)
	harness.Eventually(t, harness.ReadyTimeout, "the replica is in sync", primary.ReportsReplication("Own:{Complete:true"))
	primary.Kill()
	want.awaitFailover(t, registry)
	replica.MustStop()
}

// refuseCopiedDataPath needs the lineage in both copies.ledger and state.json. Without either, the
// new primary would merge the replica's messages, and the replica would deliver none.
func (want *storedReplica) refuseCopiedDataPath(t *testing.T, dir string) {
	registry := startStoredRegistry(t, dir)
	copied := want.start(t, filepath.Join(dir, "copied"), []string{"--copies=2"}, registry.TCP)
	want.awaitRecord(t, registry, "the new primary is registered", func(r storedRecord) bool { return r.Running })
	replica := want.start(t, filepath.Join(dir, "replica"), nil, registry.TCP)
	harness.Eventually(t, harness.ReadyTimeout, "the replica is in sync", copied.ReportsReplication("Own:{Complete:true"))
	if err := copied.Logs("the copy has messages of another process", 0)(); err != nil {
		t.Error(err)
	}
	replica.MustStop()
}

func startStoredRegistry(t *testing.T, dir string) *harness.Node {
	n := harness.NewSingleNode(t, filepath.Join(dir, "registry"))
	n.Restart("--initial-cluster=" + storedRegistry)
	harness.Eventually(t, harness.ReadyTimeout, "the registry is ready", n.Ready)
	return n
}

func (want *storedReplica) start(t *testing.T, data string, flags []string, lookupds ...string) *harness.NSQD {
	return harness.StartNSQDWith(t, "ours", slices.Concat(want.Queues.Flags, flags, []string{"--data-path=" + data}), lookupds...)
}

// A storedRecord is a part of the response to GET /replication.
type storedRecord struct {
	Running  bool
	Failover struct {
		Messages int
		Imported bool
	}
}

// awaitRecord waits until the primary's record satisfies ok, and returns it.
func (want *storedReplica) awaitRecord(t *testing.T, registry *harness.Node, what string, ok func(storedRecord) bool) (r storedRecord) {
	t.Helper()
	harness.Eventually(t, harness.ReadyTimeout, what, func() error {
		r = storedRecord{}
		err := harness.Get(registry.HTTP, "/replication?id="+want.Primary, &r)
		if err == nil && !ok(r) {
			err = fmt.Errorf("the record is %+v", r)
		}
		return err
	})
	return r
}

func (want *storedReplica) awaitFailover(t *testing.T, registry *harness.Node) {
	t.Helper()
	r := want.awaitRecord(t, registry, "the failover ends", func(r storedRecord) bool { return r.Failover.Imported })
	if r.Failover.Messages != want.Unfinished {
		t.Errorf("the failover has moved %d messages, want %d", r.Failover.Messages, want.Unfinished)
	}
}
