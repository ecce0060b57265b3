//go:build invariants

package simulation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/ctxtime"
)

// inspected is a channel outside the ledger. It has no consumer and meets one fault at a time, so its model is exact.
var inspected = channel{"inspected", "a"}

// readTime bounds one read of a disk queue, which may include the fsync of its read mark.
const readTime = 500 * time.Millisecond

// An inspection changes that channel on one host, and compares its statistics with the model after each restart
// and after a failover.
type inspection struct {
	h              *host
	rng            *rand.Rand
	topic, channel queueState
}

func configureInspection(c *config) {
	c.SmallDisks, c.Mixed, c.CommitInterval = false, false, 5*time.Second
	c.LargestBody = min(c.LargestBody, 5000)
	if !c.production() { // a start on a rotating disk must not cause a failover
		c.TakeoverAfter, c.AfterStop = 20*time.Second, 0
	}
	if !c.Replicated && c.SyncEvery > 1 {
		c.MemQueueSize = 0
	}
}

func (w *world) openWithInspection(rng *rand.Rand) {
	i := inspection{h: w.hosts[0], rng: rng}
	if err := i.run(); err != nil && !errors.Is(err, errSlowStart) {
		w.fail(err)
	}
	w.admin.DeleteTopic(w.running, w.everywhere(), inspected.topic) // cleanUp repeats it
}

func (i *inspection) targets() clusterinfo.Targets {
	return clusterinfo.Targets{NSQDs: []string{i.h.httpAddress()}}
}

func (i *inspection) run() error {
	w := i.h.w
	err := i.awaitCluster()
	if err == nil {
		err = failures(w.admin.CreateChannel(w.running, i.targets(), inspected.topic, inspected.name))
	}
	for round := 0; round < 3 && err == nil; round++ {
		if err = i.change(round == 2); err == nil {
			err = i.restart()
		}
	}
	if err == nil && w.Replicated {
		err = i.failOver()
	}
	return err
}

// awaitCluster waits until the host serves, and replication is in sync.
func (i *inspection) awaitCluster() error {
	w := i.h.w
	return w.await(time.Minute, func() error {
		if i.h.serving() == nil {
			return fmt.Errorf("progress: %v is not running", i.h)
		} else if err := w.unprotected(); err != nil && w.Replicated {
			return fmt.Errorf("progress: %w", err)
		}
		return nil
	})
}

// change runs some commands, and waits until a crash cannot undo them. Only the last round pauses the topic, which
// would keep later messages.
func (i *inspection) change(last bool) error {
	w, to := i.h.w, i.targets()
	errs := []error{i.publish(50 * time.Minute)}
	if i.rng.IntN(2) == 0 {
		ctxtime.Sleep(w.running, storeTime) // the topic passes on its messages
		errs = append(errs, failures(w.admin.Empty(w.running, to, inspected.topic, inspected.name)))
		i.channel = queueState{}
	}
	errs = append(errs, i.publish(0))
	if last { // the failover needs both kinds
		errs = append(errs, i.publish(50*time.Minute))
	}

	i.channel.Paused = i.rng.IntN(2) == 0
	errs = append(errs, failures(w.admin.Pause(w.running, to, inspected.topic, inspected.name, i.channel.Paused)))
	ctxtime.Sleep(w.running, storeTime)
	if last && i.rng.IntN(2) == 0 {
		i.topic.Paused = true
		errs = append(errs, failures(w.admin.Pause(w.running, to, inspected.topic, "", true)))
	}

	ctxtime.Sleep(w.running, storeTime)
	w.record("%v has %+v", inspected, i.channel)
	return errors.Join(append(errs, i.compare(i.h, "the commands"))...)
}

func (i *inspection) publish(delay time.Duration) error {
	w := i.h.w
	for range 1 + i.rng.IntN(8) {
		if err := w.admin.Publish(w.running, i.h.httpAddress(), inspected.topic, filler[:100], delay); err != nil {
			return fmt.Errorf("availability: %w", err)
		}
		if delay > 0 {
			i.channel.Deferred++
		} else {
			i.channel.Depth++
		}
	}
	return nil
}

// errSlowStart ends an inspection, because the channel's messages are divided between two hosts. See longStop.
var errSlowStart = errors.New("the start took longer than the failover delay")

// restart restarts nsqd at once, so that normally no failover occurs.
func (i *inspection) restart() error {
	h, w := i.h, i.h.w
	began := time.Now()
	if w.SyncEvery == 1 && i.rng.IntN(3) == 0 {
		ctxtime.Sleep(w.running, w.CommitInterval)
		began = time.Now()
		w.beginPowerFailure(h, true)()
	} else {
		w.interrupt(h, i.rng.IntN(3) > 0)
	}
	if err := i.awaitCluster(); err != nil {
		return err
	}
	if at := h.failedOver.Load(); at != nil && at.Sub(began) >= w.TakeoverAfter {
		return errSlowStart
	}
	return i.compare(h, "a restart")
}

// failOver kills nsqd until its replica has taken over.
func (i *inspection) failOver() error {
	h, w := i.h, i.h.w
	defer w.beginCrash(h)()
	p, release := h.hold()
	defer release()
	replica := p.server.Replication.Status().Keeper
	p.kill(false)

	for _, heir := range w.hosts {
		if heir.httpAddress() == replica {
			return w.await(w.TakeoverAfter+time.Minute, func() error { return i.compare(heir, "a failover") })
		}
	}
	return fmt.Errorf("progress: %v has no replica", h)
}

func (i *inspection) compare(h *host, event string) error {
	p := h.serving()
	if p == nil {
		return fmt.Errorf("progress: %v is not running", h)
	}
	states := p.queueStates()
	if c, want := states[inspected], i.channel; c.Depth > want.Depth && c.Depth+c.Deferred == want.Depth+want.Deferred {
		ctxtime.Sleep(h.w.running, readTime) // see beingRead
		states = p.queueStates()
	}
	if t, c := states[channel{topic: inspected.topic}], states[inspected]; t != i.topic || c != i.channel {
		return fmt.Errorf("stats: after %s, %v on %v has %+v and its topic %+v, want %+v and %+v", event, inspected, h, c, t, i.channel, i.topic)
	}
	return nil
}
