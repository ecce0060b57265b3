package queue

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"nsqraft/nsqd/internal/options"
)

// The structures that messages are kept in do what plain slices do.

// packed returns messages of which nobody has had any yet.
func packed(bodies ...string) []chunk {
	var s Batch
	for i, b := range bodies {
		copy(s.Reserve(len(b), len(bodies)-i-1), b)
	}
	ids := new(idGenerator)
	s.assignIDs(ids, ids.take(time.Now(), s.count), time.Now())
	return s.chunks
}

// What goes into a ring alone or packed with others comes out of it in order, whichever way
// it is taken.
func TestRingIsAQueue(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var r ring
		var twin []string
		next := 0
		number := func() string { next++; return fmt.Sprint(next) }
		bodiesOf := func(batch []chunk) (all []string) {
			for _, p := range batch {
				for _, m := range p.unpacked() {
					all = append(all, string(m.Body))
				}
			}
			return all
		}
		for range rapid.IntRange(1, 50).Draw(t, "steps") {
			n := rapid.IntRange(0, 100).Draw(t, "n")
			switch rapid.SampledFrom([]string{"single", "packed", "packed", "pop", "pop", "some", "clear"}).Draw(t, "step") {
			case "single":
				for range n {
					twin = append(twin, number())
					r.push(chunk{count: 1, single: &Message{Body: []byte(twin[len(twin)-1])}})
				}
			case "packed":
				var bodies []string
				for range n {
					bodies = append(bodies, number())
				}
				twin = append(twin, bodies...)
				first, rest := split(packed(bodies...), rapid.IntRange(0, n).Draw(t, "split"))
				r.pushAll(first)
				r.pushAll(rest)
			case "pop":
				for range n {
					m := r.pop()
					if len(twin) == 0 {
						if m != nil {
							t.Fatalf("popped %q of nothing", m.Body)
						}
						break
					}
					if m == nil || string(m.Body) != twin[0] {
						t.Fatalf("popped %v, want %q", m, twin[0])
					}
					twin = twin[1:]
				}
			case "some":
				n = min(n, len(twin))
				if got := bodiesOf(r.popSome(n)); !slices.Equal(got, twin[:n]) {
					t.Fatalf("popped %q, want %q", got, twin[:n])
				}
				twin = twin[n:]
			case "clear":
				if n > 90 {
					r.clear()
					twin = nil
				}
			}
			if r.len() != len(twin) || !slices.Equal(bodiesOf(r.all()), twin) {
				t.Fatalf("length %d, %q, want %d, %q", r.len(), bodiesOf(r.all()), len(twin), twin)
			}
			if most := max(minRing, 8*r.chunks); len(r.buf) > most {
				t.Fatalf("%d chunks take %d places", r.chunks, len(r.buf))
			}
			for i := range len(r.buf) - r.chunks { // nothing is kept alive
				if p := r.buf[(r.head+r.chunks+i)&(len(r.buf)-1)]; p.frames != nil || p.single != nil {
					t.Fatal("a place that is free holds messages")
				}
			}
		}
	})
}

func TestDeferredGivesWhatIsDueInOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var d deferred
		var twin []int64
		for range rapid.IntRange(1, 80).Draw(t, "steps") {
			at := int64(rapid.IntRange(0, 30).Draw(t, "at"))
			if rapid.Bool().Draw(t, "push") {
				d.push(&Message{due: at})
				twin = append(twin, at)
				slices.Sort(twin)
				continue
			}
			for {
				m := d.popDue(at)
				if len(twin) == 0 || twin[0] > at {
					if m != nil {
						t.Fatalf("at %d popped what is due at %d", at, m.due)
					}
					break
				}
				if m == nil || m.due != twin[0] {
					t.Fatalf("at %d popped %v, want due %d", at, m, twin[0])
				}
				twin = twin[1:]
			}
			if len(d) != len(twin) {
				t.Fatalf("%d left, want %d", len(d), len(twin))
			}
		}
	})
}

