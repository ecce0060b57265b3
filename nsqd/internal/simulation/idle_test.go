//go:build invariants

package simulation

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/stats"
	"nsqraft/internal/ctxtime"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// With config.MaxIdle, the channel events/idle has that policy. Until the backlog phase ends, it is only visited
// and paused now and then. It then has consumers like all others, and is abandoned in the last phase.

// idlePoll is the interval of watchIdle. It is shorter than the two requests with which an nsqd answers a check.
const idlePoll = 200 * time.Millisecond

// idleCheckTimeout is how long the registry waits for the answers to a check that a policy change has outdated.
const idleCheckTimeout = 30 * time.Second

// absenceDelay is how long the registry may take to record that an nsqd is absent.
const absenceDelay = 10 * time.Second

// stopGrace is how long a stopping nsqd may keep its clients and its registrations. It waits for the registry for up to
// 3 s, and then for its consumers and publishers.
const stopGrace = 4300 * time.Millisecond

// unservedIdle has the same policy as events/idle. No nsqd has its topic, so it must never expire.
var unservedIdle = channel{"unserved", "idle"}

// idleState is the state of the channel events/idle.
type idleState struct {
	expired   atomic.Bool     // the registry has deleted it, as its policy permits
	consumed  context.Context // ends with the last consumers; read-only
	abandon   func()          // ends consumed; read-only
	unpausing atomic.Bool     // a pause may be left on some nsqd
}

// startIdle starts the clients of events/idle and the check of its deletions.
func (w *world) startIdle(rng *rand.Rand) {
	w.idle.consumed, w.idle.abandon = context.WithCancel(w.running)
	if w.MaxIdle == 0 {
		return
	}
	w.tasks.Go(func() { w.visitIdle(rng) })
	w.tasks.Go(func() {
		if err := w.watchIdle(); err != nil {
			w.fail(err)
		}
	})
}

// eventChannels returns the channels to which the messages of the topic events are owed.
func (w *world) eventChannels() []channel {
	if w.MaxIdle > 0 {
		return []channel{eventsA, eventsIdle}
	}
	return []channel{eventsA}
}

// visitIdle pauses events/idle or subscribes to it on one host, at intervals around its max-idle.
func (w *world) visitIdle(rng *rand.Rand) {
	for ctxtime.Sleep(w.backlog, upTo(rng, w.MaxIdle*3/2)) {
		h, duration := pick(rng, w.hosts...), between(rng, time.Second, 2*w.MaxIdle)
		if rng.IntN(4) == 0 {
			w.idle.unpausing.Store(true)
			w.record("pause %v: %v", eventsIdle, failures(w.admin.Pause(w.backlog, w.everywhere(), eventsIdle.topic, eventsIdle.name, true)))
			ctxtime.Sleep(w.backlog, duration)
			w.record("unpause %v: %v", eventsIdle, failures(w.admin.Pause(w.running, w.everywhere(), eventsIdle.topic, eventsIdle.name, false)))
		} else if p := h.serving(); p != nil {
			if conn, err := w.connect(p); err == nil {
				w.record("a client subscribes to %v on %v for %v", eventsIdle, h, duration)
				fmt.Fprintf(conn, "SUB %s %s\n", eventsIdle.topic, eventsIdle.name)
				ctxtime.Sleep(w.backlog, duration)
				conn.Close()
			}
		}
	}
}

// consumeIdle runs the consumer of events/idle on a process, from the end of the backlog phase to checkExpires.
func (w *world) consumeIdle(p *process) {
	<-w.backlog.Done()
	rng := seeded.Pinned(uint64(p.host.number), 0)
	w.reconnect(p, func(conn *clientConn) error {
		defer context.AfterFunc(w.idle.consumed, func() { conn.Close() })()
		if err := w.consume(conn, eventsIdle, rng); w.idle.consumed.Err() == nil {
			return err
		}
		return nil
	})
}

// idleHistory holds the observations that forbid a deletion of events/idle.
type idleHistory struct {
	uses      []idleUse
	reachable map[*simdisk.Disk]time.Time // when each nsqd that the registry knows could last reach it
	since     map[*simdisk.Disk]time.Time // when that began, for an nsqd that the registry may not know yet
}

