package queue

import (
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/replication"
)

// A primary that returns after a failover delivers only new messages, also after another restart.
func TestPrimaryReturnsAfterFailover(t *testing.T) {
	simulateEach(t, map[string]time.Duration{"automatic": 100 * time.Millisecond, "manual": 0}, func(t *testing.T, delay time.Duration) {
		r := newReplicatedPair(t, func(o *options.Options) { o.TakeoverAfter = delay })
		topic, c := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 1000, 0)
		r.consume(c, 1000, shorterThan(3))
		r.awaitHeld(900)
		dir := r.crash()
		if delay == 0 {
			r.takeOver(900)
		}
		r.await("the failover is recorded", func() bool { return r.record().Failover.Replicated })
		r.wantDelivered(r.replica, "t", "c", sortedNumbers(100, 1000))
		r.primary = r.start(withReplica, inDir(dir))
		r.awaitSync()
		r.wantUnfinished(r.primary, 0)
		r.must(r.primary.Close())
		r.primary = r.start(withReplica, inDir(dir))
		r.awaitSync()
		topic, _ = r.queue(r.primary, "t", "c")
		r.publish(topic, 5000, 5010, 0)
		r.awaitHeld(10)
		r.wantDelivered(r.primary, "t", "c", sortedNumbers(5000, 5010))
	})
}

// Until a returning primary has heard from the nsqd that took over, it delivers nothing.
func TestPrimaryHoldsDeliveryUntilFailoverIsKnown(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		topic, _ := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 10, 0)
		dir := r.failOver(10)
		r.await("the failover is recorded", func() bool { return r.record().Failover.Replicated })
		r.must(r.replica.Close())
		r.primary = r.start(withReplica, inDir(dir))
		topic, c := r.queue(r.primary, "t", "c")
		r.publish(topic, 10, 20, 0)
		co := r.subscribe(c)
		r.awaitProblem("cannot") // it has tried to reach the replica
		if early := c.take(co, nil); len(early) > 0 {
			t.Fatalf("%d messages were delivered, want 0", len(early))
		}
		stopTaking(co)
		r.replica = r.start(inDir(r.replica.opts.DataPath))
		r.wantDelivered(r.primary, "t", "c", sortedNumbers(10, 20))
	})
}

// A returning primary drops the messages that were taken over only once they have two other copies.
func TestPrimaryKeepsMessagesUntilFailoverIsReplicated(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicationRig(t)
		r.replica = r.start(withReplica)
		refusing := withAuthServer // no primary can use it as a replica
		r.primary = r.start(withReplica, refusing)
		r.awaitSync()
		topic, _ := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 10, 0)
		r.primary = r.start(withReplica, refusing, inDir(r.failOver(10)))
		r.awaitSync()
		r.wantUnfinished(r.primary, 10)
		r.start()
		r.await("the primary drops the messages", func() bool { return r.primary.topics.unfinishedCount() == 0 })
		r.wantDelivered(r.replica, "t", "c", sortedNumbers(0, 10))
	})
}

func TestFailoverOfAPausedTopicReachesEveryChannel(t *testing.T) {
	simulateEach(t, map[string]bool{"streamed": false, "resent": true}, func(t *testing.T, resent bool) {
		r := newReplicatedPair(t)
		r.queue(r.replica, "t", "x")
		topic, _ := r.queue(r.primary, "t", "x")
		r.must(topic.SetPaused(true))
		r.queue(r.primary, "t", "y")
		r.publish(topic, 0, 100, 0)
		if resent {
			r.must(r.replica.Close())
			r.replica = r.start()
			r.queue(r.replica, "t", "x")
			r.awaitSync()
		}
		r.failOver(100)
		if r.replica.FindTopic("t").FindChannel("y") == nil {
			t.Fatal("the failover did not create channel y")
		}
		r.wantDelivered(r.replica, "t", "y", sortedNumbers(0, 100))
	})
}

// Messages that are queued in a topic of the replica go to all channels that a failover creates.
func TestFailoverCreatesChannelsTogether(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r, s := &replicationRig{t: t}, startServer(t, nil)
		topic, err := s.Topic("t")
		r.must(err)
		r.publish(topic, 0, 30, 0)
		r.must(s.replication.Create([]replication.Queue{{Name: "t"}, {Name: "t:one"}, {Name: "t:two"}}))
		for _, channel := range []string{"one", "two"} {
			r.wantDelivered(s, "t", channel, sortedNumbers(0, 30))
		}
	})
}

// The copy is dropped after an import, so a crash must not lose the imported channel.
func TestImportPersistsMetadata(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r, s := &replicationRig{t: t}, startServer(t, nil)
		s.Stop() // ends the background writes of nsqd.dat
		s.background.Wait()
		m := &Message{ID: MessageID([]byte("0123456789abcdef")), Timestamp: time.Now().UnixNano(), Body: []byte("m")}
		r.must(s.replication.Import([]replication.Batch{{Queues: []string{"t:imported"}, Frames: m.appendFrame(nil)}}))
		if saved, err := os.ReadFile(s.env.dir.Path("nsqd.dat")); err != nil || !strings.Contains(string(saved), `"imported"`) {
			t.Errorf("nsqd.dat is %s, %v; want it to list the imported channel", saved, err)
		}
	})
}

