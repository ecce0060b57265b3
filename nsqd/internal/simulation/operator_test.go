//go:build invariants

package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/ctxtime"
)

// view polls the cluster once, as a command of nsqctl does.
func (w *world) view() *clusterinfo.View {
	ctx, cancel := context.WithTimeout(w.running, 10*time.Second)
	poller := clusterinfo.NewPoller(w.admin, clusterinfo.PollerOptions{Lookupds: lookupds, Interval: time.Minute}, hclog.NewNullLogger())
	var polling sync.WaitGroup
	defer polling.Wait()
	defer cancel()
	polling.Go(func() { poller.Run(ctx) })
	poller.Refresh(ctx)
	return poller.View()
}

// targets returns the daemons to which nsqctl sends a change of a topic or its channels.
func (w *world) targets(v *clusterinfo.View, topic string) clusterinfo.Targets {
	to := clusterinfo.Targets{Lookupds: lookupds, Holders: w.admin.CopyHolders(w.running, v)}
	if t := v.Topic(topic); t != nil {
		for _, n := range t.Nodes {
			to.NSQDs = append(to.NSQDs, n.Node.Address)
		}
	}
	return to
}

// everywhere returns the nsqlookupd and all serving nsqds.
func (w *world) everywhere() clusterinfo.Targets {
	to := clusterinfo.Targets{Lookupds: lookupds}
	for _, h := range w.hosts {
		if h.serving() != nil {
			to.NSQDs = append(to.NSQDs, h.httpAddress())
		}
	}
	return to
}

func failures(results []clusterinfo.Result) (err error) {
	for _, r := range results {
		err = errors.Join(err, r.Err)
	}
	return err
}

func (w *world) setPolicies(maxAge time.Duration) error {
	for _, p := range w.policies(maxAge) {
		if p.Selector == ordersB.selector() && w.retainsOversized() && w.backlog.Err() != nil {
			p.MaxBytes += hugeBody // as an operator would, because a redrive stops at such a message
		}
		doc, err := w.admin.Policies(w.running, lookupds)
		if err != nil {
			return err
		}
		change, err := clusterinfo.PlanPolicySet(doc, p)
		if err == nil {
			_, err = w.admin.ApplyPolicyChange(w.running, lookupds, change, false)
		}
		if err != nil {
			return fmt.Errorf("set the policy of %v: %w", p.Selector, err)
		}
	}
	return nil
}

func (w *world) drain(h *host, rng *rand.Rand) bool {
	defer w.begin(harmless(), "%v drains", h)()
	p, release := h.hold()
	defer release()
	if w.admin.Drain(p.alive, h.httpAddress()) != nil {
		return false
	}
	p.awaitExit()
	w.last(rng)
	return true
}

// handOver decommissions a host. If its nsqd exits with status 0, the operator discards the disk.
func (w *world) handOver(h *host, rng *rand.Rand) bool {
	if !h.replicates || h.is(&h.retired) {
		return false
	}
	end := w.begin(w.separation(), "%v hands over", h)
	p, release := h.hold()
	defer release()
	err := w.admin.HandOver(p.alive, h.httpAddress())
	if err == nil {
		p.awaitExit()
	}
	end()
	if err == nil && p.exited.Load() {
		h.set(&h.handedOver, true)
	}
	if err == nil && p.exited.Load() && w.ledger.beginDecommissioning() && h.retire() {
		h.faultUntilRepaired(w.separation())
		w.record("the disk of %v is discarded", h)
		w.awaitReplacement(h, rng)
	}
	return err == nil
}

func (w *world) pause(_ *host, rng *rand.Rand) bool {
	c := pick(rng, pausable...)
	w.record("pause %v: %v", c, w.setPaused(w.targets(w.view(), c.topic), c, true))
	ctxtime.Sleep(w.backlog, between(rng, time.Second, time.Minute))
	w.record("unpause %v: %v", c, w.setPaused(w.targets(w.view(), c.topic), c, false))
	return true
}

// cleanUp starts the manual failovers, and repeats the commands that a fault may have kept from
// an nsqd.
func (w *world) cleanUp() {
	to := w.everywhere()
	if w.paused.Load() {
		for _, c := range pausable {
			w.setPaused(to, c, false)
		}
	}
	if w.idle.unpausing.Load() {
		w.admin.Pause(w.running, to, eventsIdle.topic, eventsIdle.name, false)
	}
	for _, h := range w.hosts {
		if p := h.serving(); p != nil && (w.AfterStop == 0 || w.AfterStop > time.Minute) {
			w.takeOverStopped(p)
		}
		if w.Shared && h.serving() != nil {
			w.returnDeadLetters(h)
		}
	}
	if w.Opening == "inspection" {
		w.admin.DeleteTopic(w.running, to, inspected.topic)
	}
	if w.oldState.Load() == oldMayReturn {
		w.admin.DeleteChannel(w.running, to, ordersOld.topic, ordersOld.name)
	}
}

// takeOverStopped starts the failover of the lost primaries for which the holder waits as after a graceful stop.
// Either the primary has stopped gracefully, or the holder has; see unheardPrimary.
func (w *world) takeOverStopped(holder *process) {
	for _, k := range holder.server.Replication.Stored() {
		_, stopped := w.lostStopped.Load(k.ID)
		unheard := holder.followsStop && k.TakeoverAfter > w.TakeoverAfter && w.isRetired(k.Owner)
		if (stopped || unheard) && !k.Importing {
			n, err := w.admin.TakeCopies(w.running, holder.host.httpAddress(), k.ID)
			w.record("%v takes over %d messages of %s: %v", holder.host, n, k.Owner, err)
		}
	}
}

