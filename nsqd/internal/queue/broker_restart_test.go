package queue

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// storages has the options of each storage mode.
var storages = map[string]func(*options.Options){
	"memory": unsynced,
	"spill":  unsyncedWith(2),
	"disk":   unsyncedWith(0),
	"synced": func(o *options.Options) { o.SyncEvery = 1 },
}

// inLabs runs a scenario in each storage mode. Every call of start uses the same data directory.
func inLabs(t *testing.T, scenario func(t *testing.T, start func() *lab)) {
	for name, change := range storages {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				scenario(t, func() *lab {
					return newLab(t, func(o *options.Options) {
						o.DataPath = dir
						change(o)
					})
				})
			})
		})
	}
}

func TestRestartKeepsMessagesAttemptsDelaysAndPauses(t *testing.T) {
	inLabs(t, func(t *testing.T, start func() *lab) {
		l := start()
		c := l.Consumer("t", "c", 2)
		l.Consumer("t", "gone#ephemeral", 0)
		l.Publish("t", "waits 1", "waits 2", "waits 3", "waits 4")
		inFlight, requeued := c.Message(), c.Message()
		c.Send(fmt.Sprintf("RDY 1\nREQ %s 50000\n", requeued.ID))
		synctest.Wait()
		begun := time.Now()
		p := l.Dial(testkit.DPub("t", "30000", "late"), testkit.Pub("alone", "in the topic"), testkit.DPub("alone", "40000", "late in the topic"))
		p.Want("OK", "OK", "OK")
		l.Consumer("paused", "c", 0)
		l.Publish("paused", "m")
		for _, err := range []error{l.FindTopic("paused").FindChannel("c").SetPaused(true), l.FindTopic("alone").SetPaused(true)} {
			if err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(10 * time.Second)
		l.Shutdown()
		c.WantClosed()
		p.WantClosed()
		time.Sleep(5 * time.Second)

		l = start()
		if s := l.Channel("t", "c"); s.Depth+int64(s.DeferredCount) != 5 {
			t.Errorf("depth %d, %d deferred, want 5 together", s.Depth, s.DeferredCount)
		}
		if l.FindTopic("t").FindChannel("gone#ephemeral") != nil {
			t.Error("an ephemeral channel exists after the restart")
		}
		c = l.Consumer("t", "c", 10)
		attempts := make(map[string]uint16)
		for range 3 {
			m := c.Message()
			attempts[string(m.Body)] = m.Attempts
			if m.ID == inFlight.ID && m.Timestamp != inFlight.Timestamp {
				t.Errorf("published at %d, want %d", m.Timestamp, inFlight.Timestamp)
			}
			c.Fin(m)
		}
		want := map[string]uint16{"waits 1": 1, "waits 2": 1, "waits 3": 1, "waits 4": 1}
		want[string(inFlight.Body)] = 2 // it was in flight
		delete(want, string(requeued.Body))
		if !maps.Equal(attempts, want) {
			t.Errorf("attempts %v, want %v", attempts, want)
		}
		c.Fin(c.WantMessage("late", 1))
		testkit.Elapsed(t, begun, 30*time.Second, "late")
		c.Fin(c.WantMessage(string(requeued.Body), 2))
		testkit.Elapsed(t, begun, 50*time.Second, "the requeued message")

		// Paused queues stay paused and keep their messages.
		if s := l.Channel("paused", "c"); !s.Paused || s.Depth != 1 {
			t.Errorf("paused %v, depth %d, want true, 1", s.Paused, s.Depth)
		}
		c = l.Consumer("alone", "c", 10)
		c.WantNone(time.Second)
		if err := l.FindTopic("alone").SetPaused(false); err != nil {
			t.Fatal(err)
		}
		c.Fin(c.WantMessage("in the topic", 1))
		c.Fin(c.WantMessage("late in the topic", 1))
	})
}

// A drain copies an in-flight message to disk. A later requeue with a delay must survive the restart.
func TestRequeueInADrainKeepsItsDelay(t *testing.T) {
	inLabs(t, func(t *testing.T, start func() *lab) {
		l := start()
		c := l.Consumer("t", "c", 1)
		l.Publish("t", "m")
		requeued := c.Message()
		l.Drain()
		synctest.Wait()
		begun := time.Now()
		c.Send(fmt.Sprintf("RDY 0\nREQ %s 50000\n", requeued.ID)) // RDY 0 keeps the channel from reading the copy
		synctest.Wait()
		l.Shutdown()
		l = start()
		l.Consumer("t", "c", 1).WantMessage("m", 2)
		testkit.Elapsed(t, begun, 50*time.Second, "the requeued message")
	})
}

func TestAttemptsAccumulateAcrossRestarts(t *testing.T) {
	inLabs(t, func(t *testing.T, start func() *lab) {
		l := start()
		l.Publish("t", "1", "2", "3", "4", "5", "6")
		for i := range 5 {
			c := l.Consumer("t", "c", 6)
			for range 6 - i {
				if m := c.Message(); int(m.Attempts) != i+1 {
					t.Errorf("after %d restarts, message %s has %d attempts, want %d", i, m.Body, m.Attempts, i+1)
				} else if string(m.Body) == fmt.Sprint(i+1) {
					c.Fin(m)
				}
			}
			synctest.Wait()
			l.Shutdown()
			l = start()
		}
		c := l.Consumer("t", "c", 6)
		c.Fin(c.WantMessage("6", 6))
		c.WantNone(time.Hour)
	})
}

// The server closes under load. Every acknowledged message is finished before that, or is delivered after the
// restart.
func TestCloseUnderLoadLosesNoAcknowledgedMessage(t *testing.T) {
	t.Parallel()
	inLabs(t, func(t *testing.T, start func() *lab) {
		l := start()
		var mu sync.Mutex
		acknowledged, received := make(map[string]bool), make(map[string]bool)
		var wg sync.WaitGroup
		for n := range 4 {
			p := l.Dial()
			wg.Go(func() {
				for i := 0; ; i += 3 {
					var bodies []string
					for k := range 3 {
						bodies = append(bodies, fmt.Sprintf("%d-%d-%s", n, i+k, strings.Repeat("x", 100)))
					}
					if _, err := io.WriteString(p.Conn, testkit.MPub("t", bodies...)); err != nil {
						return
					}
					if _, payload, err := p.Frame(); err != nil || !bytes.Equal(payload, []byte("OK")) {
						return
					}
					mu.Lock()
					for _, b := range bodies {
						acknowledged[b] = true
					}
					mu.Unlock()
					time.Sleep(time.Millisecond)
				}
			})
		}
		for range 2 {
			c := l.Consumer("t", "c", 20)
			wg.Go(func() {
				for i := 0; ; i++ {
					_, payload, err := c.Frame()
					if err != nil {
						return
					}
					m, err := testkit.DecodeMessage(payload)
					if err != nil {
						return
					}
					if i%5 == 0 {
						continue // it stays in flight
					}
					mu.Lock()
					received[string(m.Body)] = true
					mu.Unlock()
					if _, err := fmt.Fprintf(c.Conn, "FIN %s\n", m.ID); err != nil {
						return
					}
				}
			})
		}
		time.Sleep(200 * time.Millisecond)
		l.Shutdown()
		wg.Wait()
		if len(acknowledged) < 100 {
			t.Errorf("%d messages were published, want at least 100", len(acknowledged))
		}
		l = start()
		c := l.Consumer("t", "c", 100)
		for range l.Channel("t", "c").Depth + int64(l.Channel("t", "c").InFlightCount) {
			m := c.Message()
			received[string(m.Body)] = true
			c.Fin(m)
		}
		c.WantNone(time.Hour)
		for body := range acknowledged {
			if !received[body] {
				t.Errorf("message %.10s is lost", body)
			}
		}
	})
}
