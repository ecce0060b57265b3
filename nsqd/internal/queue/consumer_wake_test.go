package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

func TestOneMessageWakesOneConsumer(t *testing.T) {
	for name, change := range map[string]func(*options.Options){
		"alike": func(*options.Options) {},
		"zones": func(o *options.Options) {
			o.TopologyZone, o.EnableExperiments = "here", []string{options.ExperimentTopology}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { checkOneConsumerIsWoken(t, change) })
		})
	}
}

func checkOneConsumerIsWoken(t *testing.T, change func(*options.Options)) {
	o := options.Default()
	o.SyncEvery, o.DataPath = 2500, t.TempDir() // a message on disk also wakes a consumer to read it
	change(o)
	s := newServer(o, testkit.Log(t))
	topic, _, err := s.topics.open("t", initialPauses{}, false)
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
	// woken checks that exactly one consumer was woken, and returns it with the message that it takes.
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
			t.Fatalf("%s: %d of %d consumers were woken for one message, want 1", what, n, len(consumers))
		}
		if s.env.zoneAware && one.zone != "here" {
			t.Fatalf("%s: a consumer in another zone was woken", what)
		}
		batch := c.take(one, nil)
		if len(batch) != 1 {
			t.Fatalf("%s: the woken consumer got %d messages, want 1", what, len(batch))
		}
		c.take(one, nil) // the consumer is at its RDY limit until it finishes the message
		return one, batch[0].ID
	}
	// idle adds a consumer to the idle ones without letting it take a message.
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
		<-co.wake // it is below its RDY limit again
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

	// A woken consumer that unsubscribes passes the message on.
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