// isRetired reports whether the host with the HTTP address is retired.
func (w *world) isRetired(address string) bool {
	return slices.ContainsFunc(w.hosts, func(h *host) bool { return h.httpAddress() == address && h.is(&h.retired) })
}

// emptyChannel empties orders/b. A request that has failed may still take effect, at any time.
func (w *world) emptyChannel(*host, *rand.Rand) bool {
	to := w.targets(w.view(), ordersB.topic)
	w.emptying.Add(1)
	w.excuseRemovals()
	results := w.admin.Empty(w.running, to, ordersB.topic, ordersB.name)
	if !slices.ContainsFunc(results, func(r clusterinfo.Result) bool { return r.Unknown() }) {
		w.emptying.Add(-1)
	}
	w.record("empty %v: %v", ordersB, failures(results))
	return true
}

// excuseRemovals excuses the messages that a command in progress or max-idle may remove.
func (w *world) excuseRemovals() {
	if w.idle.expired.Load() {
		w.ledger.excuse(dropped, func(_ *message, c channel) bool { return c == eventsIdle })
	}
	if emptying, deleted := w.emptying.Load() > 0, w.oldState.Load() != oldExists; emptying || deleted {
		w.ledger.excuse(removed, func(_ *message, c channel) bool { return (emptying && c == ordersB) || (deleted && c == ordersOld) })
	}
}

// The states of the channel orders/old.
const (
	oldExists    = iota
	oldMayReturn // its deletion has failed, has warned, or has met a temporary fault or a corruption
	oldDeleted
)

func (w *world) deleteChannel(*host, *rand.Rand) bool {
	if !w.Abandoned || !w.oldState.CompareAndSwap(oldExists, oldMayReturn) {
		return false
	}
	w.excuseRemovals()
	quiet := w.watchFaults()
	v := w.view()
	to := w.targets(v, ordersOld.topic)
	preview := w.admin.PreviewCopies(w.running, v, to.Holders, clusterinfo.Discard{Topic: ordersOld.topic, Channel: ordersOld.name})
	err := failures(w.admin.DeleteChannel(w.running, to, ordersOld.topic, ordersOld.name))
	w.record("delete %v: %v, warnings %q", ordersOld, err, preview.Warnings)
	ctxtime.Sleep(w.running, syncTimeout)
	// The only warning concerns the own disk of a primary whose copy was reached, and that disk is gone.
	lost := len(preview.Warnings) == 1 && len(preview.Primaries) == 1 && w.isRetired(preview.Primaries[0])
	if err == nil && quiet() && (len(preview.Warnings) == 0 || lost) {
		w.oldState.Store(oldDeleted)
	}
	return true
}

// watchFaults returns a function that reports whether no fault has begun since this call, and no
// temporary one was in effect.
func (w *world) watchFaults() (quiet func() bool) {
	begun, calm := w.ledger.begun(), w.temporary.Load() == 0
	for _, h := range w.hosts {
		calm = calm && ((h.serving() != nil && !h.is(&h.damaged)) || h.is(&h.retired))
	}
	return func() bool { return calm && w.ledger.begun() == begun }
}

// changeMessages moves, prioritizes or deletes some messages of orders/a.
func (w *world) changeMessages(h *host, rng *rand.Rand) bool {
	messages, err := w.admin.Messages(w.running, h.httpAddress(), ordersA.topic, ordersA.name, 1+rng.IntN(50))
	if err != nil || len(messages) == 0 {
		return false
	}
	verb, to := pick(rng, "move", "move", "hurry", "delete"), ""
	if verb == "move" {
		to = w.deadLetters().topic
		defer w.begin(fault{scope: func(m *message) bool { return m.moved }}, "%v moves messages", h)() // a consumer can receive one while it is copied
	}
	w.ledger.noteChanged(h, ordersA)
	var ids []string
	for _, m := range messages {
		ids = append(ids, m.ID)
		if verb == "delete" {
			w.ledger.excuseBody(removed, ordersA, m.Body)
		} else if verb == "move" {
			w.ledger.noteMoved(m.Body)
		}
		w.ledger.expedite(m.Body)
	}
	n, err := w.admin.ChangeMessages(w.running, h.httpAddress(), ordersA.topic, ordersA.name, verb, ids, to)
	w.record("%s %d messages on %v: %v", verb, n, h, err)
	return n > 0
}

func (w *world) redrive(h *host, rng *rand.Rand) bool {
	if w.Shared || rng.IntN(2) == 0 {
		return w.redriveToSources(h, rng)
	}
	var moved int64
	r := clusterinfo.Redrive{Topic: w.deadLetters().topic, Queues: []string{"", w.deadLetters().name}, To: ordersA.topic, ToChannel: ordersA.name}
	err := w.admin.Redrive(w.faulty, h.httpAddress(), r, 100, func(n int64) { moved += n })
	w.record("redrive %d messages on %v: %v", moved, h, err)
	return moved > 0
}

func (w *world) status(*host, *rand.Rand) bool {
	if err := w.checkVerdict(); err != nil {
		w.fail(err)
	}
	return true
}
