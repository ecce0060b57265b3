package queue

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestGracefulRestartKeepsTheOrderOfUndeliveredMessages(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		c := l.Consumer("t", "c", 1)
		l.Publish("t", numbers(0, 2000)...)
		for range 10 {
			c.Fin(c.Message())
		}
		c.WantMessage("10", 1) // stays in flight, and moves to the tail as in upstream nsqd
		c = l.restarted("stop").Consumer("t", "c", 100)
		for _, body := range numbers(11, 2000) {
			c.Fin(c.WantMessage(body, 1))
		}
		c.WantMessage("10", 2)
		c.WantNone(time.Second)
	})
}

func TestCrashKeepsTheOrderOfRestoredMessages(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		r := newDeliveryRig(l, 1)
		l.Publish("t", numbers(0, 20)...)
		l.Publish("t", "deleted")
		last := queuedIDs(t, r.c)[20:]
		r.consume(1, r.fin) // reads all of them
		_, err := r.c.DeleteByID(t.Context(), last)
		r.check(err)
		l.Publish("t", numbers(20, 40)...)
		time.Sleep(2 * l.opts.SyncTimeout)

		c := l.restarted("kill").Consumer("t", "c", 1)
		for _, body := range numbers(1, 40) {
			c.Fin(c.WantMessage(body, 1))
		}
		c.WantNone(time.Second)
	})
}

func TestPublishesQueueBehindTheBacklogOfTheirTopic(t *testing.T) {
	for _, memory := range []int64{0, 10_000} {
		inLab(t, unsyncedWith(memory), func(l *lab) {
			const backlog = 3000
			l.Publish("t", numbers(0, backlog)...)
			r := newDeliveryRig(l, 0)
			topic := r.c.topic
			for i := backlog; i < 2*backlog+100; i++ {
				r.check(topic.Publish([][]byte{fmt.Append(nil, i)}, 0))
			}
			topic.mu.Lock()
			if topic.pumping {
				t.Errorf("--mem-queue-size=%d: the publishes keep the pump running", memory)
			}
			topic.mu.Unlock()
			if got := l.bodies("t", "c"); !slices.Equal(got, numbers(0, 2*backlog+100)) {
				t.Errorf("--mem-queue-size=%d: %d messages arrived, and not in the published order", memory, len(got))
			}
		})
	}
}

func TestBatchOfJobsGivesEachIdleConsumerOne(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		var rigs []*deliveryRig
		for range 8 {
			r := newDeliveryRig(l, 100)
			r.co.Take(nil)
			rigs = append(rigs, r)
		}
		rigs[0].put(8, 'j', 100, 0)
		for i, r := range rigs {
			if got := len(r.co.Take(nil)) + len(r.co.Take(nil)); got != 1 {
				t.Errorf("consumer %d took %d jobs, want 1", i, got)
			}
		}
	})
}

func TestChannelsWithSlowConsumersReadLittleAhead(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		var consumers []*Consumer
		for i := range 100 {
			co, err := l.Subscribe("t", fmt.Sprint("c", i), ConsumerConfig{Timeout: time.Hour})
			if err != nil {
				t.Fatal(err)
			}
			co.SetReady(1)
			consumers = append(consumers, co)
		}
		newDeliveryRig(l, 0).put(100, 'm', 4000, 0)
		synctest.Wait()
		before := liveHeapBytes()
		for _, co := range consumers {
			if len(co.Take(nil)) != 1 {
				t.Fatal("a consumer received no message")
			}
		}
		if each := (liveHeapBytes() - before) / int64(len(consumers)); each > 32<<10 {
			t.Errorf("one delivery costs a channel %d KiB, want at most 32", each>>10)
		}
	})
}

func TestPolicyReadsKeepTheOrderOfUndeliveredMessages(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		q := queueOf(l.T, l.Broker, "t", "c")
		l.Publish("t", "requeued")
		time.Sleep(time.Second)
		l.Publish("t", numbers(0, 3)...) // they share a timestamp

		// The channel has read "0". The next batch has the rest of that publish, and then an older message.
		q.mu.Lock()
		q.acquireDiskUnlocking()
		next := func() []*Message {
			ready, _, err := q.channel.readBatchUnlocking(1, nil)
			if err != nil {
				t.Error(err)
			}
			return ready
		}
		batch := singles(next())
		q.channel.scheduleLocked(next(), 0)
		q.evictedLocked(batch[:q.channel.rewriteUnlocking(batch)])
		q.releaseDiskLocked()
		q.readOldestUnlocking()
		q.mu.Unlock()

		c := l.Consumer("t", "c", 10)
		for _, body := range []string{"requeued", "0", "1", "2"} {
			c.WantMessage(body, 1)
		}
	})
}
