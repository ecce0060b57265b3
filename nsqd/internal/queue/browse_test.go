package queue

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// A browsedChannel is the channel t/c of a server that can be restarted.
type browsedChannel struct {
	t testing.TB
	o *options.Options
	s *testServer
	*Channel
}

func newBrowsedChannel(t *testing.T, memory int64) *browsedChannel {
	b := &browsedChannel{t: t, o: testkit.Options(t)}
	browsedStorage(memory)(b.o)
	b.open()
	return b
}

// browsedStorage sets the size of the memory queue, small files and rare syncs.
func browsedStorage(memory int64) func(*options.Options) {
	return func(o *options.Options) { o.MemQueueSize, o.MaxBytesPerFile, o.SyncEvery = memory, 128<<10, 1<<20 }
}

func (b *browsedChannel) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *browsedChannel) open() { b.attach(openServer(b.t, b.o)) }

// attach makes b the channel t/c of s, and creates it if necessary.
func (b *browsedChannel) attach(s *testServer) {
	b.s = s
	topic, err := b.s.Topic("t")
	b.must(err)
	b.Channel, err = topic.Channel("c")
	b.must(err)
}

func (b *browsedChannel) publish(delay time.Duration, bodies ...string) {
	b.t.Helper()
	batch := make([][]byte, len(bodies))
	for i, body := range bodies {
		batch[i] = []byte(body)
	}
	b.must(b.topic.Publish(batch, delay))
}

func numberedBodies(from, n int) []string {
	bodies := make([]string, n)
	for i := range bodies {
		bodies[i] = fmt.Sprint("message ", from+i)
	}
	return bodies
}

// listAll follows the cursors from the first page to the last.
func listAll(t *testing.T, br browser, q PageQuery) (all []wire.Message) {
	t.Helper()
	q.MaxBody = previewSize
	for {
		p, err := br.page(q)
		if err != nil || len(p.messages) > q.Limit {
			t.Fatalf("page of %d messages with limit %d: %v", len(p.messages), q.Limit, err)
		}
		all = append(all, p.messages...)
		if p.next == nil {
			return all
		}
		if q.From, err = ParseCursor(p.next.String()); err != nil {
			t.Fatal(err)
		}
	}
}

func unhurried(limit int, filter wire.MessageFilter) PageQuery {
	return PageQuery{Limit: limit, Filter: filter, Deadline: time.Now().Add(time.Hour)}
}

// consume takes up to n messages, finishes or requeues them, and returns their bodies.
func (b *browsedChannel) consume(n int, requeue bool) (bodies []string) {
	co := &Consumer{timeout: int64(time.Hour), wake: make(chan struct{}, 1), evict: func() {}}
	b.must(b.subscribe(co, 0))
	defer b.unsubscribe(co)
	b.setReady(co, int64(n))
	var taken []Delivery
	for batch := b.take(co, nil); len(batch) > 0; batch = b.take(co, nil) {
		taken = append(taken, batch...)
	}
	for _, d := range taken {
		bodies = append(bodies, string(d.Body))
		if requeue {
			b.must(b.requeue(co, d.ID, 0))
		} else {
			b.finish(co, []MessageID{d.ID}, func(_ MessageID, err error) { b.t.Error(err) })
		}
	}
	return bodies
}

// completeCompaction leaves the timer no parked messages to move, which a listing would see twice.
func (b *browsedChannel) completeCompaction() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.backlog.acquireDiskUnlocking()
	defer b.backlog.releaseDiskLocked()
	for b.backlog.held.needsCompaction(b.backlog.compactThreshold) {
		b.compactUnlocking()
	}
}

