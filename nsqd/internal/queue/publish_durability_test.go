package queue

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// With --sync-every=1, nsqd.dat lists the topic and channel of an acknowledged message. Otherwise a restart after
// a crash would ignore their files.
func TestSyncedPublishSavesMetadataFirst(t *testing.T) {
	o := options.Default()
	o.DataPath, o.SyncEvery = t.TempDir(), 1
	s := newServer(o, hclog.NewNullLogger()) // not opened, so nothing is saved in the background
	topic, _, err := s.topics.open("t", initialPauses{}, false)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := topic.Channel("c"); err != nil {
		t.Fatal(err)
	}
	if err := topic.Publish([][]byte{[]byte("m")}, 0); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(s.env.dir.Path("nsqd.dat"))
	if err != nil {
		t.Fatal(err)
	}
	var saved upstreamMetadata
	if err := json.Unmarshal(b, &saved); err != nil || len(saved.Topics) != 1 || len(saved.Topics[0].Channels) != 1 {
		t.Errorf("nsqd.dat is %s, %v; want one topic with one channel", b, err)
	}
	if err := s.topics.close(); err != nil {
		t.Error(err)
	}
}

// While nsqd.dat cannot be written, publishes to a new topic fail and the server is unhealthy. The next publish
// retries the write.
func TestSyncedPublishFailsWhileMetadataCannotBeWritten(t *testing.T) {
	o := options.Default()
	o.DataPath, o.SyncEvery = t.TempDir(), 1
	s := newServer(o, hclog.NewNullLogger())
	topic, _, err := s.topics.open("t", initialPauses{}, false)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(s.env.dir.Path("nsqd.dat"), 0o700); err != nil { // a file cannot replace a directory
		t.Fatal(err)
	}
	if err := topic.Publish([][]byte{[]byte("m")}, 0); err == nil {
		t.Error("a message was acknowledged although nsqd.dat does not list its topic")
	}
	if s.Health() == nil {
		t.Error("health is OK, want an error")
	}
	if err := os.Remove(s.env.dir.Path("nsqd.dat")); err != nil {
		t.Fatal(err)
	}
	if err := topic.Publish([][]byte{[]byte("m")}, 0); err != nil {
		t.Error(err)
	}
	if err := s.Health(); err != nil {
		t.Errorf("health is %v, want no error", err)
	}
	if err := s.topics.close(); err != nil {
		t.Error(err)
	}
}

