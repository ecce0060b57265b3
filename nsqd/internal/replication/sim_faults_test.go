package replication

import (
	"fmt"
	"slices"
	"time"

	"nsqraft/fsm"
)

// later ends a fault after up to d.
func (s *simulation) later(d time.Duration, end func()) {
	s.pending++
	s.after(s.upTo(d), func() {
		s.pending--
		end()
	})
}

func (s *simulation) bootLater(h *host, d time.Duration) {
	s.later(d, func() {
		if !h.gone && h.process == nil {
			s.boot(h)
		}
	})
}

func (s *simulation) restart() {
	if p := s.pick(); p != nil {
		s.stop(p, func() { s.bootLater(p.host, 5*time.Second) })
	}
}

// swapAddresses restarts all nsqds, each at any of their addresses or at a new one.
func (s *simulation) swapAddresses() {
	all := s.running()
	addresses := []string{fmt.Sprint("a", s.rng.Uint32())}
	for _, p := range all {
		addresses = append(addresses, p.host.address)
	}
	s.rng.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	left := len(all)
	for _, p := range all {
		s.stop(p, func() {
			left--
			if left == 0 {
				for i, p := range all {
					p.host.address = addresses[i]
					s.bootLater(p.host, 2*time.Second)
				}
			}
		})
	}
}

func (s *simulation) loseQuorum() {
	s.logf("the registry loses its quorum")
	s.noQuorum = true
	s.later(15*time.Second, func() { s.noQuorum = false })
}

// restoreRegistry replaces the records with those of its previous call, or with none.
func (s *simulation) restoreRegistry() {
	s.logf("the registry is restored with %d records", len(s.records))
	backup := s.records
	s.records = nil
	for _, h := range s.hosts {
		if c := s.record(h.id); c.Epoch > 0 {
			s.records = append(s.records, c)
		}
	}
	s.registry, s.index = fsm.New(), 0
	for _, c := range backup {
		s.commit(c.Primary.ID, 0, c)
	}
	s.later(time.Second, func() {})
}

func (s *simulation) resetConnection() {
	if len(s.connections) > 0 {
		c := s.connections[s.rng.IntN(len(s.connections))]
		s.logf("the connection from %s to %s is reset", c.from.host.id, c.to.host.id)
		c.reset()
	}
}

func (s *simulation) partition() {
	if p := s.pick(); p != nil {
		h, kind := p.host, s.rng.IntN(3)
		h.isolated, h.offline = kind != 0, kind != 1
		s.logf("%s is partitioned from nsqds: %v, from the registry: %v", h.id, h.isolated, h.offline)
		s.later(20*time.Second, func() { h.isolated, h.offline = false, false })
	}
}

// unplug disconnects a host from the nsqds, the registry and its clients for d.
func (s *simulation) unplug(h *host, d time.Duration) {
	s.logf("%s is unplugged for %v", h.id, d)
	h.isolated, h.offline, h.deserted = true, true, true
	s.pending++
	s.after(d, func() { h.isolated, h.offline, h.deserted = false, false, false })
	s.after(d+responseTimeout+2*heartbeatInterval, func() { s.pending-- }) // its broken links have ended
}

// suspend is unplug, and also stops the host's process.
func (s *simulation) suspend(h *host, d time.Duration) {
	s.logf("%s freezes", h.id)
	h.process.thaw = s.now.Add(d)
	s.unplug(h, d)
}

func (s *simulation) unplugHost() {
	if p := s.pick(); p != nil {
		s.unplug(p.host, s.upTo(30*time.Second))
	}
}

func (s *simulation) freezeHost() {
	if p := s.pick(); p != nil {
		s.suspend(p.host, s.upTo(30*time.Second))
	}
}

// crash kills a process in the middle of one of its next steps.
func (s *simulation) crash() {
	if p := s.pick(); p != nil {
		p.stopping = true
		p.fuse, p.blow = 1+s.rng.IntN(20), func() {
			s.faultTimes = append(s.faultTimes, s.now)
			s.kill(p, false)
			s.bootLater(p.host, 4*time.Second)
		}
		s.after(2*time.Second, func() { p.fuse = min(p.fuse, 1); p.alive() })
	}
}

func (s *simulation) crashForLong() {
	if p := s.pick(); p != nil {
		s.kill(p, false)
		s.later(time.Second, func() { s.after(3*time.Second, func() { s.bootLater(p.host, 5*time.Second) }) })
	}
}

