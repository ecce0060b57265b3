package replication

import (
	"reflect"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/idset"
)

func TestMergeLogsHowManyOfItsOwnMessagesItDiscards(t *testing.T) {
	for name, c := range map[string]struct {
		failover bool
		want     string
	}{
		"the replica has finished no message":         {false, ""},
		"the replica has finished newer messages too": {true, "30"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, 3)
			s.put(s.a, "backlog:c", 30, 0)
			s.advance(2 * saveInterval)
			disk, storage := cloneDisk(s.a.disk, s.rng), s.a.storage.clone()
			s.put(s.a, "backlog:c", 7, 0)
			s.awaitAcknowledgements()
			s.kill(s.a.process, false)
			if c.failover {
				s.until("the failover is over", func() bool { return s.record(s.a.id).Failover.Replicated })
			}

			var log strings.Builder
			s.a.disk, s.a.storage = disk, storage
			s.boot(s.a)
			s.a.process.primary.o.Log = hclog.New(&hclog.LoggerOptions{Output: &log})
			s.advance(time.Minute)

			var counts []string
			for _, match := range regexp.MustCompile(`discarding messages .* messages=(\d+)`).FindAllStringSubmatch(log.String(), -1) {
				counts = append(counts, match[1])
			}
			if got := strings.Join(counts, " "); got != c.want {
				t.Errorf("logged %q discarded messages, want %q:\n%s", got, c.want, &log)
			}
		})
	}
}

// unreadableQueues can neither scan nor drop their messages.
type unreadableQueues struct{ Queues }

func (unreadableQueues) Suppress(string, *idset.Set)    {}
func (unreadableQueues) Discard(string, *idset.Set)     {}
func (q unreadableQueues) Snapshot(string, bool) Cursor { return q }
func (unreadableQueues) Next() ([]Batch, error)         { return nil, syscall.EACCES }
func (unreadableQueues) Close()                         {}

func TestPrimaryDropsTakenMessagesOnceItCanReadThem(t *testing.T) {
	for _, queue := range []string{"backlog", "backlog:c"} {
		t.Run(queue, func(t *testing.T) {
			s := newScenario(t, 2)
			s.put(s.a, queue, 30, 0)
			s.advance(2 * saveInterval)
			s.kill(s.a.process, false)
			s.until("the failover is over", func() bool { return depth(s.b, queue) == 30 })

			s.boot(s.a)
			a := s.a.process
			a.primary.o.Queues = unreadableQueues{a.queues}
			s.advance(10 * time.Second)
			a.primary.o.Queues = a.queues
			s.until("the nsqds are in sync", s.settled)
			s.advance(10 * time.Second) // the finishes of a provisional failover apply only after its confirmation
			if kept, moved := depth(s.a, queue), depth(s.b, queue); kept != 0 || moved != 30 {
				t.Errorf("the primary has %d messages and its replica %d, want 0 and 30", kept, moved)
			}
		})
	}
}

// lateQueues become readable between a failed discard and the next scan.
type lateQueues struct {
	Queues
	readable, failed bool
}

func (*lateQueues) Suppress(string, *idset.Set) {}

func (q *lateQueues) Discard(queue string, keys *idset.Set) {
	if q.readable {
		q.Queues.Discard(queue, keys)
	} else {
		q.failed = true
	}
}

func (q *lateQueues) Snapshot(queue string, newestFirst bool) Cursor {
	q.readable = q.failed
	if !q.readable {
		return unreadableQueues{}
	}
	return q.Queues.Snapshot(queue, newestFirst)
}

func TestPrimaryDropsTakenMessagesThatBecomeReadableDuringAMerge(t *testing.T) {
	for _, queue := range []string{"backlog", "backlog:c"} {
		t.Run(queue, func(t *testing.T) {
			s := newScenario(t, 2)
			s.put(s.a, queue, 30, 0)
			s.advance(2 * saveInterval)
			s.kill(s.a.process, false)
			s.until("the failover is over", func() bool { return depth(s.b, queue) == 30 })

			s.boot(s.a)
			s.a.process.primary.o.Queues = &lateQueues{Queues: s.a.process.queues}
			s.until("the nsqds are in sync", s.settled)
			s.advance(10 * time.Second)
			if kept, moved := depth(s.a, queue), depth(s.b, queue); kept != 0 || moved != 30 {
				t.Errorf("the primary has %d messages and its replica %d, want 0 and 30", kept, moved)
			}
		})
	}
}

// A power failure can undo the write to a channel, although both ledgers have the topic's finish.
func TestMergeAfterAFailoverKeepsATopicsRecordThatAChannelNeeds(t *testing.T) {
	s := newScenario(t, 2)
	s.put(s.a, "backlog", 3, 0)
	p, stored := s.a.process.primary, s.a.storage["backlog"].current
	l := &Link{p: p, merge: merge{remote: summary{Taken: true, ledger: make(ledger)}}}
	for _, m := range stored {
		p.ledger.account("backlog").finish(m.keys())
		l.merge.remote.ledger.account("backlog").finish(m.keys())
	}
	p.ledger.account("backlog:a").unfinished.AddAll(idset.Of(stored[0].keys()...))
	p.ledger.account("backlog:b").lost.AddAll(idset.Of(stored[1].keys()...))

	if err := l.applyFinishes(); err != nil {
		t.Fatal(err)
	}
	if got := s.a.storage["backlog"].current; !reflect.DeepEqual(got, stored[:2]) {
		t.Errorf("the topic has %v, want %v", got, stored[:2])
	}
}

// A restoreRecorder records the restored batches instead of queueing them.
type restoreRecorder struct {
	Queues
	batches []Batch
}

func (r *restoreRecorder) Restore(batches []Batch) error {
	r.batches = append(r.batches, batches...)
	return nil
}

// A copy has a message in both the topic and the channel until it receives the topic's finish.
func TestRepairRestoresALostMessageToItsChannelOnce(t *testing.T) {
	published := simMessage{id: [16]byte([]byte("0000000000000001"))}
	requeued := published
	requeued.attempts = 3
	ofTopic, ofChannel := published.batch("orders"), requeued.batch("orders:a")

	for name, c := range map[string]struct {
		fetched []Batch
		want    Batch
	}{
		"only the topic has it":         {[]Batch{ofTopic}, published.batch("orders:a")},
		"only the channel has it":       {[]Batch{ofChannel}, ofChannel},
		"the topic's record is first":   {[]Batch{ofTopic, ofChannel}, ofChannel},
		"the channel's record is first": {[]Batch{ofChannel, ofTopic}, ofChannel},
	} {
		t.Run(name, func(t *testing.T) {
			p := newScenario(t, 2).a.process.primary
			queues := &restoreRecorder{Queues: p.o.Queues}
			p.o.Queues = queues
			p.ledger.account("orders:a").lost.AddAll(idset.Of(published.keys()...))

			var reply []byte
			for _, b := range c.fetched {
				r := putRecord(b)
				reply = r.appendTo(reply)
			}
			l := &Link{p: p, merge: merge{want: make(ledger)}}
			if err := l.restore(reply); err != nil {
				t.Fatal(err)
			}

			if got := ByQueue(queues.batches)["orders:a"]; !reflect.DeepEqual(got, []Batch{c.want}) {
				t.Errorf("restored %v to the channel, want only %v", got, c.want)
			}
		})
	}
}
