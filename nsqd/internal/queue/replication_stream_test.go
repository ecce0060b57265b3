package queue

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/replication"
)

func TestFailoverDeliversUnfinishedMessagesPerChannel(t *testing.T) {
	simulateEach(t, map[string]int64{"no memory": 0, "little memory": 100, "much memory": 1 << 20}, func(t *testing.T, memory int64) {
		r := newReplicatedPair(t, unsyncedWith(memory))
		topic, one := r.queue(r.primary, "t", "one")
		_, two := r.queue(r.primary, "t", "two")
		r.publish(topic, 0, 3000, 0)
		r.consume(one, 3000, shorterThan(4))
		r.consume(two, 3000, everyBody)
		r.publish(topic, 3000, 3100, 0)
		r.awaitHeld(2100 + 100)
		r.failOver(2100 + 100)
		if attempts := r.wantDelivered(r.replica, "t", "one", sortedNumbers(1000, 3100)); attempts != 1 {
			t.Errorf("the highest attempts are %d, want 1", attempts)
		}
		r.wantDelivered(r.replica, "t", "two", sortedNumbers(3000, 3100))
	})
}

// A new replica receives queued, in-flight and deferred messages, and those of a topic without
// channels.
func TestNewReplicaReceivesTheBacklog(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicationRig(t)
		r.primary = r.start(withReplica, unsyncedWith(500))
		topic, c := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 2000, 0)
		r.consume(c, 2000, shorterThan(4))
		r.publish(topic, 2000, 4000, 0)
		r.publish(topic, 5000, 5100, time.Hour)
		bare, err := r.primary.Topic("bare")
		r.must(err)
		r.publish(bare, 0, 700, 0)
		r.replica = r.start()
		r.awaitSync()
		r.publish(topic, 4000, 4100, 0)
		r.failOver(3100 + 100 + 700)
		r.wantDelivered(r.replica, "t", "c", sortedNumbers(1000, 4100))
		if n := r.replica.Stats(stats.Filter{Topic: "t"}).Topics[0].Channels[0].DeferredCount; n != 100 {
			t.Errorf("%d messages are deferred, want 100", n)
		}
		r.wantDelivered(r.replica, "bare", "late", sortedNumbers(0, 700))
	})
}

func TestRequeueIsReplicated(t *testing.T) {
	simulateEach(t, map[string]bool{"streamed": true, "resent": false}, func(t *testing.T, streamed bool) {
		r := newReplicationRig(t)
		r.primary = r.start(withReplica)
		if streamed {
			r.replica = r.start()
			r.awaitSync()
		}
		topic, c := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 2, 0)
		co := r.subscribe(c)
		var received []Delivery
		r.await("both messages are in flight", func() bool { received = c.take(co, received); return len(received) == 2 })
		r.must(c.requeue(co, received[0].ID, 0))
		r.must(c.requeue(co, received[1].ID, time.Hour))
		if !streamed {
			r.replica = r.start()
			r.awaitSync()
		}
		r.publish(topic, 2, 3, 0) // acknowledged after the requeues
		r.failOver(3)
		if attempts := r.wantDelivered(r.replica, "t", "c", []string{"0", "2"}); attempts != 2 {
			t.Errorf("the requeued message has %d attempts, want 2", attempts)
		}
		r.wantUnfinished(r.replica, 1)
	})
}

func TestNewReplicaReceivesParkedMessages(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicationRig(t)
		r.primary = r.start(withReplica)
		topic, c := r.queue(r.primary, "t", "c")
		c.mu.Lock()
		c.backlog.parkThreshold = 0
		c.mu.Unlock()
		r.publish(topic, 0, 40, 0)
		co := r.subscribe(c)
		var received []Delivery
		r.await("all messages are in flight", func() bool { received = c.take(co, received); return len(received) == 40 })
		for i, d := range received {
			if i%2 == 0 {
				r.must(c.requeue(co, d.ID, time.Hour))
			} else {
				c.finish(co, []MessageID{d.ID}, func(_ MessageID, err error) { t.Error(err) })
			}
		}
		r.replica = r.start()
		r.awaitSync()
		r.failOver(20)
		_, c = r.queue(r.replica, "t", "c")
		if got := listAll(t, c.browser(), unhurried(100, wire.MessageFilter{State: stateDeferred, MinAttempts: 1})); len(got) != 20 {
			t.Errorf("%d messages kept their deadlines and attempts, want 20", len(got))
		}
	})
}

