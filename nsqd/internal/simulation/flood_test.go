//go:build invariants

package simulation

import (
	"math/rand/v2"
	"time"

	"nsqraft/internal/ctxtime"
)

// With config.Flood, one host receives more deferred messages than a channel reads at a time, and restarts
// several times. The consumers of orders connect late, so ready messages queue behind the deferred ones.

const (
	floodMessages = 800
	lateConsumers = 4 * time.Second // the longest delay of a consumer after a start
)

// flood publishes the deferred messages, and starts the restarts, which overlap with the other actions.
func (w *world) flood(rng *rand.Rand) {
	ctxtime.Sleep(w.running, 2*time.Second)
	h := pick(rng, w.hosts...)
	p := h.serving()
	if p == nil {
		return
	}
	conn, err := w.connect(p)
	if err != nil {
		return
	}
	defer conn.Close()
	published := 0
	for ; published < floodMessages && err == nil; published++ { // a size limit may refuse them
		_, err = w.publishTo(conn, ordersA.topic, 1, time.Minute, func() int { return rng.IntN(20) })
	}
	w.record("%v was sent %d deferred messages: %v", h, published, err)
	w.tasks.Go(func() {
		for n := 0; n < 4 && w.faulty.Err() == nil; n++ {
			w.interrupt(h, rng.IntN(4) == 0)
			ctxtime.Sleep(w.faulty, upTo(rng, 2*lateConsumers))
		}
	})
}

// interrupt stops or kills the host's nsqd, which starts again at once.
func (w *world) interrupt(h *host, kill bool) {
	if kill {
		defer w.beginCrash(h)()
	} else {
		defer w.begin(harmless(), "%v is interrupted", h)()
	}
	p, release := h.hold()
	defer release()
	if kill {
		p.kill(false)
	} else {
		p.stop()
	}
}