// destroy reports whether a fault may destroy data now. If so, it excuses the messages that have not
// been replicated. noticed is the time within which the nsqds can detect the fault.
func (s *simulation) destroy(noticed time.Duration) bool {
	if !s.wounded.IsZero() && !s.settled() {
		return false
	}
	settled := s.settled()
	for _, m := range s.messages {
		acknowledged := answered(m.receipt) && m.receipt.Wait()
		m.protected = m.protected || acknowledged || (settled && answered(m.receipt) && s.now.Sub(m.published) > time.Second)
		m.excused = m.excused || !m.protected
	}
	s.wounded = s.now.Add(noticed)
	s.tally.destructive++
	return true
}

func (s *simulation) cutPower() {
	if p := s.pick(); p != nil && s.destroy(0) {
		s.kill(p, true)
		s.bootLater(p.host, 5*time.Second)
	}
}

func (s *simulation) cutAllPower() {
	if !s.settled() || !s.destroy(0) {
		return
	}
	for _, m := range s.messages {
		m.excused = m.excused || s.now.Sub(m.published) < 3*time.Second // no disk may have synced it
	}
	for _, p := range s.running() {
		s.kill(p, true)
		s.bootLater(p.host, 2*time.Second)
	}
}

// replace starts an nsqd with an empty disk, at the same address or a new one.
func (s *simulation) replace(h *host) {
	h.gone = true
	address := h.address
	if s.rng.IntN(2) == 0 {
		address = fmt.Sprint("a", s.rng.Uint32())
	}
	s.bootLater(s.addHost(address), 6*time.Second)
}

func (s *simulation) loseHost() {
	if p := s.pick(); p != nil && s.destroy(0) {
		s.logf("%s is lost", p.host.id)
		s.kill(p, s.rng.IntN(2) == 0)
		s.replace(p.host)
	}
}

// damage destroys parts of the queues and of the other files, of a running or a stopped nsqd.
func (s *simulation) damage() {
	p := s.pick()
	if p == nil || !s.destroy(3*time.Second) {
		return
	}
	h := p.host
	harm := func(stopped bool) {
		s.logf("the disk of %s is damaged", h.id)
		for _, name := range h.storage.names() {
			switch q := h.storage[name]; s.rng.IntN(4) {
			case 0:
				q.current = q.current[:s.rng.IntN(len(q.current)+1)]
			case 1:
				q.current = nil
				if stopped {
					delete(h.storage, name)
				}
			}
		}
		h.storage.sync()
		for range s.rng.IntN(3) {
			damageFile(h.disk, s.rng, stopped && s.window < 0)
		}
	}
	if s.rng.IntN(2) == 0 {
		harm(false)
		s.later(time.Second, func() {
			if !p.dead {
				p.primary.Damaged()
			}
		})
		return
	}
	s.kill(p, false)
	harm(true)
	s.bootLater(h, time.Second)
}

// restoreDisk replaces a data directory with the backup of this function's previous call for it.
func (s *simulation) restoreDisk() {
	for _, p := range s.running() {
		h, backup := p.host, s.backups[p.host]
		s.backups[h] = &host{disk: cloneDisk(h.disk, s.rng), storage: h.storage.clone()}
		undoes := s.undone[h]
		s.undone[h] = backup != nil && s.rng.IntN(2) == 0 && s.destroy(0)
		if s.undone[h] {
			s.forked = s.forked || undoes
			s.kill(p, false)
			s.logf("%s is restored from a backup", h.id)
			h.disk, h.storage = backup.disk, backup.storage
			s.bootLater(h, 5*time.Second)
		}
	}
}

// handOver decommissions up to all but one of the nsqds at once, as replicator.placed does. The
// disk of an nsqd that reports success is never seen again.
func (s *simulation) handOver() {
	all := s.running()
	if len(all) < 2 || !s.destroy(0) {
		return
	}
	s.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	for _, p := range slices.Clone(all[:1+s.rng.IntN(len(all)-1)]) {
		s.logf("%s hands over", p.host.id)
		p.leaving = true
		p.replica.Drain(true)
		placed := func() bool { return p.replica.Settled() && p.primary.HandOver() }
		p.until(time.Minute, placed, func(ok bool) {
			s.logf("%s has handed over: %v", p.host.id, ok)
			if !ok && s.single {
				s.fail("the hand-over of %s did not end", p.host.id)
			}
			s.close(p, func() {
				if ok {
					s.replace(p.host)
				} else {
					s.bootLater(p.host, time.Second)
				}
			})
		})
	}
}