// An idleUse is an event that restarts the idle period.
type idleUse struct {
	at        time.Time
	what      string
	host      *host
	connected bool       // the nsqd could reach the registry
	stopped   *time.Time // when its graceful stop began; nil without one
}

// observeIdle adds the current state of all hosts to the history.
func (w *world) observeIdle(history *idleHistory) {
	now := time.Now()
	for _, h := range w.hosts {
		d, p := h.currentDisk(), h.answeringIdleChecks()
		if h.is(&h.retired) {
			delete(history.reachable, d)
			continue
		}
		// After a hand-over, an nsqd counts only once it has reached a member.
		// See "Idle channels and absent nsqds" in docs/reference/rare-cases.md.
		if h.set(&h.handedOver, false) {
			delete(history.reachable, d)
			delete(history.since, d)
		}
		connected := p != nil && !w.network.IsCut(route(h.ip, lookupdIP))
		if _, known := history.reachable[d]; !known {
			if !connected || history.since[d].IsZero() {
				history.since[d] = now
			}
			if now.Sub(history.since[d]) < 3*time.Second {
				continue
			}
		}
		if connected {
			history.reachable[d] = now
		}
		if what := w.idleUseOn(p); what != "" {
			history.uses = append(history.uses, idleUse{now, what + " on " + h.name, h, connected, h.stopping.Load()})
		}
	}
}

// answeringIdleChecks is like serving, but also returns a process that is within stopGrace of its stop, or
// whose stop may be waiting for a hung disk.
func (h *host) answeringIdleChecks() *process {
	condition, _ := h.currentDisk().State()
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.process
	if h.retired || p == nil || p.alive.Err() != nil {
		return nil
	}
	if stopped := p.stopped.Load(); p.serving.Load() || (stopped != nil && (time.Since(*stopped) < stopGrace || condition == simdisk.Hanging)) {
		return p
	}
	return nil
}

// idleUseOn returns the reason for which a host keeps events/idle now, or "". p is the result of answeringIdleChecks.
func (w *world) idleUseOn(p *process) string {
	if p == nil && !w.idle.expired.Load() { // later, it may have stopped without that channel
		return "nsqd was not running"
	} else if p == nil {
		return ""
	}
	for _, t := range p.server.Stats(stats.Filter{Topic: eventsIdle.topic, Channel: eventsIdle.name}).Topics {
		for _, c := range t.Channels {
			if c.ClientCount > 0 {
				return "it had a consumer"
			} else if c.Paused || t.Paused {
				return "it was paused"
			}
		}
	}
	return ""
}

// checkExpiry checks a deletion that the registry has just decided, in a check that began after the given time.
func (w *world) checkExpiry(history *idleHistory, began time.Time) error {
	status, err := w.admin.Cluster(w.running, lookupds[0])
	if err != nil {
		return fmt.Errorf("idle: %w", err)
	}
	// An nsqd that has failed over completely postpones nothing.
	// See "Idle channels and absent nsqds" in docs/reference/rare-cases.md.
	failedOver := func(h *host, at time.Time) bool {
		return slices.ContainsFunc(slices.Concat(status.Taken, status.Returned), func(c cluster.Copy) bool {
			return c.NSQD == h.httpAddress() && c.Completeness == "complete" && !c.Since.After(at)
		})
	}

	for _, use := range history.uses {
		if !use.connected && failedOver(use.host, use.at) {
			continue
		}
		if use.stopped != nil && failedOver(use.host, use.stopped.Add(absenceDelay)) { // it was never awaited
			continue
		}
		if time.Since(use.at) < w.MaxIdle && !use.at.After(began) {
			return fmt.Errorf("idle: %v was deleted, although %s at %s", eventsIdle, use.what, clock(use.at))
		}
	}
	for _, h := range w.hosts {
		if last, known := history.reachable[h.currentDisk()]; known && last.Before(began) && !failedOver(h, began) && !w.idle.expired.Load() {
			return fmt.Errorf("idle: %v was deleted, although %v has been unreachable since %s", eventsIdle, h, clock(last))
		}
	}
	return nil
}

