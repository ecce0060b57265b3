package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// As many consumers are woken as there are messages for, however many wait.
func TestNobodyIsWokenInVain(t *testing.T) {
	for name, change := range map[string]func(*options.Options){
		"alike": func(*options.Options) {},
		"zones": func(o *options.Options) {
			o.TopologyZone, o.EnableExperiments = "here", []string{options.ExperimentTopology}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { wakeFew(t, change) })
		})
	}
}

func wakeFew(t *testing.T, change func(*options.Options)) {
	o := options.Default()
	o.DataPath = t.TempDir()
	change(o)
	s := newServer(o, testkit.Log(t))
	topic, _, err := s.topics.open("t", false, false)
	if err != nil {
		t.Fatal(err)
	}
	defer s.topics.close()
	c, err := topic.Channel("c")
	if err != nil {
		t.Fatal(err)
	}
	const timeout = time.Minute
	consumers := make([]*Consumer, 100)
	for i := range consumers {
		co := &Consumer{timeout: int64(timeout), zone: "there", wake: make(chan struct{}, 1)}
		if i >= 50 {
			co.zone = "here"
		}
		if err := c.subscribe(co, 0); err != nil {
			t.Fatal(err)
		}
		c.setReady(co, 1)
		if got := c.take(co, nil); got != nil {
			t.Fatalf("took %v from an empty channel", got)
		}
		consumers[i] = co
	}
	// woken returns who was woken and what he got, after it was seen that it is one.
	woken := func(what string) (*Consumer, MessageID) {
		t.Helper()
		synctest.Wait()
		var one *Consumer
		n := 0
		for _, co := range consumers {
			select {
			case <-co.wake:
				one = co
				n++
			default:
			}
		}
		if n != 1 {
			t.Fatalf("%s: %d of %d consumers were woken for one message", what, n, len(consumers))
		}
		if s.env.zoneAware && one.zone != "here" {
			t.Fatalf("%s: one that is far was woken", what)
		}
		batch := c.take(one, nil)
		if len(batch) != 1 {
			t.Fatalf("%s: who was woken got %d messages", what, len(batch))
		}
		c.take(one, nil) // it waits until it has finished that
		return one, batch[0].ID
	}
	// idle has a consumer wait that would be woken for a message that another has got.
	idle := func(co *Consumer) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.waitForMessagesLocked(co)
	}
	publish := func(delay time.Duration) {
		t.Helper()
		if err := topic.Publish([][]byte{[]byte("m")}, delay); err != nil {
			t.Fatal(err)
		}
	}
	finish := func(co *Consumer, id MessageID) {
		t.Helper()
		c.finish(co, []MessageID{id}, func(id MessageID, err error) { t.Errorf("FIN %s: %v", id[:], err) })
		<-co.wake // for its RDY
		if got := c.take(co, nil); got != nil {
			t.Fatalf("took %v after all was finished", got)
		}
	}

	publish(0)
	finish(woken("published"))

	publish(time.Second)
	time.Sleep(time.Second)
	finish(woken("deferred"))

	publish(0)
	co, id := woken("published")
	if err := c.requeue(co, id, 0); err != nil {
		t.Fatal(err)
	}
	<-co.wake
	idle(co)
	finish(woken("requeued"))

	publish(0)
	co, _ = woken("published")
	time.Sleep(timeout)
	<-co.wake
	idle(co)
	finish(woken("timed out"))

	// One that leaves when it was woken.
	publish(0)
	synctest.Wait()
	for i, co := range consumers {
		if len(co.wake) > 0 {
			c.unsubscribe(co)
			consumers = append(consumers[:i:i], consumers[i+1:]...)
			break
		}
	}
	finish(woken("left by another"))
}
