package replication

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"nsqraft/nsqd/internal/idset"
)

const (
	// bulkSize is the size of a message in a large backlog, and bulkMiB the number of those in a MiB.
	bulkSize = 64 << 10
	bulkMiB  = 16
	// bulkSegment is the segment size for such a backlog, and bulkBatch bounds a batch of its import.
	bulkSegment = 1 << 20
	bulkBatch   = 3 * bulkSegment
)

// put publishes n messages of about that size to a queue.
func (s *scenario) put(h *host, queue string, n, size int) {
	q := h.process.queues
	for range n {
		m := simMessage{id: q.newID()}
		q.ensure(queue, false).put(m)
		q.primary.Append([]Batch{m.padded(size, queue)})
	}
}

func (s *scenario) awaitAcknowledgements() {
	s.until("the replica has all messages", func() bool { return *s.a.process.primary.Status().Lag == 0 })
}

func depth(h *host, queue string) int {
	if q := h.storage[queue]; q != nil {
		return len(q.current)
	}
	return 0
}

// A transfer measures the messages that a process imports or restores.
type transfer struct {
	*simQueues
	waits func(queue string) bool // replaces Awaited

	bytes       int
	first, last map[string]int // the value of bytes before each queue's first and last messages
	readFor     map[string]int // the bytes that were read from copies up to each queue's last messages
}

func watchTransfer(p *process) *transfer {
	w := &transfer{simQueues: p.queues, waits: p.queues.Awaited, first: map[string]int{}, last: map[string]int{}, readFor: map[string]int{}}
	p.replica.o.Queues, p.io = w, ioCounts{}
	return w
}

func (w *transfer) Awaited(queue string) bool     { return w.storage[queue] != nil && w.waits(queue) }
func (w *transfer) Import(batches []Batch) error  { return w.simQueues.Import(w.count(batches)) }
func (w *transfer) Restore(batches []Batch) error { return w.simQueues.Restore(w.count(batches)) }

func (w *transfer) count(batches []Batch) []Batch {
	for _, b := range batches {
		queue := b.Queues[0]
		if _, seen := w.first[queue]; !seen {
			w.first[queue] = w.bytes
		}
		w.last[queue], w.readFor[queue] = w.bytes, w.io.copyReads
		w.bytes += len(b.Frames)
	}
	return batches
}

// eachTakeover runs a test for a failover and for a hand-over. takeOver returns after the import.
func eachTakeover(t *testing.T, test func(s *scenario, w *transfer, takeOver func())) {
	for name, leave := range map[string]func(*scenario){
		"failover":  func(s *scenario) { s.kill(s.a.process, false) },
		"hand-over": func(s *scenario) { s.a.process.primary.HandOver() },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSyncingScenario(t, bulkSegment)
			test(s, watchTransfer(s.b.process), func() {
				s.awaitAcknowledgements()
				want := s.a.process.queues.Unfinished()
				leave(s)
				s.until("the import is over", func() bool { return s.record(s.a.id).Failover.Imported })
				if got := s.b.process.queues.Unfinished(); got != want {
					t.Fatalf("%d messages were imported, want %d", got, want)
				}
			})
		})
	}
}

func TestTakeoverImportsASmallQueueWithoutReadingTheBacklog(t *testing.T) {
	eachTakeover(t, func(s *scenario, w *transfer, takeOver func()) {
		for range 2 {
			s.put(s.a, "backlog:c", 4*bulkMiB, bulkSize)
			s.put(s.a, "small:c", 1, 0)
		}
		takeOver()
		if before, read := w.last["small:c"], w.readFor["small:c"]; before > simMessageSize || read > 3*requestSize {
			s.t.Errorf("the small queue waited until %d bytes were imported and %d were read", before, read)
		}
	})
}

func TestTakeoverServesEachWaitingConsumerInTurn(t *testing.T) {
	eachTakeover(t, func(s *scenario, w *transfer, takeOver func()) {
		s.put(s.a, "idle:c", 8*bulkMiB, bulkSize)
		s.put(s.a, "fast:c", 8*bulkMiB, bulkSize)
		s.put(s.a, "late:c", 5*bulkMiB, bulkSize)
		// One consumer never has enough, and the other discovers the replica during the import.
		w.waits = func(queue string) bool { return queue == "fast:c" || (queue == "late:c" && w.bytes > 0) }
		takeOver()
		if w.first["fast:c"] > 0 || w.first["late:c"] > 2*bulkBatch {
			s.t.Errorf("the bytes imported before each queue are %v", w.first)
		}
	})
}