// watchIdle checks each deletion of events/idle, and excuses the messages of that channel from the first one on.
// The ledger thus finds an nsqd that deletes the channel without the registry's decision.
func (w *world) watchIdle() error {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return w.clients.Dial(ctx, address)
	}}
	defer transport.CloseIdleConnections()
	doc, err := w.admin.Policies(w.running, lookupds)
	if err != nil {
		return err
	}
	if err := w.declareUnserved(transport); err != nil {
		return fmt.Errorf("idle: %w", err)
	}
	history := &idleHistory{reachable: make(map[*simdisk.Disk]time.Time), since: make(map[*simdisk.Disk]time.Time)}
	var last policy.IdleCheck
	var began, polled time.Time
	for ctxtime.Sleep(w.running, idlePoll) {
		w.observeIdle(history)
		previous := polled
		polled = time.Now()
		check, err := w.idleCheck(transport, doc.Cluster, last.Index)
		if err == nil && check.Index != last.Index {
			began, last = previous, policy.IdleCheck{Index: check.Index}
			check, err = w.idleCheck(transport, doc.Cluster, last.Index)
		}
		if err != nil {
			return fmt.Errorf("idle: %w", err)
		}
		if slices.ContainsFunc(check.Channels, func(c policy.IdleChannel) bool { return c.Topic == unservedIdle.topic }) {
			return fmt.Errorf("idle: %v is checked for deletion, although no nsqd has its topic", unservedIdle)
		}
		if !last.Finished && slices.ContainsFunc(check.Channels, func(c policy.IdleChannel) bool { return c.Expired }) {
			w.record("the registry deletes %v", eventsIdle)
			if err := w.checkExpiry(history, began); err != nil {
				return err
			}
			w.noteExpiry()
		}
		last = check
	}
	return nil
}

// declareUnserved creates unservedIdle in the registry only.
func (w *world) declareUnserved(transport *http.Transport) error {
	target := fmt.Sprintf("http://%s/channel/create?topic=%s&channel=%s", lookupds[0], unservedIdle.topic, unservedIdle.name)
	request, err := http.NewRequestWithContext(w.running, http.MethodPost, target, nil)
	if err != nil {
		return err
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return nil
}

func (w *world) noteExpiry() {
	if !w.idle.expired.Swap(true) && w.backlog.Err() == nil {
		w.mu.Lock()
		w.occurrences["early expiry"]++
		w.mu.Unlock()
	}
	w.excuseRemovals()
}

// idleCheck reads the registry's latest check without answering it. A finished check lists its channels only if
// it has the given index.
func (w *world) idleCheck(transport *http.Transport, cluster string, index uint64) (check policy.IdleCheck, err error) {
	body, _ := json.Marshal(policy.IdleAnswer{Cluster: cluster, Instance: "observer", Check: index}) // plain data
	request, err := http.NewRequestWithContext(w.running, http.MethodPost, "http://"+lookupds[0]+policy.IdlePath, bytes.NewReader(body))
	if err != nil {
		return check, err
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return check, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return check, errors.New(response.Status)
	}
	return check, json.NewDecoder(response.Body).Decode(&check)
}

// missesLostHost reports whether the registry waits for a lost nsqd, which prevents all expiry until it is written off.
func (w *world) missesLostHost() bool {
	w.mu.Lock()
	lost := !w.dataLoss.IsZero()
	w.mu.Unlock()
	status, err := w.admin.Cluster(w.running, lookupds[0])
	return lost && err == nil && len(cluster.Awaited(status)) > 0
}

// checkExpires abandons events/idle, and checks that it disappears from the registry and from all nsqds.
func (w *world) checkExpires() error {
	w.idle.abandon()
	if w.MaxIdle == 0 {
		return nil
	}
	w.record("the consumers of %v leave", eventsIdle)
	return w.await(2*w.MaxIdle+idleCheckTimeout+10*time.Second, func() error {
		if w.missesLostHost() {
			return nil
		}
		for _, h := range w.hosts {
			p := h.serving()
			if p == nil {
				return fmt.Errorf("progress: %v is not running", h)
			}
			for _, t := range p.server.Stats(stats.Filter{Topic: eventsIdle.topic, Channel: eventsIdle.name}).Topics {
				if len(t.Channels) > 0 {
					return fmt.Errorf("idle: %v remains on %v", eventsIdle, h)
				}
			}
		}
		names, err := w.admin.Channels(w.running, lookupds, eventsIdle.topic)
		if slices.Contains(names, eventsIdle.name) {
			return fmt.Errorf("idle: %v remains in the registry", eventsIdle)
		}
		return err
	})
}
