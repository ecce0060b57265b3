//go:build invariants

package simulation

import (
	"math/rand/v2"
	"sync"
	"time"
)

// tearPublishes loses random blocks of the commits or spills of several large publishes. A single message follows each of them.
func (w *world) tearPublishes(h *host, rng *rand.Rand) {
	const batch = 20
	defer w.begin(h.damage(), "writebacks fail partly on %v", h)()
	w.disturb()
	h.set(&h.failedDisk, true)
	for range 3 {
		target := pick(rng, isSegment, isMessageLog)
		var publisher sync.WaitGroup
		publisher.Go(func() { w.publishOrders(h, batch, hugeBody/batch) })
		if w.awaitSyncs(h, 1, func(s syncCall) bool { return target(s.path) }) {
			h.currentDisk().FailWritebackPartly()
			h.currentDisk().Evict()
		}
		if rng.IntN(6) == 0 { // before, during or after the repair
			time.Sleep(between(rng, time.Millisecond, 200*time.Millisecond))
			w.do(pick(rng, "restart", "kill", "power failure"), h, rng)
		}
		publisher.Wait()

		for range 4 { // each file can report its failure to another commit
			if w.publishOrders(h, 1, w.LargestBody) {
				break
			}
		}
	}
	w.last(rng)
}

// publishOrders sends one publish on a new connection, and reports whether it was acknowledged.
func (w *world) publishOrders(h *host, count, size int) bool {
	p := h.serving()
	if p == nil || !p.prepared.Load() {
		return false
	}
	conn, err := w.connect(p)
	if err != nil {
		return false
	}
	defer conn.Close()
	_, err = w.publishTo(conn, ordersA.topic, count, 0, func() int { return size })
	return err == nil
}
