//go:build invariants

package simulation

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/ctxtime"
)

// This file has the faults that aim at the state files of channels.

// storeTime bounds the time from a FIN, REQ or deletion until a working disk has it: --sync-timeout, the tenth of
// it that a brief gap may last, and the writes of two syncs.
const storeTime = syncTimeout + syncTimeout/10 + 800*time.Millisecond

func holdsState(path string) bool { return strings.HasSuffix(path, ".state.dat") }

// beginCrash is begin for a kill of the host's nsqd, which undoes only recent changes. See recentChange.
func (w *world) beginCrash(h *host) (end func()) {
	return w.beginFault(&fault{scope: h.mayHave, crashed: time.Now()}, "%v is killed", h)
}

// killAfterDeletions deletes single messages of orders/b, and kills nsqd when it must have stored that.
func (w *world) killAfterDeletions(h *host, rng *rand.Rand) bool {
	p := h.serving()
	messages, err := w.admin.Messages(w.running, h.httpAddress(), ordersB.topic, ordersB.name, 50)
	if p == nil || err != nil {
		return false
	}
	for range min(len(messages), 5) {
		m := pick(rng, messages...)
		w.ledger.excuseBody(removed, ordersB, m.Body)
		n, err := w.admin.ChangeMessages(w.running, h.httpAddress(), ordersB.topic, ordersB.name, "delete", []string{m.ID}, "")
		if err == nil && n == 1 {
			w.ledger.noteDeleted(p, ordersB, m.Body)
		}
	}
	return ctxtime.Sleep(w.faulty, storeTime+upTo(rng, time.Second)) && w.kill(h, rng)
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
	defer w.begin(h.mayHave, "%v is killed, and its state files are damaged", h)()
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