func TestInvalidMetadataIsRefused(t *testing.T) {
	for content, want := range map[string]string{
		"":               "unexpected end of JSON input",
		`{"topics":12}`:  "topics must not be a JSON number",
		`{"topics":[{]}`: "invalid character",
	} {
		o := options.Default()
		o.DataPath = t.TempDir()
		s := newServer(o, hclog.NewNullLogger())
		if err := os.WriteFile(s.env.dir.Path("nsqd.dat"), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := s.topics.load(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want %q in it", content, err, want)
		}
	}
}

// A message that stays unfinished does not retain all later ones on disk. A crash brings back that message, but
// few of the finished ones.
func TestUnfinishedMessageRetainsFewOthersOnDisk(t *testing.T) {
	synctest.Test(t, checkUnfinishedMessageRetainsFewOthers)
}

func checkUnfinishedMessageRetainsFewOthers(t *testing.T) {
	o := options.Default()
	o.DataPath, o.SyncEvery = t.TempDir(), 1
	s := newServer(o, hclog.NewNullLogger())
	topic, _, err := s.topics.open("t", initialPauses{}, false)
	if err != nil {
		t.Fatal(err)
	}
	c, err := topic.Channel("c")
	if err != nil {
		t.Fatal(err)
	}
	const finished = 3 * compactThreshold
	bodies := make([][]byte, finished+1)
	for i := range bodies {
		bodies[i] = []byte("m")
	}
	bodies[0] = []byte("late")
	co := &Consumer{timeout: int64(time.Hour), wake: make(chan struct{}, 1)}
	if err := c.subscribe(co, 0); err != nil {
		t.Fatal(err)
	}
	c.setReady(co, 2500)
	if err := topic.Publish(bodies, 0); err != nil {
		t.Fatal(err)
	}
	var late MessageID
	for n := 0; n < len(bodies); {
		batch := c.take(co, nil)
		if len(batch) == 0 {
			t.Fatalf("%d of %d messages were delivered", n, len(bodies))
		}
		n += len(batch)
		var ids []MessageID
		for _, d := range batch {
			if string(d.Body) == "late" {
				late = d.ID
			} else {
				ids = append(ids, d.ID)
			}
		}
		c.finish(co, ids, func(_ MessageID, err error) { t.Error(err) })
	}
	if err := c.requeue(co, late, time.Hour); err != nil {
		t.Fatal(err)
	}
	c.take(co, nil) // delivers nothing, but releases the finished records
	time.Sleep(2 * o.SyncTimeout)
	crashed := filepath.Join(t.TempDir(), "crashed")
	if err := os.CopyFS(crashed, os.DirFS(o.DataPath)); err != nil {
		t.Fatal(err)
	}
	if err := s.topics.close(); err != nil {
		t.Error(err)
	}
	again := *o
	again.DataPath = crashed
	r := newServer(&again, hclog.NewNullLogger())
	if err := r.topics.load(); err != nil {
		t.Fatal(err)
	}
	// Only the messages read since the positions were last written are delivered again.
	c = r.FindTopic("t").FindChannel("c")
	if records := c.backlog.store.queue.HeldBefore(c.backlog.store.queue.Tail()) + c.backlog.onDisk(); records > 2*compactThreshold {
		t.Errorf("after a crash, the queue has %d records, want at most %d", records, 2*compactThreshold)
	}
	counts := c.stats(stats.Filter{}, newStream(o))
	if depth := counts.Depth + int64(counts.DeferredCount); depth < 1 || depth > 2*compactThreshold {
		t.Errorf("after a crash, %d messages are queued or deferred, want 1 to %d", depth, 2*compactThreshold)
	}
	if err := r.topics.close(); err != nil {
		t.Error(err)
	}
}

// A publish that races with the deletion of a channel skips that channel without an error.
func TestPublishToADeletedChannelIsNoHealthProblem(t *testing.T) {
	o := options.Default()
	o.SyncEvery, o.DataPath, o.MemQueueSize = 2500, t.TempDir(), 0
	s := newServer(o, hclog.NewNullLogger())
	topic, _, err := s.topics.open("t", initialPauses{}, false)
	if err != nil {
		t.Fatal(err)
	}
	c, err := topic.Channel("c")
	if err != nil {
		t.Fatal(err)
	}
	if err := topic.DeleteChannel("c"); err != nil {
		t.Fatal(err)
	}
	if _, err := topic.fanOut([]*Channel{c}, packed("m"), memoryFirst); err != nil {
		t.Errorf("publish to a deleted channel: %v", err)
	}
	if err := s.Health(); err != nil {
		t.Errorf("health is %v, want no error", err)
	}
	if err := s.topics.close(); err != nil {
		t.Error(err)
	}
}

// A deferred message keeps its deadline across crashes: after compaction has moved it but before the positions are
// saved, and after other deadlines were written.
func TestDeferredMessageKeepsItsDeadlineAcrossCrashes(t *testing.T) {
	for name, pins := range map[string]int{"moved": 20, "not moved": compactThreshold} {
		t.Run(name, func(t *testing.T) { deferredOverCrashes(t, pins) })
	}
}

func deferredOverCrashes(t *testing.T, pins int) {
	synctest.Test(t, func(t *testing.T) {
		o := options.Default()
		o.DataPath, o.SyncEvery = t.TempDir(), 1
		dir := t.TempDir()
		begin := func(n int) (*testServer, *Topic, *Channel, *Consumer) {
			t.Helper()
			if n > 0 { // the previous server is not closed, as in a crash
				crashed := filepath.Join(dir, strings.Repeat("x", n))
				if err := os.CopyFS(crashed, os.DirFS(o.DataPath)); err != nil {
					t.Fatal(err)
				}
				o.DataPath = crashed
			}
			opts := *o
			s := newServer(&opts, hclog.NewNullLogger())
			if err := s.topics.load(); err != nil {
				t.Fatal(err)
			}
			topic, _, err := s.topics.open("t", initialPauses{}, false)
			if err != nil {
				t.Fatal(err)
			}
			c, err := topic.Channel("c")
			if err != nil {
				t.Fatal(err)
			}
			c.backlog.compactThreshold = pins
			co := &Consumer{timeout: int64(time.Minute), wake: make(chan struct{}, 1)}
			if err := c.subscribe(co, 0); err != nil {
				t.Fatal(err)
			}
			c.setReady(co, 2500)
			t.Cleanup(func() { s.topics.close() })
			return s, topic, c, co
		}
		publish := func(topic *Topic, n int, body string, delay time.Duration) {
			t.Helper()
			for range n {
				if err := topic.Publish([][]byte{[]byte(body)}, delay); err != nil {
					t.Fatal(err)
				}
			}
		}
		// drain finishes all deliveries, and returns how many were of the deferred message.
		drain := func(c *Channel, co *Consumer) (late int) {
			for batch := c.take(co, nil); len(batch) > 0; batch = c.take(co, nil) {
				for _, d := range batch {
					if string(d.Body) == "late" {
						late++
					}
					c.finish(co, []MessageID{d.ID}, func(_ MessageID, err error) { t.Error(err) })
				}
			}
			return late
		}

		_, topic, c, co := begin(0)
		publish(topic, 1, "late", time.Hour)
		for n := 1; n <= 3; n++ {
			publish(topic, 100, "m", 0)
			if drain(c, co) > 0 {
				t.Fatalf("the deferred message is delivered early, after %d crashes", n-1)
			}
			for range 4 { // more deadlines cause a rewrite of their file
				publish(topic, 1, "soon", time.Millisecond)
			}
			if drain(c, co) > 0 {
				t.Fatalf("the deferred message is delivered early, after %d crashes", n-1)
			}
			_, topic, c, co = begin(n)
		}
		if drain(c, co) > 0 {
			t.Fatal("the deferred message is delivered early")
		}
		time.Sleep(time.Hour)
		synctest.Wait()
		if late := drain(c, co); late != 1 {
			t.Errorf("after its deadline, the deferred message was delivered %d times, want once", late)
		}
	})
}

// killed returns a server on a copy of the lab's current files, as kill -9 would leave them.
func (l *lab) killed() *lab {
	l.T.Helper()
	synctest.Wait() // lets writes in progress finish
	dir := l.T.TempDir()
	if err := os.CopyFS(dir, os.DirFS(l.opts.DataPath)); err != nil {
		l.T.Fatal(err)
	}
	return newLab(l.T, func(o *options.Options) {
		o.SyncEvery, o.DataPath, o.MemQueueSize = l.opts.SyncEvery, dir, l.opts.MemQueueSize
	})
}

// bodies consumes the channel and returns the bodies of its messages.
func (l *lab) bodies(topic, channel string) (all []string) {
	l.T.Helper()
	c := l.Consumer(topic, channel, 100)
	c.Timeout = time.Second
	for {
		_, payload, err := c.Next()
		if err != nil {
			return all
		}
		m, err := testkit.DecodeMessage(payload)
		if err != nil {
			l.T.Fatal(err)
		}
		all = append(all, string(m.Body))
		c.Fin(m)
	}
}

func numbers(from, to int) (all []string) {
	for i := from; i < to; i++ {
		all = append(all, fmt.Sprint(i))
	}
	return all
}

// After a kill, exactly the unfinished messages on disk are delivered, including read-ahead messages.
func TestReadAheadIsNotLost(t *testing.T) {
	inLab(t, unsyncedWith(0), func(l *lab) {
		c := l.Consumer("t", "c", 1)
		l.Publish("t", numbers(0, 1000)...)
		for range 30 {
			c.Fin(c.Message())
		}
		c.Message() // stays in flight
		time.Sleep(2 * l.opts.SyncTimeout)
		if got := l.killed().bodies("t", "c"); !slices.Equal(got, numbers(30, 1000)) {
			t.Errorf("after a kill, %d messages were delivered, want 970: %.100q", len(got), got)
		}
	})
}

// A topic's messages on disk move to its channels' disk queues, not to their memory.
func TestTopicMovesItsDiskBacklogToDisk(t *testing.T) {
	inLab(t, unsyncedWith(10), func(l *lab) {
		l.Publish("t", numbers(0, 100)...)
		topic := l.FindTopic("t")
		for _, name := range []string{"a", "b"} { // the first channel receives the whole backlog
			if _, err := topic.Channel(name); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		time.Sleep(2 * l.opts.SyncTimeout)
		k := l.killed()
		got := k.bodies("t", "a")
		slices.SortFunc(got, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
		if want := numbers(10, 100); !slices.Equal(got, want) {
			t.Errorf("after a kill, %d messages were delivered, want the %d that were on disk: %.100q", len(got), len(want), got)
		}
		if got := k.bodies("t", "b"); len(got) > 0 {
			t.Errorf("the later channel has %q, want no messages", got)
		}
	})
}

// All unfinished messages are on disk from the start of a drain.
func TestKillDuringADrainLosesNothing(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		slow := l.Consumer("t", "slow", 5)
		if _, err := l.FindTopic("t").Channel("idle"); err != nil {
			t.Fatal(err)
		}
		l.Publish("t", numbers(0, 100)...)
		l.Publish("alone", "in the topic")
		l.Dial(testkit.DPub("t", "3600000", "late")).Want("OK")
		var has []*testkit.Message
		for range 5 {
			has = append(has, slow.Message())
		}
		l.Drain()

		k := l.killed()
		for channel, want := range map[string]int{"slow": 101, "idle": 101} {
			if c := k.Channel("t", channel); c.Depth+int64(c.DeferredCount) != int64(want) || c.DeferredCount != 1 {
				t.Errorf("after an immediate kill, %s has %d queued and %d deferred messages, want %d in total", channel, c.Depth, c.DeferredCount, want)
			}
		}
		if got := k.bodies("alone", "new"); !slices.Equal(got, []string{"in the topic"}) {
			t.Errorf("after an immediate kill, the topic without channels has %q, want its message", got)
		}

		finished := make(map[string]bool)
		for len(finished) < 20 {
			m := has[0]
			slow.Fin(m)
			finished[string(m.Body)] = true
			has = append(has[1:], slow.Message())
		}
		time.Sleep(2 * l.opts.SyncTimeout)
		k = l.killed()
		got := k.bodies("t", "slow")
		for _, body := range got {
			if finished[body] || body == "late" {
				t.Errorf("after a later kill, the finished or deferred message %s was delivered", body)
			}
		}
		if len(got) != 80 || k.Channel("t", "slow").DeferredCount != 1 {
			t.Errorf("after a later kill, %d messages were delivered, want 80 and one deferred message", len(got))
		}
	})
}

// An ephemeral channel accepts as many messages as fit in memory, plus the free RDY slots of its consumers, and
// drops the rest. A durable channel of an ephemeral topic drops none.
func TestEphemeralChannelDropsOnlyBeyondItsCapacity(t *testing.T) {
	for _, tt := range []struct {
		topic, channel string
		memory         int64
		want           int
	}{
		{"t", "c#ephemeral", 0, 5}, {"t", "c#ephemeral", 2, 7},
		{"t#ephemeral", "c#ephemeral", 0, 5}, {"t#ephemeral", "c#ephemeral", 2, 7},
		{"t#ephemeral", "c", 0, 20}, {"t#ephemeral", "c", 2, 20},
	} {
		t.Run(fmt.Sprint(tt.topic, " ", tt.channel, " ", tt.memory), func(t *testing.T) {
			inLab(t, unsyncedWith(tt.memory), func(l *lab) {
				c := l.Consumer(tt.topic, tt.channel, 5)
				for range 3 {
					l.Publish(tt.topic, "alone")
					c.Fin(c.WantMessage("alone", 1))
					synctest.Wait()
				}
				l.Publish(tt.topic, numbers(0, 20)...)
				for i := range tt.want {
					c.Fin(c.WantMessage(fmt.Sprint(i), 1))
				}
				c.WantNone(time.Hour)
			})
		})
	}
}

// Messages published while a new topic waits for the nsqlookupds also reach its channels.
func TestStartingEphemeralTopicKeepsItsMessages(t *testing.T) {
	inLab(t, unsyncedWith(0), func(l *lab) {
		topic, _, err := l.topics.open("t#ephemeral", initialPauses{}, true)
		if err != nil {
			t.Fatal(err)
		}
		topic.subscribe(nil)
		c := l.Consumer(topic.name, "c#ephemeral", 5)
		l.Publish(topic.name, "early")
		topic.start()
		c.Fin(c.WantMessage("early", 1))
		c.WantNone(time.Hour)
	})
}

// A topic keeps its backlog until an ephemeral channel has capacity. A short subscription removes only the
// messages that were sent to it.
func TestTopicBacklogWaitsForEphemeralCapacity(t *testing.T) {
	for _, memory := range []int64{0, 3, 10_000} {
		t.Run(fmt.Sprint(memory), func(t *testing.T) {
			inLab(t, unsyncedWith(memory), func(l *lab) {
				l.Publish("t", numbers(0, 1000)...)
				c := l.Consumer("t", "c#ephemeral", 5)
				for i := range 1000 {
					c.Fin(c.WantMessage(fmt.Sprint(i), 1))
				}
				c.WantNone(time.Hour)
			})
		})
	}
	t.Run("short subscription", func(t *testing.T) {
		inLab(t, unsyncedWith(0), func(l *lab) {
			l.Publish("t", numbers(0, 1000)...)
			c := l.Consumer("t", "c#ephemeral", 5)
			for i := range 500 {
				c.Fin(c.WantMessage(fmt.Sprint(i), 1))
			}
			synctest.Wait()
			c.Conn.Close()
			time.Sleep(time.Second)
			c = l.Consumer("t", "c", 5)
			for i := 505; i < 1000; i++ {
				c.Fin(c.WantMessage(fmt.Sprint(i), 1))
			}
			c.WantNone(time.Hour)
		})
	})
}

// Sampling and emptying the channel also free capacity.
func TestEphemeralCapacityIsFreedWithoutAFIN(t *testing.T) {
	inLab(t, unsyncedWith(0), func(l *lab) {
		l.Publish("t", numbers(0, 5000)...)
		c := l.Dial(testkit.Identify(`"sample_rate":10,"msg_timeout":900000`), testkit.Sub("t", "c#ephemeral"), "RDY 1000\n")
		c.Want("OK", "OK")
		time.Sleep(time.Second)
		if depth := l.FindTopic("t").backlogDepth(); depth != 0 {
			t.Errorf("%d messages are still in the topic of a sampling consumer, want 0", depth)
		}
	})
	inLab(t, unsyncedWith(10), func(l *lab) {
		l.Publish("t", numbers(0, 25)...)
		channel, err := l.FindTopic("t").Channel("c#ephemeral")
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range []int64{15, 5, 0} {
			synctest.Wait()
			if depth := l.FindTopic("t").backlogDepth(); depth != want {
				t.Errorf("%d messages are in the topic, want %d", depth, want)
			}
			if err := channel.Empty(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func (t *Topic) backlogDepth() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.backlog.depthLocked()
}