// A replica that is decommissioned also hands over the copy of an absent primary.
func TestHandOverIncludesCopiesOfAbsentPrimaries(t *testing.T) {
	simulateEach(t, map[string]bool{"crashed": true, "stopped": false}, func(t *testing.T, crashed bool) {
		r := newReplicationRig(t)
		r.replica = r.start(withReplica)
		r.primary = r.start(withReplica)
		r.awaitSync()
		topic, _ := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 100, 0)
		if crashed {
			r.crash()
		}
		r.must(r.primary.Close())
		r.replica.HandOver()
		r.await("the copy is taken over", func() bool { return r.replica.topics.unfinishedCount() == 100 })
		select {
		case <-r.replica.Drained():
			t.Error("the drain ends although no other nsqd has the messages")
		case <-time.After(4 * drainTick):
		}
		successor := r.start()
		r.await("the drain ends", func() bool {
			select {
			case <-r.replica.Drained():
				return true
			default:
				return false
			}
		})
		r.must(r.replica.Close())
		r.wantDelivered(successor, "t", "c", sortedNumbers(0, 100))
	})
}

func TestDeliveryContinuesWhenAHandOverLosesItsReplica(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		topic, _ := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 100, 0)
		r.await("the hand-over stops the deliveries", func() bool {
			r.primary.Node().Primary.HandOver()
			return r.primary.env.gate.quiesced.Load()
		})

		r.must(r.replica.Close())
		r.primary.HandOver()
		r.await("the deliveries continue", func() bool { return !r.primary.env.gate.closed() })
		r.wantDelivered(r.primary, "t", "c", sortedNumbers(0, 100))
	})
}

func TestHandOverNeedsAReplicaOnlyForMessages(t *testing.T) {
	simulateEach(t, map[string]int{"empty": 0, "not empty": 1}, func(t *testing.T, messages int) {
		r := newReplicationRig(t)
		s := r.start(withReplica)
		topic, _ := r.queue(s, "t", "c")
		r.publish(topic, 0, messages, 0)
		s.HandOver()
		if err := s.Close(); (err != nil) != (messages > 0) {
			t.Errorf("Close returned %v, want an error only if there are messages", err)
		}
	})
}

// The copy of an nsqd that restarts with --copies=1 is deleted, and so is its record.
func TestDisablingReplicationDeletesTheCopy(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		topic, _ := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 100, 0)
		r.must(r.primary.Close())
		if problem := r.primary.Replication.Status().Problem; problem != "" {
			t.Errorf("after a graceful exit, the primary reports %q, want no problem", problem)
		}
		if status := r.record(); !status.Stopped || status.State == replicaset.FailedOver {
			t.Errorf("after a graceful exit, the record is %+v, want it stopped without a failover", status)
		}
		r.primary = r.start(inDir(r.primary.opts.DataPath))
		r.await("the copy and the record are deleted", func() bool { return r.held().ID == "" && r.record().Epoch == 0 })
		r.wantUnfinished(r.replica, 0)
		r.wantDelivered(r.primary, "t", "c", sortedNumbers(0, 100))
	})
}

// A primary that restarts with an earlier clock and an older ledger does not reuse the IDs of finished messages.
// Its replica would treat the new messages as finished.
func TestPrimaryWithAnEarlierClockReusesNoID(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		r.primary.env.ids.Take(time.Now().Add(time.Hour), 1)
		topic, _ := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 10, 0)
		r.primary.Node().Primary.Save()
		ledger, err := os.ReadFile(r.primary.opts.DataPath + "/copies.ledger")
		r.must(err)
		r.publish(topic, 10, 100, 0)
		r.wantDelivered(r.primary, "t", "c", sortedNumbers(0, 100))
		r.must(r.primary.Close())
		r.must(os.WriteFile(r.primary.opts.DataPath+"/copies.ledger", ledger, 0o600))
		r.primary = r.start(withReplica, inDir(r.primary.opts.DataPath))
		r.awaitSync()
		topic, _ = r.queue(r.primary, "t", "c")
		r.publish(topic, 100, 110, 0)
		r.failOver(10)
	})
}

// A publish reuses its buffers before the replica has responded.
func TestReusedBuffersDoNotCorruptTheCopy(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const publishers, batches, perBatch = 4, 5, minPooledChunk / frameHeader * 2
		const total = publishers * batches * perBatch
		r := newReplicatedPair(t)
		topic, _ := r.queue(r.primary, "t", "c")
		var all sync.WaitGroup
		for p := range publishers {
			all.Go(func() {
				for i := p * batches; i < (p+1)*batches; i++ {
					var bodies [][]byte
					for _, number := range sortedNumbers(i*perBatch, (i+1)*perBatch) {
						bodies = append(bodies, []byte(number))
					}
					if err := topic.Publish(bodies, 0); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		r.failOver(total)
		r.wantDelivered(r.replica, "t", "c", sortedNumbers(0, total))
	})
}
