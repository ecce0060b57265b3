package replication

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// newSyncingScenario returns two nsqds with --sync-every=1.
func newSyncingScenario(t *testing.T, segmentSize int64) *scenario {
	s := newScenario(t, 2)
	s.syncWrites, s.segmentSize = true, segmentSize
	s.restartAll()
	return s
}

func TestTakeoverOfManyQueuesSyncsEachOnce(t *testing.T) {
	const queues, rounds = 200, 10
	for name, leave := range map[string]func(*scenario){
		"failover":  func(s *scenario) { s.kill(s.a.process, false) },
		"hand-over": func(s *scenario) { s.a.process.primary.HandOver() },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSyncingScenario(t, 16<<10) // each segment has messages of all queues
			a, b := s.a.process, s.b.process
			for i := range queues * rounds {
				name := fmt.Sprintf("t%d:c", i%queues)
				a.queues.ensure(name, false)
				a.queues.add(simMessage{id: a.queues.newID()}, name)
			}
			s.advance(time.Second)
			b.io = ioCounts{}
			leave(s)
			s.until("the import is over", func() bool { return b.queues.Unfinished() == queues*rounds })
			if b.io.queueSyncs != queues || b.io.ledgerSaves > 10 || b.io.copySyncs > 10 {
				t.Errorf("the import of %d queues needed %+v", queues, b.io)
			}
		})
	}
}

// slowImports calls wait before each Import.
type slowImports struct {
	Queues
	wait func()
}

func (q slowImports) Import(batches []Batch) error {
	q.wait()
	return q.Queues.Import(batches)
}

func TestHandOverOutlastsASlowBatchOfTheImport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // reports a request that waits for the batch as a deadlock
		s := newScenario(t, 3)
		s.fill(s.a, 1)
		a, b := s.a.process, s.b.process
		link := a.primary.main
		b.tasks[0].ended = true // StepDisk would wait for the batch on the simulation's only goroutine
		b.replica.o.Queues = slowImports{b.queues, func() { s.advance(batchTimeout / 2) }}
		s.until("the hand-over is complete", func() bool { return link.Ended() || a.primary.HandOver() })
		if !a.primary.HandOver() || s.queued() != 1 {
			t.Errorf("%d messages are queued, want one and a complete hand-over:%s", s.queued(), s.describe())
		}
	})
}

func TestFailedQueueDoesNotRepeatTheRestOfItsBatch(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	b := s.b.process.queues
	b.broken = "t:x"
	s.kill(s.a.process, false)
	s.advance(20 * time.Second)
	if b.Unfinished() != 10 || s.held(s.b).Messages != 10 {
		t.Errorf("%d messages are queued, want those of one channel; the copy is %+v", b.Unfinished(), s.held(s.b))
	}
	b.broken = ""
	s.until("the failover is over", func() bool { return s.record(s.a.id).Failover.Imported })
	if b.Unfinished() != 20 {
		t.Errorf("%d messages are queued, want 20", b.Unfinished())
	}
}

func TestPublishersShareTheFsyncsOfTheReplica(t *testing.T) {
	s := newSyncingScenario(t, DefaultSegmentSize)
	a, b := s.a.process, s.b.process
	a.queues.ensureAll()
	a.io, b.io = ioCounts{}, ioCounts{}
	for range 32 {
		var last Receipt
		s.every(2*time.Millisecond, func() {
			if answered(last) {
				s.publish(a)
				last = s.messages[len(s.messages)-1].receipt
			}
		})
	}
	s.advance(2 * time.Second)
	if fsyncs := b.io.copySyncs + 2*a.io.ledgerSaves; fsyncs == 0 || fsyncs > len(s.messages)/10 {
		t.Errorf("%d publishes needed %d fsyncs", len(s.messages), fsyncs)
	}
}

func TestReplicaSyncsPublishesButNotFinishes(t *testing.T) {
	const messages = 50
	s := newSyncingScenario(t, DefaultSegmentSize)
	a, b := s.a.process, s.b.process
	a.queues.ensureAll()
	syncsOf := func(operation func()) int {
		b.io = ioCounts{}
		for range messages {
			operation()
			s.advance(2 * syncInterval / messages)
		}
		return b.io.copySyncs
	}
	publishes := syncsOf(func() { s.publish(a) })
	finishes := syncsOf(func() { s.consume(a, 0, true) })
	if publishes < messages || finishes > 2 || s.held(s.b).Messages != messages {
		t.Errorf("%d publishes needed %d fsyncs and their finishes %d; the copy is %+v", messages, publishes, finishes, s.held(s.b))
	}
}