func TestHeldLetsGoOfTheFinishedPrefix(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var h held
		finished := make(map[int64]bool) // all tickets that are held
		var order, tickets []int64
		for range rapid.IntRange(1, 100).Draw(t, "steps") {
			switch rapid.SampledFrom([]string{"add", "add", "finish", "finish", "forget"}).Draw(t, "step") {
			case "add":
				ticket := h.add(new(Message))
				if ticket == 0 || slices.Contains(tickets, ticket) {
					t.Fatalf("ticket %d is not new", ticket)
				}
				tickets, order = append(tickets, ticket), append(order, ticket)
				finished[ticket] = false
			case "finish":
				if len(tickets) == 0 {
					continue
				}
				ticket := rapid.SampledFrom(tickets).Draw(t, "ticket") // perhaps one that is gone
				want := int64(0)
				if _, ok := finished[ticket]; ok {
					finished[ticket] = true
					for len(order) > 0 && finished[order[0]] {
						delete(finished, order[0])
						order = order[1:]
						want++
					}
				}
				h.finish(ticket)
				if got := h.takeReleasable(); got != want {
					t.Fatalf("finish %d releases %d, want %d", ticket, got, want)
				}
			case "forget":
				if rapid.IntRange(0, 5).Draw(t, "rarely") > 0 {
					continue
				}
				if got := h.forget(); got != int64(len(order)) {
					t.Fatalf("forget releases %d, want %d", got, len(order))
				}
				order = nil
				clear(finished)
			}
		}
	})
}

func TestFlightListIsSorted(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var l flightList
		var twin []*Message
		for range rapid.IntRange(1, 80).Draw(t, "steps") {
			if len(twin) == 0 || rapid.Bool().Draw(t, "insert") {
				m := &Message{due: int64(rapid.IntRange(0, 10).Draw(t, "due"))}
				l.insert(m)
				twin = append(twin, m)
				slices.SortStableFunc(twin, func(a, b *Message) int { return cmp.Compare(a.due, b.due) })
			} else {
				i := rapid.IntRange(0, len(twin)-1).Draw(t, "remove")
				l.remove(twin[i])
				if twin[i].prev != nil || twin[i].next != nil {
					t.Fatal("a message that is removed still has neighbours")
				}
				twin = slices.Delete(twin, i, i+1)
			}
			var forth, back []*Message
			for m := l.first; m != nil; m = m.next {
				forth = append(forth, m)
			}
			for m := l.last; m != nil; m = m.prev {
				back = append(back, m)
			}
			slices.Reverse(back)
			if !slices.Equal(forth, twin) || !slices.Equal(back, twin) {
				t.Fatalf("has %d forth and %d back, want %d in order", len(forth), len(back), len(twin))
			}
		}
	})
}

func TestMessageRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &Message{
			Timestamp: rapid.Int64().Draw(t, "timestamp"),
			Attempts:  rapid.Uint16().Draw(t, "attempts"),
			Body:      rapid.SliceOfN(rapid.Byte(), 1, 100).Draw(t, "body"),
			ID:        (&idGenerator{node: 7}).id(rapid.Uint64().Draw(t, "id")),
		}
		frame := m.appendFrame(nil)
		if n := binary.BigEndian.Uint32(frame); int(n) != len(frame)-4 || !plausible(frame[4:]) {
			t.Fatalf("a frame of size %d in %d bytes, plausible: %v", n, len(frame), plausible(frame[4:]))
		}
		var got Message
		if err := got.decode(frame[4:]); err != nil {
			t.Fatal(err)
		}
		if fmt.Sprint(got.ID, got.Timestamp, got.Attempts, got.Body) != fmt.Sprint(m.ID, m.Timestamp, m.Attempts, m.Body) {
			t.Fatalf("got %v, want %v", got, m)
		}
	})
}

// While many wait, messages that are published one by one are packed, and a topic that has
// none left keeps nothing of it.
func TestSinglesArePackedInACrowd(t *testing.T) {
	inLab(t, func(o *options.Options) { o.MemQueueSize = 1 << 20 }, func(l *lab) { singlesInACrowd(l) })
}

func singlesInACrowd(l *lab) {
	t := l.T
	topic, err := l.Topic("t")
	if err != nil {
		t.Fatal(err)
	}
	var channels []*Channel
	for _, name := range []string{"a", "b"} {
		c, err := topic.Channel(name)
		if err != nil {
			t.Fatal(err)
		}
		channels = append(channels, c)
	}
	synctest.Wait() // the topic has begun
	const messages = 5000
	var want []string
	for i := range messages {
		want = append(want, fmt.Sprint(i))
		if err := topic.Publish([][]byte{[]byte(want[i])}, 0); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range channels {
		if places := c.backlog.memory.chunks; places > 200 {
			t.Errorf("%d messages are in %d places", messages, places)
		}
		var got []string
		for _, m := range c.backlog.memory.first(messages) {
			got = append(got, string(m.Body))
		}
		if !slices.Equal(got, want) {
			t.Errorf("channel %s has %d others", c.name, len(got))
		}
		if err := c.Empty(); err != nil {
			t.Fatal(err)
		}
	}
	runtime.GC()
	if topic.packer.buffer.Value() != nil {
		t.Error("memory of messages is kept that are gone")
	}
}