// The listing equals a ledger after any mix of publishes, deliveries, changes and restarts, and
// consumers receive exactly the messages in the ledger.
func TestBrowserMatchesLedger(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		simulateSubtest(t, fmt.Sprint(seed), func(t *testing.T) {
			r := seeded.Rand(t, seed, 0)
			b := newBrowsedChannel(t, []int64{0, 40, 2500}[seed%3])
			b.backlog.compactThreshold, b.backlog.parkThreshold = 64, 5
			ledger, published, moved := make(map[string]bool), 0, 0 // by body: whether it is deferred
			publish := func(n int, delay time.Duration) {
				bodies := numberedBodies(published, n)
				b.publish(delay, bodies...)
				for _, body := range bodies {
					ledger[body] = delay > 0
				}
				published += n
			}
			publish(100, time.Hour)
			publish([]int{3000, compactThreshold + 2000}[seed%2], 0)
			for step := range 24 {
				b.completeCompaction()
				listed := listAll(t, b.browser(), unhurried(300+r.IntN(200), wire.MessageFilter{}))
				got := make(map[string]bool)
				for _, m := range listed {
					got[string(m.Body)] = m.State == stateDeferred
				}
				if _, n := b.browser().counts(); len(listed) != len(ledger) || !maps.Equal(got, ledger) || n != int64(len(ledger)) {
					t.Fatalf("step %d: %d listed, %d distinct, %d counted, want %d", step, len(listed), len(got), n, len(ledger))
				}
				var ids []MessageID
				var bodies []string
				for _, i := range r.Perm(len(listed))[:1+r.IntN(20)] {
					ids, bodies = append(ids, MessageID([]byte(listed[i].ID))), append(bodies, string(listed[i].Body))
				}
				change := func(op messageChange) {
					if result, err := b.change(t.Context(), ids, op); err != nil || result != (wire.Changed{Done: len(ids)}) {
						t.Fatalf("step %d: changing %d messages: %+v, %v", step, len(ids), result, err)
					}
				}
				var gone []string
				switch r.IntN(8) {
				case 0:
					publish(1+r.IntN(200), 0)
				case 1:
					publish(1+r.IntN(200), time.Hour)
				case 2:
					b.consume(1+r.IntN(300), true)
				case 3:
					gone = b.consume(1+r.IntN(100), false)
				case 4:
					change(b.deletion())
					gone = bodies
				case 5:
					to, err := b.s.Topic("u")
					b.must(err)
					change(b.moving(to))
					gone, moved = bodies, moved+len(bodies)
					if n := len(listAll(t, to.Ref().browser(), unhurried(7, wire.MessageFilter{}))); n != moved {
						t.Fatalf("step %d: the destination has %d messages, want %d", step, n, moved)
					}
				case 6:
					change(b.hurrying())
					gone = b.consume(len(ids), false)
					slices.Sort(gone)
					if !slices.Equal(gone, slices.Sorted(slices.Values(bodies))) {
						t.Fatalf("step %d: hurried %q, received %q", step, bodies, gone)
					}
				case 7:
					b.must(b.s.Close())
					b.open()
					b.backlog.parkThreshold = 5
				}
				for _, body := range gone {
					delete(ledger, body)
				}
			}
			maps.DeleteFunc(ledger, func(_ string, deferred bool) bool { return deferred })
			if got := b.consume(published, false); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(maps.Keys(ledger))) {
				t.Errorf("received %d messages, want the %d in the ledger", len(got), len(ledger))
			}
		})
	}
}

func TestBrowserFiltersReachBehindBacklog(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newBrowsedChannel(t, 0)
		b.publish(0, "poison")
		for range 3 {
			b.consume(1, true)
		}
		b.publish(0, numberedBodies(0, 300)...)
		b.publish(time.Hour, "later")
		b.publish(0, strings.Repeat("x", previewSize)+"needle")
		for prefix, filter := range map[string]wire.MessageFilter{
			"poison": {MinAttempts: 3}, "later": {State: stateDeferred}, "xxx": {State: stateWaiting, Contains: "needle"},
		} {
			for _, q := range []PageQuery{unhurried(1, filter), {Limit: 1, Filter: filter}} { // the deadline of the second has always passed
				if got := listAll(t, b.browser(), q); len(got) != 1 || !bytes.HasPrefix(got[0].Body, []byte(prefix)) || got[0].Truncated != (prefix == "xxx") {
					t.Errorf("%+v: %d messages, want only %s", filter, len(got), prefix)
				}
			}
		}
		if unread := b.backlog.onDisk(); unread != 302 {
			t.Errorf("%d messages are unread, want 302", unread)
		}
		first := listAll(t, b.browser(), unhurried(1, wire.MessageFilter{Contains: "message 0"}))[0]
		_, err := b.change(t.Context(), []MessageID{MessageID([]byte(first.ID))}, b.deletion())
		b.must(err)
		if n := b.backlog.deferredOnDiskLocked(time.Now().UnixNano()); n != 1 {
			t.Errorf("%d deferred messages are counted after deleting a queued one, want 1", n)
		}
	})
}

// A message that a consumer reads between the search and the change is not adopted a second time.
func TestChangeDoesNotDuplicateAMessageReadDuringTheSearch(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, requeue := range []bool{false, true} {
			b := newBrowsedChannel(t, 0)
			b.publish(0, "one")
			id := MessageID([]byte(listAll(t, b.browser(), unhurried(1, wire.MessageFilter{}))[0].ID))
			op := b.deletion()
			apply := op.onDisk
			op.onDisk = func(batch []unreadMessage, result *wire.Changed) error {
				b.consume(1, requeue)
				return apply(batch, result)
			}
			result, err := b.change(t.Context(), []MessageID{id}, op)
			b.publish(0, "two")
			if depth, _ := b.browser().counts(); err != nil || (result.Done == 1) != requeue || depth != 1 {
				t.Errorf("requeue %v: got %+v, depth %d, %v; want depth 1, and a deletion only after a requeue", requeue, result, depth, err)
			}
		}
	})
}