func TestTakeoverOfSpreadQueuesIsLinear(t *testing.T) {
	const queues = 40
	for _, mib := range []int{5, 15} {
		t.Run(fmt.Sprint(mib, " MiB"), func(t *testing.T) {
			eachTakeover(t, func(s *scenario, w *transfer, takeOver func()) {
				for range mib * bulkMiB / 2 {
					s.put(s.a, "backlog:c", 2, bulkSize)
					for i := range queues {
						s.put(s.a, fmt.Sprint("small:", i), 1, 0)
					}
				}
				w.waits = func(queue string) bool { return queue == fmt.Sprint("small:", w.bytes/simMessageSize%queues) }
				takeOver()

				for queue, before := range w.last {
					if queue != "backlog:c" && before > w.first["backlog:c"] {
						s.t.Fatalf("%s waited until %d bytes were imported", queue, before)
					}
				}
				// One pass for each of the two classes, and one for the consumers.
				if read := w.io.copyReads; read > w.bytes*7/2 {
					s.t.Errorf("the import of %d bytes read %d", w.bytes, read)
				}
			})
		})
	}
}

func TestRepairRestoresSmallQueuesFirstAndReadsTheCopyOnce(t *testing.T) {
	s := newSyncingScenario(t, DefaultSegmentSize)
	s.put(s.a, "backlog:c", 6*bulkMiB, bulkSize)
	s.put(s.a, "small:c", 1, 0)
	s.awaitAcknowledgements()
	s.kill(s.a.process, false)
	clear(s.a.storage)

	s.boot(s.a)
	w := watchTransfer(s.a.process)
	s.until("the messages are restored", func() bool { return w.Unfinished() == 6*bulkMiB+1 })
	if read := s.b.process.io.copyReads; w.first["small:c"] > 0 || read > w.bytes*3/2 {
		t.Errorf("the small queue followed %d of %d bytes, for which the replica read %d", w.first["small:c"], w.bytes, read)
	}
}

func TestCatchUpSendsSmallQueuesFirst(t *testing.T) {
	s := newScenario(t, 2)
	s.shutDown(s.b)
	s.put(s.a, "backlog:large", 200, 0)
	s.put(s.a, "backlog:small", 1, 0)
	s.put(s.a, "small:c", 1, 0)
	s.boot(s.b)
	s.soon(func() bool { return s.held(s.b).Messages >= 2 })

	held := s.b.process.replica.copies[s.a.id].store.ledger
	for _, queue := range []string{"backlog:small", "small:c"} {
		if held.account(queue).unfinished.Empty() {
			t.Errorf("%s is not among the first %d messages", queue, held.count())
		}
	}
}

// slowScans is an nsqd whose backlog is so large that no scan of it ends.
type slowScans struct{ Queues }

func (q slowScans) Snapshot(string, bool) Cursor { return q }
func (slowScans) Next() ([]Batch, error)         { return nil, nil }
func (slowScans) Close()                         {}

// newRebootScenario returns three nsqds with one short delay for crashes and stops. a and b replicate to each other.
func newRebootScenario(t *testing.T) *scenario {
	s := newScenario(t, 2)
	s.required, s.syncWrites, s.segmentSize = true, true, bulkSegment
	s.world.takeover, s.takeoverAfterStop = 5*time.Second, 5*time.Second
	s.restartAll()
	s.boot(s.addHost("third"))
	s.until("the nsqds are in sync", s.settled)
	return s
}

func TestReturningPrimaryDoesNotWaitForTheCatchUpOfItsHeir(t *testing.T) {
	s := newRebootScenario(t)
	s.put(s.b, "backlog:c", 1, 0)
	s.fill(s.a, 10)
	b := s.b.process
	b.primary.o.Queues = slowScans{b.queues}
	s.shutDown(s.a)
	s.until("the failover is over", func() bool { return s.queued() == 10 })

	s.fill(s.b, 1)
	if last := s.messages[len(s.messages)-1]; last.origin != b || !answered(last.receipt) || !last.receipt.Wait() {
		t.Error("the heir acknowledges no publish during its catch-up")
	}

	s.boot(s.a)
	s.soon(s.a.process.queues.delivers)
	if n := s.a.process.queues.Unfinished(); n > 0 || b.primary.Status().Complete {
		t.Fatalf("the primary delivers %d messages that were taken over:%s", n, s.describe())
	}
	s.kill(b, true)
	s.until("the heir's incomplete copy delivers them", func() bool { return s.queued() == 11 })
}

