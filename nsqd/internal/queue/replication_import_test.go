package queue

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"nsqraft/nsqd/internal/replication"
)

// The replica misses the deletion of t:x, and nsqd.dat and the ledger stem from different times.
func TestRestoreCreatesLostChannelsButNoDeletedOne(t *testing.T) {
	type files struct {
		ledger, metadata string // the step after which the file was saved
		restored         bool
	}
	runTogether(t, map[string]files{
		"the ledger lacks the deletion": {"publish", "delete", false},
		"the ledger lacks the channel":  {"start", "delete", false},
		"nsqd.dat lacks the channel":    {"publish", "start", true},
	}, func(t *testing.T, c files) {
		r := newReplicatedPair(t)
		dir, saved := r.primary.opts.DataPath, make(map[string][]byte)
		save := func(step string) {
			r.primary.Node().Primary.Save()
			r.must(r.primary.env.metadata.persist())
			for name, wanted := range map[string]string{"copies.ledger": c.ledger, "nsqd.dat": c.metadata} {
				if step == wanted {
					content, err := os.ReadFile(filepath.Join(dir, name))
					r.must(err)
					saved[name] = content
				}
			}
		}
		topic, _ := r.queue(r.primary, "t", "y")
		save("start")
		r.queue(r.primary, "t", "x")
		r.publish(topic, 0, 10, 0)
		save("publish")
		r.primary.Node().Stop()
		r.must(topic.DeleteChannel("x"))
		save("delete")
		crashed := r.crash()
		for name, content := range saved {
			r.must(os.WriteFile(filepath.Join(crashed, name), content, 0o600))
		}
		r.primary = r.start(withReplica, inDir(crashed))
		r.awaitSync()
		if exists := r.primary.FindTopic("t").FindChannel("x") != nil; exists != c.restored {
			t.Fatalf("t:x exists: %v, want %v", exists, c.restored)
		}
		if c.restored {
			r.wantDelivered(r.primary, "t", "x", sortedNumbers(0, 10))
		}
		r.wantDelivered(r.primary, "t", "y", sortedNumbers(0, 10))
		r.awaitHeld(0)
	})
}

func TestRestoreRefusesAChannelThatWasDeletedDuringTheMerge(t *testing.T) {
	t.Parallel()
	r := newReplicatedPair(t)
	topic, _ := r.queue(r.primary, "t", "x")
	r.must(topic.DeleteChannel("x"))
	err := r.primary.replication.Restore([]replication.Batch{{Queues: []string{"t:x"}}})
	if !errors.Is(err, ErrChannelNotFound) || topic.FindChannel("x") != nil {
		t.Errorf("Restore returned %v, want ErrChannelNotFound and no channel", err)
	}
}

func TestRecreatedChannelIsNotSavedAsDeleted(t *testing.T) {
	t.Parallel()
	r := newReplicatedPair(t)
	topic, _ := r.queue(r.primary, "t", "x")
	r.must(topic.DeleteChannel("x"))
	_, _, err := topic.channel("x", false, byRequest) // schedules no write of nsqd.dat
	r.must(err)
	content, err := os.ReadFile(r.primary.env.metadata.path())
	r.must(err)
	saved, err := decodeMetadata(content)
	r.must(err)
	if slices.Contains(saved.Topics[0].Subscription.Deleted, "x") {
		t.Errorf("nsqd.dat lists the channel as deleted: %s", content)
	}
}
