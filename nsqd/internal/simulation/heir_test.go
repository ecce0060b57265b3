//go:build invariants

package simulation

import (
	"math/rand/v2"
	"slices"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/parts"
)

func configureLostHeir(c *config) {
	c.Replicated, c.Mixed, c.Hosts, c.SmallDisks = true, false, 3, false
	c.Backlog, c.AfterStop = true, shortStopDelay
}

// openWithLostHeir lets a replica take over while it cannot replicate, and loses it just after its primary has
// returned. The primary then has the only copy of the imported messages.
func (w *world) openWithLostHeir(rng *rand.Rand) {
	ctxtime.Sleep(w.running, upTo(rng, 5*time.Second))
	if !w.awaitSync() {
		return
	}
	primary := pick(rng, w.hosts...)
	p := primary.serving()
	if p == nil {
		return
	}
	own := p.server.Replication.Status()
	at := slices.IndexFunc(w.hosts, func(h *host) bool { return h.httpAddress() == own.Keeper })
	if at < 0 {
		return
	}
	heir := w.hosts[at]
	third := w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h != primary && h != heir })]
	awaitCopy := func(selected func(cluster.Kept) bool) bool {
		return w.awaitHost([]*host{heir}, func(r parts.Replication) bool {
			return slices.ContainsFunc(r.Stored(), func(k cluster.Kept) bool { return k.ID == own.ID && selected(k) })
		}) != nil
	}

	defer w.beginCut(w.separation(), "%v cannot reach %v", heir, third)()
	defer w.network.CutRoutes(route(heir.ip, third.ip), route(third.ip, heir.ip))()
	end := w.begin(harmless(), "%v stops", primary)
	_, release := primary.hold()
	p.stop()
	ctxtime.Sleep(w.running, 2*shortStopDelay+upTo(rng, 5*time.Second))
	release()
	end()

	if awaitCopy(func(k cluster.Kept) bool { return k.Connected }) {
		ctxtime.Sleep(w.running, between(rng, 10*time.Millisecond, time.Second))
		own := fork(rng)
		w.tasks.Go(func() { w.do("lost host", heir, own) })
		time.Sleep(time.Millisecond) // the partition lasts until the host is lost
	}
}
