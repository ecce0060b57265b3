package replication

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"testing"
	"time"
)

// newBacklogScenario returns two nsqds that have synced a topic's backlog. The topic is about to pass it on.
func newBacklogScenario(t *testing.T, messages int) *scenario {
	s := newScenario(t, 2)
	s.a.process.queues.ensureAll()
	s.setPaused(s.a.process, true)
	s.fill(s.a, messages)
	s.advance(3 * time.Second)
	s.setPaused(s.a.process, false)
	return s
}

// passOn moves the backlog to the channels. The replica receives each finish in a later request than its message.
func (s *scenario) passOn() {
	q := s.a.process.queues
	for range len(q.storage[simTopic].current) {
		q.pump(func(simMessage) { s.advance(15 * time.Millisecond) })
	}
	s.advance(50 * time.Millisecond)
}

func TestTopicFinishWaitsForTheSyncOfEarlierSegments(t *testing.T) {
	s, _, err := openStore(openDisk(newStoreDisk()), "copy", 1000)
	if err != nil {
		t.Fatal(err)
	}
	for n := 1; len(s.segments) < 2 || s.file == nil; n++ {
		if err := s.write(putRecord(numbered(n).batch("t:c"))); err != nil {
			t.Fatal(err)
		}
	}
	records := []record{finishRecord("t", numbered(1)), finishRecord("t:c", numbered(2))}
	passed, now, encoded := s.splitPassed(records, encodeRecords(records))
	if len(passed) != 1 || len(now) != 1 || !bytes.Equal(encoded, encodeRecords(records[1:])) {
		t.Errorf("before the sync, %+v may be appended; want only the channel's finish", now)
	}
	if err := s.sync(); err != nil {
		t.Fatal(err)
	}
	if _, now, _ := s.splitPassed(records, encodeRecords(records)); len(now) != 2 {
		t.Errorf("after the sync, %+v may be appended; want both finishes", now)
	}
}

// The primary loses the writes to its channels, and the replica can lose an earlier segment but keep a later one.
func TestTopicBacklogSurvivesAPowerFailureOfBothHostsAndAFailover(t *testing.T) {
	for name, before := range map[string]func(*store) error{
		"in the stream": func(*store) error { return nil },
		"after a checkpoint": func(s *store) error {
			_, err := s.prepareReclaim(true, false)
			newest := path.Join(s.dir, s.segments[len(s.segments)-1].name) // the kernel may write it first
			return errors.Join(err, s.disk.SyncFile(newest), s.disk.SyncDir(s.dir))
		},
	} {
		for messages := 1; messages <= 30; messages++ {
			t.Run(fmt.Sprintf("%s/%d", name, messages), func(t *testing.T) {
				s := newBacklogScenario(t, messages)
				s.passOn()
				if err := before(s.b.process.replica.copies[s.a.id].store); err != nil {
					t.Fatal(err)
				}
				s.kill(s.a.process, true)
				s.kill(s.b.process, true)

				s.boot(s.b)
				s.until("the failover is over", func() bool { return s.record(s.a.id).Failover.Imported })
				s.boot(s.a)
				s.until("the nsqds are in sync", s.settled)
				s.every(10*time.Millisecond, s.act)
				if !s.await(func() bool { return s.missing() == nil }) {
					t.Error(s.missing())
				}
			})
		}
	}
}

func TestRestartedReplicaKeepsTheFinishesOfATopic(t *testing.T) {
	const messages = 30
	for name, c := range map[string]struct {
		segmentSize int64 // 0 for tiny segments
		end         func(*scenario)
	}{
		"a graceful stop":          {0, func(s *scenario) { s.shutDown(s.b) }},
		"a crash within a segment": {DefaultSegmentSize, func(s *scenario) { s.kill(s.b.process, false) }},
		"a crash after the next sync": {0, func(s *scenario) {
			s.advance(syncInterval)
			s.kill(s.b.process, false)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newBacklogScenario(t, messages)
			s.segmentSize = c.segmentSize
			s.restartAll()
			s.advance(2 * syncInterval)
			s.passOn()
			s.kill(s.a.process, false)
			c.end(s)

			s.boot(s.b)
			s.until("the failover is over", func() bool { return s.record(s.a.id).Failover.Imported })
			if inTopic := depth(s.b, simTopic); inTopic != 0 || s.queued() != messages {
				t.Errorf("the topic has %d messages and a channel %d, want 0 and %d", inTopic, s.queued(), messages)
			}
		})
	}
}