func TestPrimaryKeepsTheMessagesThatTheStreamOfItsHeirHasMissed(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	b := s.b.process
	b.primary.o.Queues = slowScans{b.queues}
	s.kill(s.a.process, false)
	s.until("the failover is over", func() bool { return s.queued() == 10 })

	s.boot(s.a)
	s.advance(time.Minute)
	if b.primary.Status().Keeper == "" || depth(s.a, "t:x") != 10 {
		t.Errorf("the primary has %d messages, want 10:%s", depth(s.a, "t:x"), s.describe())
	}
}

// watchedDiscards calls before ahead of each Discard.
type watchedDiscards struct {
	Queues
	before func()
}

func (q watchedDiscards) Discard(queue string, keys *idset.Set) {
	q.before()
	q.Queues.Discard(queue, keys)
}

func TestReturningPrimaryEndsTheImportAndDeliversBeforeItReadsTheDroppedMessages(t *testing.T) {
	const messages = 2000
	s := newScenario(t, 3)
	s.put(s.a, "backlog:c", messages, 0)
	s.awaitAcknowledgements()
	s.kill(s.a.process, false)
	s.soon(func() bool { return depth(s.b, "backlog:c") > 0 })

	s.boot(s.a)
	a := s.a.process
	var delivering []bool
	a.primary.o.Queues = watchedDiscards{a.queues, func() { delivering = append(delivering, a.queues.delivers()) }}
	s.until("the nsqds are in sync", s.settled)
	if kept, moved := depth(s.a, "backlog:c"), depth(s.b, "backlog:c"); kept == 0 || kept+moved != messages {
		t.Errorf("%d of %d messages were kept, and %d were moved", kept, messages, moved)
	}
	if !slices.Equal(delivering, []bool{true}) {
		t.Errorf("delivery during each discard: %v, want one during which it runs", delivering)
	}
}

func TestRollingRestartLeavesBacklogsInPlace(t *testing.T) {
	s := newRebootScenario(t)
	for i, h := range s.hosts {
		queue := fmt.Sprint("backlog:", i)
		s.put(h, queue, 5*bulkMiB, bulkSize)
		s.fill(h, 10)
		s.shutDown(h)
		s.advance(time.Minute)
		if s.queued() != 10*(i+1) {
			t.Errorf("without %s, the small queue has %d messages, want %d", h.id, s.queued(), 10*(i+1))
		}

		s.boot(h)
		s.until("the nsqds are in sync", s.settled)
		total := depth(s.hosts[0], queue) + depth(s.hosts[1], queue) + depth(s.hosts[2], queue)
		if total != 5*bulkMiB || depth(h, queue) != total || s.queued() != 10*(i+1) {
			t.Errorf("%s has %d of the %d messages in its backlog, and the small queue has %d", h.id, depth(h, queue), total, s.queued())
		}
	}
}

func TestBacklogOfAStoppedPrimaryFailsOverWhenItIsNeeded(t *testing.T) {
	for name, event := range map[string]func(*scenario){
		"a consumer waits":        func(s *scenario) { s.b.process.queues.awaited = map[string]bool{"backlog:c": true} },
		"the primary stays away":  func(s *scenario) { s.advance(9 * time.Minute) },
		"the primary is replaced": func(s *scenario) { s.boot(s.addHost(s.a.address)) },
		"the replica leaves":      func(s *scenario) { s.b.process.replica.Drain(true) },
		"an operator starts it":   func(s *scenario) { s.b.process.replica.Takeover(s.t.Context(), s.a.id) },
		"the primary has a new key": func(s *scenario) {
			s.a.disk, s.a.storage = newSimDisk(s.rng), make(simStorage)
			s.boot(s.a)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRebootScenario(t)
			s.put(s.a, "backlog:c", 5*bulkMiB, bulkSize)
			s.awaitAcknowledgements()
			s.shutDown(s.a)
			s.advance(time.Minute)
			if k := s.held(s.b); s.b.storage["backlog:c"] == nil || depth(s.b, "backlog:c") > 0 {
				t.Fatalf("the copy is %+v, want an empty queue that consumers can discover", k)
			}

			event(s)
			s.advance(10 * time.Second)
			if got := depth(s.b, "backlog:c"); got != 5*bulkMiB {
				t.Errorf("%d messages were imported, want %d", got, 5*bulkMiB)
			}
		})
	}
}