// Neither a failover nor a merge brings back messages or queues that were removed.
func TestEmptyAndDeleteAreReplicated(t *testing.T) {
	type removal struct {
		remove func(*testServer) error
		left   int    // of 40 messages
		gone   string // a queue that no longer exists
		away   bool   // the replica is down during the removal
	}
	cases := make(map[string]removal)
	for name, c := range map[string]removal{
		"empty a channel":  {remove: func(s *testServer) error { return s.FindTopic("t").FindChannel("x").Empty() }, left: 30},
		"empty a topic":    {remove: func(s *testServer) error { return s.FindTopic("bare").Empty() }, left: 30},
		"delete a channel": {remove: func(s *testServer) error { return s.FindTopic("t").DeleteChannel("x") }, left: 30, gone: "t:x"},
		"delete a topic":   {remove: func(s *testServer) error { return s.DeleteTopic("t") }, left: 20, gone: "t"},
	} {
		cases[name] = c
		c.away = true
		cases[name+" while the replica is down"] = c
	}
	simulateEach(t, cases, func(t *testing.T, c removal) {
		r := newReplicatedPair(t)
		topic, _ := r.queue(r.primary, "t", "x")
		r.queue(r.primary, "t", "y")
		other, _ := r.queue(r.primary, "other", "c")
		bare, err := r.primary.Topic("bare")
		r.must(err)
		for _, topic := range []*Topic{topic, other, bare} {
			r.publish(topic, 0, 10, 0)
		}
		if c.away {
			r.must(r.replica.Close())
			r.await("the primary has no replica", func() bool { return r.primary.Replication.Status().Keeper == "" })
		}
		r.must(c.remove(r.primary))
		if !c.away {
			r.awaitHeld(c.left)
			r.must(r.replica.Close())
		}
		r.replica = r.start(inDir(r.replica.opts.DataPath))
		r.await("the copies are merged", func() bool { k := r.held(); return k.Connected && k.Complete })
		r.awaitHeld(c.left)
		r.must(r.primary.Close())
		r.primary = r.start(withReplica, inDir(r.primary.opts.DataPath))
		r.awaitSync()
		r.wantUnfinished(r.primary, c.left)
		if _, found := r.primary.replication.find(c.gone); found {
			t.Errorf("the merge has created %s again", c.gone)
		}
	})
}

// A consumer overtakes a snapshot, and leaves a few messages unfinished.
func TestSnapshotOutlivesItsFiles(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const messages = 10_000
		r := newReplicationRig(t)
		s := r.start(withReplica, func(o *options.Options) { o.MaxBytesPerFile, o.SyncTimeout = 20_000, 10*time.Millisecond })
		topic, c := r.queue(s, "t", "c")
		c.mu.Lock()
		c.backlog.compactThreshold = 100
		c.mu.Unlock()
		r.publish(topic, 0, messages, 0)
		snapshot := s.replication.Snapshot("t:c", false)
		defer snapshot.Close()
		finish := func(body string) bool { return !strings.HasSuffix(body, "000") }
		r.consume(c, messages, finish)
		r.await("a file of the snapshot is removed", func() bool {
			_, err := os.Stat(filepath.Join(s.opts.DataPath, "t:c.diskqueue.000004.dat"))
			return errors.Is(err, os.ErrNotExist)
		})
		read := make(map[string]bool)
		for batches, err := snapshot.Next(); err != io.EOF; batches, err = snapshot.Next() {
			r.must(err)
			for _, b := range batches {
				for rest := b.Frames; len(rest) > 0; {
					var m Message
					rest = m.unpack(rest)
					read[string(m.Body)] = true
				}
			}
		}
		for _, body := range slices.DeleteFunc(sortedNumbers(0, messages), finish) {
			if !read[body] {
				t.Errorf("the snapshot lacks the unfinished message %s", body)
			}
		}
	})
}

func TestPublishFailsWithoutRequiredReplica(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t, func(o *options.Options) { o.CopiesRequired = 2 })
		topic, _ := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 1, 0)

		// The replica refuses the next message, which is already queued here.
		r.replica.Node().Replica.Drain(false)
		queued := 1
		if err := topic.Publish([][]byte{[]byte("m")}, 0); err == ErrNotCopied {
			queued++
		} else if err != replication.ErrNoReplica { // a heartbeat was refused first
			t.Errorf("the first publish returned %v, want %v or %v", err, ErrNotCopied, replication.ErrNoReplica)
		}
		r.awaitProblem("draining")
		if err := topic.Publish([][]byte{[]byte("m")}, 0); err != replication.ErrNoReplica {
			t.Errorf("the second publish returned %v, want %v", err, replication.ErrNoReplica)
		}
		r.wantUnfinished(r.primary, queued)
	})
}

func TestPrimaryReportsAReplicaThatCannotWrite(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		dir := filepath.Join(r.replica.opts.DataPath, "replicas")
		r.must(errors.Join(os.RemoveAll(dir), os.WriteFile(dir, nil, 0o600)))
		topic, _ := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 10, 0)
		r.awaitProblem("not a directory")
		r.wantDelivered(r.primary, "t", "c", sortedNumbers(0, 10))
	})
}

func TestPrimaryLeavesAnUnhealthyReplica(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		topic, _ := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 10, 0)
		unhealthy := r.replica
		r.replica = r.start()
		unhealthy.health.FailedUntilSuccess("own", syscall.EIO) // the disk works, so a test write would succeed
		r.awaitSync()
		r.failOver(10)
	})
}

// A replica refuses malformed records without crashing.
func FuzzReplicationRecords(f *testing.F) {
	f.Add([]byte("\x04\x00\x00\x00\x04\x01\x01a\x00"))
	f.Add([]byte("\x06\x00\x00\x00\x02\x01a"))
	replica := startServer(f, nil).Node().Replica
	f.Fuzz(func(t *testing.T, records []byte) {
		session := replica.NewSession(func(string) error { return nil })
		defer session.Close(true)
		if _, err := session.Handle([]byte("\x01\x00\x00\x00\x00\x00\x00\x00\x01" + `{"primary":"A","key":"k","revision":2}`)); err != nil {
			t.Fatal(err)
		}
		session.Handle(append([]byte("\x02\x00\x00\x00\x00\x00\x00\x00\x02"), records...)) // most are refused
	})
}
