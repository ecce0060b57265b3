package queue

import (
	"errors"
	"os"
	"testing"
	"time"

	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/replication"
)

func TestBackupWithADeletedChannelKeepsTheMessagesOfItsSuccessor(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		topic, _ := r.queue(r.primary, "t", "x")
		r.must(topic.DeleteChannel("x"))
		dir, backup := r.primary.opts.DataPath, t.TempDir()
		r.must(r.primary.Close())
		r.must(os.CopyFS(backup, os.DirFS(dir)))

		r.primary = r.start(withReplica, inDir(dir))
		r.awaitSync()
		topic, _ = r.queue(r.primary, "t", "x")
		r.publish(topic, 0, 10, 0)
		r.crash()

		r.primary = r.start(withReplica, inDir(backup))
		r.awaitSync()
		r.wantDelivered(r.primary, "t", "x", sortedNumbers(0, 10))
	})
}

func TestDeletionCoversTheMessagesThatOnlyTheReplicaHas(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		r.queue(r.primary, "t", "x")
		dir, replicaDir, backup := r.primary.opts.DataPath, r.replica.opts.DataPath, t.TempDir()
		r.must(r.primary.Close())
		r.must(os.CopyFS(backup, os.DirFS(dir)))

		r.primary = r.start(withReplica, inDir(dir))
		r.awaitSync()
		r.publish(r.primary.FindTopic("t"), 0, 10, 0)
		r.crash()
		r.must(r.replica.Close())

		r.primary = r.start(withReplica, inDir(backup))
		r.must(r.primary.FindTopic("t").DeleteChannel("x"))
		r.replica = r.start(inDir(replicaDir))
		r.awaitSync()
		if r.primary.FindTopic("t").FindChannel("x") != nil {
			t.Fatal("the merge has created the deleted channel again")
		}
		r.awaitHeld(0)
	})
}

func TestRestoreRefusesAChannelThatWasDeletedDuringTheMerge(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		topic, _ := r.queue(r.primary, "t", "x")
		r.must(topic.DeleteChannel("x"))
		err := r.primary.replication.Restore([]replication.Batch{{Queues: []string{"t:x"}}})
		if !errors.Is(err, ErrChannelNotFound) || topic.FindChannel("x") != nil {
			t.Errorf("Restore returned %v, want ErrChannelNotFound and no channel", err)
		}
	})
}

func TestSuppressedMessagesAreNotDelivered(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		topic, _ := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 1000, 0)
		next := r.primary.env.ids.ID(topic.takeIDs(time.Now(), 1))
		r.publish(topic, 1000, 1010, 0)

		r.primary.replication.Suppress("t:c", idset.Of(idset.Range{Last: idset.Key(next)}))
		r.wantDelivered(r.primary, "t", "c", sortedNumbers(1000, 1010))
		r.wantUnfinished(r.primary, 0)
	})
}
