//go:build invariants

package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/stats"
	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/replication"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// detectionTime returns how long an nsqd may take to notice that its disk has failed.
func (c config) detectionTime() time.Duration {
	return max(c.TakeoverAfter, 10*time.Second) + 10*time.Second
}

// checkBudgets checks that copies take at most half of each disk, which is the default of
// --copies-disk-percent. A compaction may briefly need a little more.
func (w *world) checkBudgets() error {
	for _, h := range w.hosts {
		if d := h.currentDisk(); w.SmallDisks && sizeOf(d, "replicas/") > d.Size()/2+d.Size()/16 {
			return fmt.Errorf("space: copies take %d of the %d bytes of %v", sizeOf(d, "replicas/"), d.Size(), h)
		}
	}
	return nil
}

// sizeOf returns the size of the files with a prefix.
func sizeOf(d *simdisk.Disk, prefix string) (total int64) {
	for path, size := range d.Files() {
		if strings.HasPrefix(path, prefix) {
			total += size
		}
	}
	return total
}

// dataSafety returns the result of that check of nsqctl status. It first clears the aborted retentions in v: each
// degrades the check for ten minutes, which would hide a wrong verdict about the stored messages.
func dataSafety(v *clusterinfo.View) health.Check {
	for _, t := range v.Topics {
		for _, on := range t.Nodes {
			if r := on.Stats.Retention; r != nil {
				r.Aborted = 0
			}
		}
	}
	checks := new(health.Checker).Check(v).Checks
	return checks[slices.IndexFunc(checks, func(c health.Check) bool { return c.Name == "durability" })]
}

// checkVerdict checks that data safety is not healthy while the working nsqds lack messages. The ledger
// then trusts a healthy verdict, so that the next fault tests whether all messages had two copies.
func (w *world) checkVerdict() (err error) {
	start, quiet := time.Now(), w.watchFaults()
	for range 3 { // a count can miss the messages that are being read or moved
		w.mu.Lock()
		detected := start.Sub(w.dataLoss) > w.detectionTime()
		w.mu.Unlock()
		v := w.view()
		verdict := dataSafety(v)
		w.record("data safety is %s: %s", verdict.Answer, verdict.Evidence)
		if verdict.Answer != health.Healthy || !detected {
			return nil
		}
		queued, _ := w.queued(func(h *host) *process { return h.respondingIn(v) })
		err = nil
		for c, owed := range w.ledger.owed(start) {
			if len(owed) > queued[c] {
				err = fmt.Errorf("status: data safety is healthy, but the working nsqds have %d of the %d unfinished messages of %v, such as %s",
					queued[c], len(owed), c, w.ledger.describe(owed))
			}
		}
		if err == nil {
			if w.Replicated && quiet() {
				w.ledger.noteProtected(start)
			}
			return nil
		}
		ctxtime.Sleep(w.running, 2*time.Second)
	}
	return err
}

// queued returns the unfinished messages on the selected nsqds by channel, and where they are.
func (w *world) queued(selected func(*host) *process) (counts map[channel]int, places []string) {
	counts = make(map[channel]int)
	for _, h := range w.hosts {
		p := selected(h)
		if p == nil {
			continue
		}
		for _, t := range p.server.Stats(stats.Filter{}).Topics {
			if t.Depth > 0 {
				places = append(places, fmt.Sprintf("%d in %s on %v", t.Depth, t.Name, h))
			}
			if t.Retention != nil && t.Name == ordersB.topic && w.LateChannel > 0 { // its backfill may not have run
				counts[ordersB] += int(t.Retention.Messages)
			}
			before := counts[ordersA]
			for _, c := range w.channels() {
				if c.topic == t.Name {
					counts[c.account()] += int(t.Depth)
				}
			}
			for _, c := range t.Channels {
				n := int(c.Depth) + c.InFlightCount + c.DeferredCount
				if c.Policy != nil {
					n += int(c.Policy.Pending)
				}
				counts[channel{t.Name, c.Name}.account()] += n
				if n > 0 {
					places = append(places, fmt.Sprintf("%d in %s/%s on %v", n, t.Name, c.Name, h))
				}
			}
			for _, c := range w.channels() {
				if t.Name == w.deadLetters().topic && c != ordersA && w.hasDeadLetters(c) { // an upper bound for each source
					counts[c] += counts[ordersA] - before
				}
			}
		}
	}
	return counts, places
}

// checkDelivered checks that consumers have finished every message that they are owed.
func (w *world) checkDelivered() error {
	w.cleanUp()
	for c, owed := range w.ledger.owed(time.Now()) {
		_, places := w.queued((*host).serving)
		return fmt.Errorf("loss: %v never received %d messages, such as %s; still queued: %q; replication: %v",
			c, len(owed), w.ledger.describe(owed), places, w.unprotected())
	}
	return nil
}