// The clock is simulated, because a slow machine would end a page after pageTime.
func TestBrowserBoundsBytes(t *testing.T) { inLab(t, browsedStorage(0), checkBrowserBoundsBytes) }

func checkBrowserBoundsBytes(l *lab) {
	const total = 32
	t := l.T
	b := &browsedChannel{t: t}
	b.attach(withBroker(l.Server))
	body := strings.Repeat("x", 1<<20)
	b.publish(0, slices.Repeat([]string{body}, total)...)
	c := l.HTTPClient()
	_, previews := c.ListMessages("topic=t&channel=c&cursor=&limit=500")
	if m := previews.Messages; len(m) != total || previews.More || !m[0].Truncated || m[0].Size != len(body) {
		t.Fatalf("%d previews, more: %v; want %d truncated ones and no more", len(m), previews.More, total)
	}
	if _, whole := c.ListMessages("topic=t&channel=c&body=full&limit=500"); len(whole.Messages) != pageBytes/len(body) || whole.Next == "" || string(whole.Messages[0].Body) != body {
		t.Errorf("%d whole bodies, next %q; want %d and a cursor", len(whole.Messages), whole.Next, pageBytes/len(body))
	}
	if got := c.Call("GET /messages?topic=t&channel=c&body=raw&id="+previews.Messages[total-1].ID, nil); got != "200 "+body {
		t.Errorf("the download is %.40s, want the whole body", got)
	}
	if unread := b.backlog.onDisk(); unread != total {
		t.Errorf("%d messages are unread, want %d", unread, total)
	}
	ids := ""
	for _, m := range previews.Messages {
		ids += "&id=" + m.ID
	}
	if got, want := c.Call("POST /messages/hurry?topic=t&channel=c"+ids, nil), `200 {"done":24,"over_memory_limit":8}`; got != want {
		t.Errorf("hurry: %s, want %s", got, want)
	}
}

func TestMessagesRejectsBadParameters(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newBrowsedChannel(t, 0).s.httpClient()
		const list, id = "GET /messages?topic=t&channel=c&", "id=0123456789abcdef&"
		for request, want := range map[string]string{
			list + "state=gone":          "400 INVALID_STATE",
			list + "min_attempts=65536":  "400 INVALID_MIN_ATTEMPTS",
			list + "cursor=d1":           "400 INVALID_CURSOR",
			list + "cursor=d1--1":        "400 INVALID_CURSOR",
			list + "cursor=m1":           "400 INVALID_CURSOR",
			list + "limit=0":             "400 INVALID_LIMIT",
			list + "id=x":                "400 INVALID_MESSAGE_ID",
			list + "body=raw":            "400 INVALID_ARG_BODY",
			list + id + id + "body=full": "400 INVALID_ARG_BODY",
			list + id + "body=raw":       "404 MESSAGE_NOT_FOUND",
			"POST /messages/delete?topic=t&channel=c&" + strings.Repeat(id, maxListed+1): "400 TOO_MANY_MESSAGE_IDS",
		} {
			status, code, _ := strings.Cut(want, " ")
			if got := c.Call(request, nil); got != status+` {"message":"`+code+`"}` {
				t.Errorf("%.80s: %s, want %s", request, got, want)
			}
		}
	})
}

// The files are fixtures of format 1. A file that does not describe the queue hides no message.
func TestObsoleteFileHidesMessagesOnlyIfValid(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for name, tt := range map[string]struct {
			file string
			want []string
		}{
			"valid":         {`{"format":1,"queue":"2\n0,0\n0,66\n","ids":["ID"]}`, []string{"one"}},
			"queue changed": {`{"format":1,"queue":"3\n0,0\n0,99\n","ids":["ID"]}`, []string{"one", "two"}},
			"newer format":  {`{"format":2,"queue":"2\n0,0\n0,66\n","ids":["ID"]}`, []string{"one", "two"}},
			"invalid ID":    {`{"format":1,"queue":"2\n0,0\n0,66\n","ids":["ID","x"]}`, []string{"one", "two"}},
			"truncated":     {`{"format":1,"que`, []string{"one", "two"}},
		} {
			b := newBrowsedChannel(t, 0)
			b.publish(0, "one", "two")
			id := listAll(t, b.browser(), unhurried(2, wire.MessageFilter{}))[1].ID
			b.must(b.s.Close())
			path := filepath.Join(b.o.DataPath, "t:c.obsolete.dat")
			b.must(os.WriteFile(path, []byte(strings.Replace(tt.file, "ID", id, 1)), 0o600))
			b.open()
			depth, _ := b.browser().counts()
			if got := b.consume(2, false); !slices.Equal(got, tt.want) || depth != int64(len(tt.want)) {
				t.Errorf("%s: depth %d, received %q, want %q", name, depth, got, tt.want)
			}
			if _, err := os.Stat(path); !os.IsNotExist(err) {
				t.Errorf("%s: the file remains: %v", name, err)
			}
		}
	})
}
