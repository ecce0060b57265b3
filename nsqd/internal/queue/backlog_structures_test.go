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

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/queue/internal/datapath"
	"nsqraft/nsqd/internal/queue/internal/msgid"
)

// These tests compare the queue's data structures with plain slices.

// packed returns a batch of newly published messages.
func packed(bodies ...string) []chunk {
	var s Batch
	for i, b := range bodies {
		copy(s.Reserve(len(b), len(bodies)-i-1), b)
	}
	ids := new(msgid.Generator)
	s.assignIDs(ids, ids.Take(time.Now(), s.count), time.Now())
	return s.chunks
}

// A ring returns single and packed messages in order, with every method of removal.
func TestRingMatchesASlice(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		var r ring
		var reference []string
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
					reference = append(reference, number())
					r.push(chunk{count: 1, single: &Message{Body: []byte(reference[len(reference)-1])}})
				}
			case "packed":
				var bodies []string
				for range n {
					bodies = append(bodies, number())
				}
				reference = append(reference, bodies...)
				first, rest := split(packed(bodies...), rapid.IntRange(0, n).Draw(t, "split"))
				r.pushAll(first)
				r.pushAll(rest)
			case "pop":
				for range n {
					m := r.pop()
					if len(reference) == 0 {
						if m != nil {
							t.Fatalf("popped %q from an empty ring, want nil", m.Body)
						}
						break
					}
					if m == nil || string(m.Body) != reference[0] {
						t.Fatalf("popped %v, want %q", m, reference[0])
					}
					reference = reference[1:]
				}
			case "some":
				n = min(n, len(reference))
				if got := bodiesOf(r.popSome(n)); !slices.Equal(got, reference[:n]) {
					t.Fatalf("popped %q, want %q", got, reference[:n])
				}
				reference = reference[n:]
			case "clear":
				if n > 90 {
					r.clear()
					reference = nil
				}
			}
			if r.len() != len(reference) || !slices.Equal(bodiesOf(r.all()), reference) {
				t.Fatalf("length %d, %q, want %d, %q", r.len(), bodiesOf(r.all()), len(reference), reference)
			}
			if most := max(minRing, 8*r.chunks); len(r.buf) > most {
				t.Fatalf("%d chunks use %d slots, want at most %d", r.chunks, len(r.buf), most)
			}
			for i := range len(r.buf) - r.chunks { // free slots must not retain memory
				if p := r.buf[(r.head+r.chunks+i)&(len(r.buf)-1)]; p.frames != nil || p.single != nil {
					t.Fatal("a free slot references messages")
				}
			}
		}
	})
}

func TestDeferredHeapReturnsDueMessagesInOrder(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		var d deferred
		var reference []int64
		for range rapid.IntRange(1, 80).Draw(t, "steps") {
			at := int64(rapid.IntRange(0, 30).Draw(t, "at"))
			if rapid.Bool().Draw(t, "push") {
				d.push(&Message{due: at})
				reference = append(reference, at)
				slices.Sort(reference)
				continue
			}
			for {
				m := d.popDue(at)
				if len(reference) == 0 || reference[0] > at {
					if m != nil {
						t.Fatalf("at %d, popped a message that is due at %d, want nil", at, m.due)
					}
					break
				}
				if m == nil || m.due != reference[0] {
					t.Fatalf("at %d popped %v, want due %d", at, m, reference[0])
				}
				reference = reference[1:]
			}
			if len(d) != len(reference) {
				t.Fatalf("%d left, want %d", len(d), len(reference))
			}
		}
	})
}

func TestHeldReleasesTheFinishedPrefix(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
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
				ticket := rapid.SampledFrom(tickets).Draw(t, "ticket") // may already be released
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
	seeded.Check(t, func(t *rapid.T) {
		var l flightList
		var reference []*Message
		for range rapid.IntRange(1, 80).Draw(t, "steps") {
			if len(reference) == 0 || rapid.Bool().Draw(t, "insert") {
				m := &Message{due: int64(rapid.IntRange(0, 10).Draw(t, "due"))}
				l.insert(m)
				reference = append(reference, m)
				slices.SortStableFunc(reference, func(a, b *Message) int { return cmp.Compare(a.due, b.due) })
			} else {
				i := rapid.IntRange(0, len(reference)-1).Draw(t, "remove")
				l.remove(reference[i])
				if reference[i].prev != nil || reference[i].next != nil {
					t.Fatal("a removed message is still linked")
				}
				reference = slices.Delete(reference, i, i+1)
			}
			var forwards, back []*Message
			for m := l.first; m != nil; m = m.next {
				forwards = append(forwards, m)
			}
			for m := l.last; m != nil; m = m.prev {
				back = append(back, m)
			}
			slices.Reverse(back)
			if !slices.Equal(forwards, reference) || !slices.Equal(back, reference) {
				t.Fatalf("the list has %d messages forwards and %d backwards, want %d in order", len(forwards), len(back), len(reference))
			}
		}
	})
}

func TestMessageRoundTrip(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		m := &Message{
			Timestamp: rapid.Int64().Draw(t, "timestamp"),
			Attempts:  rapid.Uint16().Draw(t, "attempts"),
			Body:      rapid.SliceOfN(rapid.Byte(), 1, 100).Draw(t, "body"),
			ID:        msgid.NewGenerator(7).ID(rapid.Uint64().Draw(t, "id")),
		}
		frame := m.appendFrame(nil)
		if n := binary.BigEndian.Uint32(frame); int(n) != len(frame)-4 || !datapath.Plausible(frame[4:]) {
			t.Fatalf("a frame of size %d in %d bytes, plausible: %v", n, len(frame), datapath.Plausible(frame[4:]))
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

// With a long backlog, single publishes are packed into chunks. An emptied topic frees the packer's buffer.
func TestSinglePublishesArePackedBehindABacklog(t *testing.T) {
	inLab(t, unsyncedWith(1<<20), func(l *lab) { checkSinglePublishesArePacked(l) })
}

func checkSinglePublishesArePacked(l *lab) {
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
	synctest.Wait() // lets the topic start
	const messages = 5000
	var want []string
	for i := range messages {
		want = append(want, fmt.Sprint(i))
		if err := topic.Publish([][]byte{[]byte(want[i])}, 0); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range channels {
		if chunks := c.backlog.memory.chunks; chunks > 200 {
			t.Errorf("%d messages use %d chunks, want at most 200", messages, chunks)
		}
		var got []string
		for _, m := range c.backlog.memory.first(messages) {
			got = append(got, string(m.Body))
		}
		if !slices.Equal(got, want) {
			t.Errorf("channel %s has %d messages, want the %d published ones in order", c.name, len(got), len(want))
		}
		if err := c.Empty(); err != nil {
			t.Fatal(err)
		}
	}
	runtime.GC()
	if topic.packer.buffer.Value() != nil {
		t.Error("the packer's buffer is retained after the channels were emptied")
	}
}
