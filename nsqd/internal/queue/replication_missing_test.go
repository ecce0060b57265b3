package queue

import (
	"os"
	"path/filepath"
	"testing"

	"nsqraft/internal/api/replicaset"
)

func TestRestoredReplicaRecordsThatItLacksItsCopy(t *testing.T) {
	runTogether(t, map[string]func(*replicationRig){
		"after a crash": func(r *replicationRig) { r.crash() },
		"after a stop":  func(r *replicationRig) { r.must(r.primary.Close()) },
	}, func(t *testing.T, end func(*replicationRig)) {
		r := newReplicatedPair(t)
		topic, _ := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 100, 0)
		r.awaitHeld(100)
		end(r)
		r.must(r.replica.Close())

		original, restored := r.replica.opts.DataPath, t.TempDir()
		r.must(os.CopyFS(restored, os.DirFS(original)))
		r.must(os.RemoveAll(filepath.Join(restored, "replicas")))
		r.replica = r.start(withReplica, inDir(restored))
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
