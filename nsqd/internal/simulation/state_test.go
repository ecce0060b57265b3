//go:build invariants

package simulation

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/ctxtime"
)

// This file has the faults that aim at the state files of channels.

func holdsState(path string) bool { return strings.HasSuffix(path, ".state.dat") }

// beginCrash is begin for a kill of the host's nsqd, which undoes only recent changes. See recentChange.
func (w *world) beginCrash(h *host) (end func()) {
	return w.begin(h.crash(), "%v is killed", h)
}

// killAfterDeletions deletes single messages of orders/b, and kills nsqd when it must have stored that.
func (w *world) killAfterDeletions(h *host, rng *rand.Rand) bool {
	p := h.serving()
	query := clusterinfo.MessageQuery{Topic: ordersB.topic, Channel: ordersB.name, Limit: 50} // a page leaves the records unread
	page, err := w.admin.MessagePage(w.running, h.httpAddress(), query)
	if p == nil || err != nil {
		return false
	}
	w.ledger.noteChanged(h, ordersB)
	deleted := make(map[string]bool)
	for range min(len(page.Messages), 5) {
		m := pick(rng, page.Messages...)
		w.ledger.excuseBody(removed, ordersB, m.Body)
		n, err := w.admin.ChangeMessages(w.running, h.httpAddress(), ordersB.topic, ordersB.name, "delete", []string{m.ID}, "")
		if err == nil && n == 1 {
			w.ledger.noteDeleted(p, ordersB, m.Body)
			deleted[m.ID] = true
		}
	}
	last := response{p, time.Now()}
	if !ctxtime.Sleep(w.faulty, storeTime+observeInterval+upTo(rng, time.Second)) {
		return false
	}
	w.kill(h, rng)
	// A backlog is consumed only at the end, when later faults would excuse the duplicates.
	ctxtime.Sleep(w.running, 2*time.Second)
	page, _ = w.admin.MessagePage(w.running, h.httpAddress(), query) // another fault may keep nsqd down
	for _, m := range page.Messages {
		if deleted[m.ID] && !w.ledger.mayBeUndone(m.Body, last) {
			w.fail(fmt.Errorf("duplicates: %v on %v has the message %s again, which was deleted at %s", ordersB, h, m.ID, clock(last.at)))
		}
	}
	return true
}

// mayBeUndone reports whether a fault may have undone a change of the message with the body.
func (l *ledger) mayBeUndone(body []byte, change response) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.findLocked(body)
	return m == nil || l.faultsOfLocked(m, change) > 0
}

// noteDeleted records a deletion by ID, after which a delivery is a duplicate.
func (l *ledger) noteDeleted(p *process, c channel, body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.findLocked(body); m != nil && m.fates[c] != nil {
		m.fates[c].finishes = append(m.fates[c].finishes, response{p, time.Now()})
	}
}

// damageState kills nsqd, and corrupts a state file or puts back outdated ones. That excuses no loss.
func (w *world) damageState(h *host, rng *rand.Rand) bool {
	outdated := h.currentDisk().Contents()
	maps.DeleteFunc(outdated, func(path string, _ []byte) bool { return !holdsState(path) })
	if len(outdated) == 0 || !ctxtime.Sleep(w.faulty, upTo(rng, 3*syncTimeout)) {
		return false
	}
	defer w.begin(h.damage(), "%v is killed, and its state files are damaged", h)()
	p, release := h.hold()
	defer release()
	p.kill(false)
	d := h.currentDisk()
	if rng.IntN(2) == 0 {
		d.Corrupt(holdsState)
		return true
	}
	for _, path := range slices.Sorted(maps.Keys(d.Files())) {
		if content, ok := outdated[path]; ok {
			d.Overwrite(path, content)
		}
	}
	return true
}

func configureCrashes(c *config) {
	c.disableReplication()
	c.Deferrals, c.Requeues, c.MemQueueSize = true, true, 0
}

// openWithCrashes kills nsqd while no other fault permits a duplicate.
func (w *world) openWithCrashes(h *host, rng *rand.Rand) {
	ctxtime.Sleep(w.running, upTo(rng, 8*time.Second))
	w.do("kill after deletions", h, rng)
	ctxtime.Sleep(w.running, 5*time.Second)
	w.do("damaged state", h, rng)
}