// checkRecovered checks that the whole cluster is empty and in sync, and has freed its disks.
func (w *world) checkRecovered() error {
	w.cleanUp()
	for _, h := range w.hosts {
		if err := h.checkBadFiles(); err != nil {
			return err
		}
		p := h.serving()
		if p == nil {
			return fmt.Errorf("progress: %v is not running", h)
		} else if err := p.server.Health(); err != nil {
			return fmt.Errorf("progress: %v is unhealthy: %w", h, err)
		}
		for _, t := range p.server.Stats(stats.Filter{Topic: ordersOld.topic}).Topics {
			if w.oldState.Load() == oldDeleted && slices.ContainsFunc(t.Channels, func(c stats.Channel) bool { return c.Name == ordersOld.name }) {
				return fmt.Errorf("deletion: %v has returned on %v", ordersOld, h)
			}
		}
	}
	if _, places := w.queued((*host).serving); places != nil {
		return fmt.Errorf("progress: messages remain: %q", places)
	}
	if w.retains() {
		return errors.New("progress: a topic still retains its first messages")
	}
	if err := w.unprotected(); err != nil && w.Replicated {
		return fmt.Errorf("progress: %w", err)
	}
	for _, h := range w.hosts {
		if err := w.checkFreed(h); err != nil {
			return err
		}
	}
	return nil
}

// checkBadFiles checks that nsqd reports no damage, unless a fault may have caused some. The operator then
// removes the .bad files, because they can fill a small disk. See badFile.
func (h *host) checkBadFiles() error {
	d := h.currentDisk()
	if h.is(&h.corrupted) || h.is(&h.failedReads) || (h.w.SyncEvery > 1 && h.is(&h.failedDisk)) {
		d.RemoveFiles(preservesDamage)
		return nil
	}

	for path := range d.Files() {
		if preservesDamage(path) {
			return fmt.Errorf("damage: %v keeps %s, although no fault has damaged that file", h, path)
		}
	}
	if p := h.serving(); p != nil {
		if n := p.server.Stats(stats.Filter{}).Damage.Messages; n > 0 {
			return fmt.Errorf("damage: %v reports %d damaged messages, although no fault has damaged any", h, n)
		}
	}
	return nil
}

// checkFreed checks the disk of an empty nsqd. Space is freed in whole files, so each queue may keep its
// last one, and each copy two.
func (w *world) checkFreed(h *host) error {
	d := h.currentDisk()
	segments := make(map[string]int)
	for path, size := range d.Files() {
		// A deletion on a failing disk reports an error, and leaves the files.
		if size == 0 || (w.oldState.Load() == oldMayReturn && strings.HasPrefix(path, "orders:old.")) {
			continue
		}
		if queue, rest, _ := strings.Cut(path, ".diskqueue."); len(rest) == len("000000.dat") && strings.HasSuffix(rest, ".dat") {
			segments[queue]++
		} else if strings.HasSuffix(path, ".log") {
			segments[path[:strings.LastIndex(path, "/")]]++
		}
	}
	for name, n := range segments {
		allowed := 1
		switch {
		case strings.HasPrefix(name, "replicas/"):
			allowed = 2
		case h.is(&h.failedDisk) && !strings.Contains(name, ":"): // a topic keeps the messages that a channel has failed to sync
			continue
		case h.is(&h.failedDisk) && strings.HasSuffix(name, replication.RetainedChannel): // see unremoved
			continue
		}
		if n > allowed {
			return fmt.Errorf("space: %v keeps %d files of the empty %s", h, n, name)
		}
	}
	return nil
}

// checkPublishes checks that each nsqd accepts a message.
func (w *world) checkPublishes() error {
	ctxtime.Sleep(w.running, 2*syncTimeout) // a queue frees its space when it saves its positions
	for _, h := range w.hosts {
		m := w.ledger.publish(h, w.eventChannels(), 10, 0)
		if err := w.admin.Publish(w.running, h.httpAddress(), eventsA.topic, m.body(), 0); err != nil {
			return fmt.Errorf("progress: %w", err)
		}
		w.ledger.acknowledge(m, false, false)
	}
	time.Sleep(time.Millisecond) // a message is owed only after its acknowledgement
	return nil
}

// checkNoAlarm checks that status reports no unreachable messages if no data was destroyed.
func (w *world) checkNoAlarm() error {
	w.mu.Lock()
	intact := w.dataLoss.IsZero()
	w.mu.Unlock()
	if verdict := dataSafety(w.view()); intact && verdict.Answer == health.Failing {
		return fmt.Errorf("status: data safety is down after the recovery: %s", verdict.Evidence)
	}
	return nil
}
