package queue

import (
	"os"
	"path/filepath"
	"testing"

	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/options"
)

func TestRestoredReplicaRecordsThatItLacksItsCopy(t *testing.T) {
	type testCase struct {
		end           func(*replicationRig)
		restoredFlags func(*options.Options)
	}
	crash := func(r *replicationRig) { r.crash() }
	simulateEach(t, map[string]testCase{
		"after a crash":   {crash, withReplica},
		"after a stop":    {func(r *replicationRig) { r.must(r.primary.Close()) }, withReplica},
		"with --copies=1": {crash, nil},
	}, func(t *testing.T, tt testCase) {
		r := newReplicatedPair(t)
		topic, _ := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 100, 0)
		r.awaitHeld(100)
		tt.end(r)
		r.must(r.replica.Close())

		original, restored := r.replica.opts.DataPath, t.TempDir()
		r.must(os.CopyFS(restored, os.DirFS(original)))
		r.must(os.RemoveAll(filepath.Join(restored, "replicas")))
		r.replica = r.start(tt.restoredFlags, inDir(restored))
		r.await("the record shows that the copy is missing", func() bool {
			s := r.record()
			return s.State == replicaset.Degraded && s.Replica.ID == "" && s.Holds(r.replica.Replication.ID())
		})

		// The record does not prevent a failover if the original disk is found.
		r.must(r.replica.Close())
		r.replica = r.start(inDir(original))
		r.awaitHeld(100)
		r.takeOver(100)
		r.wantDelivered(r.replica, "t", "c", sortedNumbers(0, 100))
	})
}
