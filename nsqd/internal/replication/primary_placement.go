package replication

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/wire"
)

const (
	// maxExplained bounds the number of failed candidates in the status.
	maxExplained = 3

	// fullRetry is the delay before a holder without disk space is asked again. trimInterval is the
	// interval between the visits that trim copies.
	fullRetry    = time.Second
	trimInterval = time.Second
	// outgrownRetry is the delay before a catch-up that ran out of space is repeated with the same
	// estimate. It doubles with each attempt.
	outgrownRetry = 15 * time.Second
)

// placement is a Primary's state for choosing the nsqds to link to.
type placement struct {
	lastReplica replicaset.Node    // where the replica was last in sync; saved with the ledger
	lostAt      time.Time          // when the replica last responded; zero if it is not awaited
	failures    map[string]failure // of links since the last sync, by TCP address
	sideAfter   time.Time          // earliest time of the next search for a former replica
	warnedNear  bool               // the last link was to an nsqd in the same failure domain
	timedOut    *Link              // see takeSpare
	linkProblem string

	alone         bool      // there is no candidate, or each has refused
	outgrown      int       // catch-ups since the last sync that ran out of space
	separateUntil time.Time // until when the size of a copy is estimated without shared bodies
	listedAfter   time.Time // earliest time of the next checkListed
	returnAfter   time.Time // earliest time of the next returnToRecorded
}

type failure struct {
	at      time.Time
	err     error
	relayed bool
	refused bool // another attempt would probably fail too
	loading bool // the holder was not ready for the greeting, which can take as long as reading its copy
}

// StepLinks connects to a replica if there is none or a better placed one is available, and to
// a holder whose copy must be merged or trimmed.
func (p *Primary) StepLinks(ctx context.Context) time.Duration {
	now, self := p.o.Now(), p.o.Self()
	p.mu.Lock()
	idle := p.left || p.registry.cloned || p.disk.failure != nil
	early := !p.registry.asked && now.Sub(p.opened) < greetingWait // the registry may yet report a clone
	early = early || !p.recalled()
	needsMain := p.main == nil && p.o.Copies > 1
	relaying := p.main != nil && p.main.relayed
	needsSide := p.side == nil && !now.Before(p.placement.sideAfter) && len(p.toVisit()) > 0
	mayMove := p.searchDue(self)
	overdue := p.overdue()
	successor, hasSpare := p.takeSpare()
	unrecordable := p.unrecordable()
	mayReturn := unrecordable != nil && !now.Before(p.placement.returnAfter)
	var replica *Link
	if overdue == nil && unrecordable == nil && !relaying && !p.handingOver() && !now.Before(p.placement.listedAfter) {
		replica = p.streaming()
	}
	p.mu.Unlock()

	if early {
		return retryInterval
	}
	if hasSpare {
		p.connect(self, successor, p.copySize())
		return time.Second
	}
	if mayReturn && p.returnToRecorded(ctx, self, unrecordable) {
		return time.Second
	}
	if replica != nil && !idle {
		p.checkListed(ctx, replica)
	}
	if idle || (!needsMain && !needsSide && !mayMove && !relaying && overdue == nil) {
		return time.Second
	}

	nodes, err := p.o.Registry.Nodes(ctx)
	next := time.Second
	switch {
	case relaying:
		p.leaveRelay(self, nodes)
	case overdue != nil:
		p.selectSpare(ctx, self, overdue, nodes)
	case mayMove:
		p.beginMove(ctx, self, nodes, now)
	}
	if needsMain {
		next = p.linkReplica(ctx, self, nodes, err)
	}
	if needsSide {
		p.linkFormer(self, nodes)
	}
	return next
}

var errUnlisted = errors.New("the registry no longer lists that nsqd, so it could not fail over")

// checkListed ends the link if a registry with a quorum has twice not listed its holder.
func (p *Primary) checkListed(ctx context.Context, l *Link) {
	id := l.holder.ID // no longer changes
	status, err := p.o.Registry.Get(ctx, id)
	unlisted := err == nil && !status.Running
	if unlisted {
		nodes, err := p.o.Registry.Nodes(ctx)
		unlisted = err == nil && !slices.ContainsFunc(nodes, func(n replicaset.Node) bool { return n.ID == id })
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.placement.listedAfter = p.o.Now().Add(refreshInterval)
	if unlisted {
		p.placement.listedAfter = p.o.Now().Add(refreshInterval / 2)
	}
	if unlisted && l.unlisted && l.phase != ended {
		l.end(errUnlisted)
		p.placement.lostAt, p.placement.lastReplica, p.dirty = time.Time{}, replicaset.Node{}, true
	}
	l.unlisted = unlisted
}

// copySize returns the bytes that a holder needs for this nsqd's messages. mu is not held.
func (p *Primary) copySize() int64 {
	shared, separate := p.o.Queues.Size()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.o.Now().Before(p.placement.separateUntil) {
		return separate
	}
	return shared
}

// linkReplica starts a link to the best candidate among nodes, which is empty after an error of
// the registry. It returns the time until the next attempt.
func (p *Primary) linkReplica(ctx context.Context, self replicaset.Node, nodes []replicaset.Node, err error) time.Duration {
	p.mu.Lock()
	best, awaited := p.candidates(self, nodes, err != nil)
	if len(best) == 0 && !awaited && (err == nil || p.o.Now().Sub(p.opened) > startupTime) {
		p.explain("cannot find a replica: " + cmp.Or(err, errors.New("no other nsqd is eligible")).Error())
	}
	p.placement.alone = !awaited && (len(best) == 0 || p.placement.failures[best[0].TCP].refused) // the oldest failure comes first
	if s := p.switchover; s != nil && p.placement.alone && err == nil && (len(best) == 0 || p.placement.failures[best[0].TCP].at.After(s.began)) {
		if s.began.Sub(p.disk.holderHung) > sharedStallGrace { // a hung replica may recover while the publishes wait
			p.endSwitchover()
		}
	}
	urgent := p.switchover != nil
	probesReplica := awaited && len(best) > 1
	recent := len(best) > 0 && !probesReplica && p.failedRecently(best[0].Node)
	p.mu.Unlock()
	if len(best) == 0 && !awaited {
		return time.Second / 2
	} else if len(best) == 0 || recent {
		return retryInterval / 4
	}

	node, bytes := best[0].Node, p.copySize()
	if len(best) > 1 {
		node, _ = p.probe(ctx, best, bytes, urgent) // if none is suitable, the link finds the reason
	}

	p.mu.Lock()
	premature := probesReplica && node != best[0].Node && !p.lossRecorded()
	p.mu.Unlock()
	if premature {
		return retryInterval / 4
	}
	p.connect(self, node, bytes)
	return time.Second
}

// connect starts the main link for a copy of that many bytes, unless this nsqd no longer needs one.
func (p *Primary) connect(self, node replicaset.Node, bytes int64) {
	p.mu.Lock()
	if p.left || p.registry.cloned || p.disk.failure != nil {
		p.mu.Unlock()
		return
	}
	p.endVisit(node)

	l := p.newLink(node, self, false, bytes)
	if l.sameDomain && !p.placement.warnedNear {
		p.o.Log.Warn("all candidate replicas are on this host or in its failure domain, so replicated messages will not survive its loss")
	}
	p.main, p.placement.warnedNear = l, l.sameDomain
	p.mu.Unlock()
	p.o.Network.Connect(l)
}

// failedRecently reports whether it is too early for another link to n. A holder without disk space
// is not disturbed while its copy is trimmed. mu is held.
func (p *Primary) failedRecently(n replicaset.Node) bool {
	f := p.placement.failures[n.TCP]
	age := p.o.Now().Sub(f.at)
	return age < retryInterval || (isFull(f.err) && (age < fullRetry || (p.side != nil && p.side.node.TCP == n.TCP)))
}

// endVisit ends a read-only link to n, because a copy has one session at a time. mu is held.
func (p *Primary) endVisit(n replicaset.Node) {
	if p.side != nil && p.side.node.TCP == n.TCP {
		p.side.end(errMergeLater)
	}
}

// unmerged returns the holders other than the linked replica whose copies this nsqd does not know
// completely. mu is held.
func (p *Primary) unmerged() []replicaset.Member {
	return slices.DeleteFunc(p.registry.config.Holders(), func(m replicaset.Member) bool {
		_, merged := p.merged[m.ID]
		return merged || (p.main != nil && p.main.holder.ID == m.ID)
	})
}

// toVisit returns the holders that need a read-only link. Without a replica, these are all of them,
// because any may lack disk space. mu is held.
func (p *Primary) toVisit() []replicaset.Member {
	if !p.placement.alone {
		return p.unmerged()
	}
	return slices.DeleteFunc(p.registry.config.Holders(), func(m replicaset.Member) bool { return p.main != nil && p.main.holder.ID == m.ID })
}

// linkFormer starts a read-only link to a holder among nodes.
func (p *Primary) linkFormer(self replicaset.Node, nodes []replicaset.Node) {
	bytes := p.copySize()
	p.mu.Lock()
	holders := p.toVisit()
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n replicaset.Node) bool {
		moving := p.move.next != nil && p.move.next.holder.ID == n.ID
		return moving || !slices.ContainsFunc(holders, func(m replicaset.Member) bool { return m.ID == n.ID })
	})
	switch now := p.o.Now(); {
	case len(nodes) > 0, p.holding:
		p.placement.sideAfter = now.Add(trimInterval)
	case p.main == nil || p.streaming() != nil: // otherwise the only holder may be about to refuse that link
		p.placement.sideAfter = now.Add(refreshInterval)
	}
	if len(nodes) == 0 || p.left || p.registry.cloned || p.disk.failure != nil || (!p.verified && p.streaming() != nil) {
		p.mu.Unlock()
		return
	}
	l := p.newLink(nodes[p.o.Random()%uint64(len(nodes))], self, true, bytes) // random, so that a failing one blocks no other
	p.side = l
	p.mu.Unlock()
	p.o.Network.Connect(l)
}

// linkSynced is called when a replica has confirmed the ledger. mu is held.
func (p *Primary) linkSynced(l *Link) {
	if l.relayed {
		return
	}
	l.syncedAt = cmp.Or(l.syncedAt, p.o.Now())
	clear(p.placement.failures)
	p.placement.linkProblem, p.dirty, p.placement.outgrown, p.placement.separateUntil = "", true, 0, time.Time{}
	p.rememberReplica()
	signal(p.wakeConfig)
}

// rememberReplica updates lastReplica. The address of a recorded holder stays until its successor is recorded,
// because it may be needed without the registry. mu is held.
func (p *Primary) rememberReplica() {
	if l := p.inSync(); l != nil && !l.relayed && (l.recorded() || !p.records(p.placement.lastReplica.ID)) {
		p.placement.lastReplica = l.node
		p.placement.lastReplica.ID, p.placement.lastReplica.Region = l.holder.ID, "" // the format of the ledger has no region
	}
}

// linkEnded is called when a link has ended in the given phase. mu is held.
func (p *Primary) linkEnded(l *Link, was phase, err error) {
	signal(p.wakeLinks)
	signal(p.wakeConfig)
	if l.readOnly {
		p.side = nil
		if !errors.Is(err, errMerged) {
			p.o.Log.Debug("failed to merge the copy of a former replica", "replica", l.node.HTTP, "err", err)
		}
		return
	}

	if l.moved {
		p.delayMove(l, err)
	}
	if l == p.move.next {
		p.move.next = nil
		if !p.left && !errors.Is(err, errMoveAbandoned) {
			p.o.Log.Warn("failed to move the replica to a better placed nsqd", "to", l.holder.Address, "err", err)
		}
		return
	}

	p.main = nil
	p.abandonMove()
	// These reasons are no failure of the holder.
	if p.left || errors.Is(err, errMoved) || errors.Is(err, errReturned) || errors.Is(err, replicaset.ErrCloned) {
		return
	}
	if errors.Is(err, errNoResponse) {
		p.placement.timedOut = l
	}
	if was == synced {
		p.placement.lostAt = l.heard
	}
	if errors.As(err, new(*wire.Error)) && l.holder.ID == p.registry.config.Replica.ID {
		p.placement.lostAt = (time.Time{})
		if isBusy(err) {
			p.placement.lostAt = p.o.Now()
		}
	}
	if errors.Is(err, errRescan) || errors.Is(err, errUpgraded) {
		return
	}

	full, busy := isFull(err), isBusy(err)
	if full && was != greeting && was != synced { // the estimate may be too low, or the disk has filled meanwhile
		p.placement.separateUntil, p.placement.outgrown = p.o.Now().Add(outgrownRetry<<p.placement.outgrown), min(p.placement.outgrown+1, 8)
	}
	p.placement.failures[l.node.TCP] = failure{
		at: p.o.Now(), err: err, relayed: l.relayed,
		refused: full || (was == greeting && !busy), loading: was == greeting && busy,
	}
	maps.DeleteFunc(p.placement.failures, func(_ string, f failure) bool { return p.o.Now().Sub(f.at) > time.Minute })

	if was == synced {
		p.explain("replication to " + l.node.TCP + " was interrupted: " + err.Error())
		return
	}
	var reasons []string
	for _, address := range slices.Sorted(maps.Keys(p.placement.failures)) {
		reasons = append(reasons, address+": "+p.placement.failures[address].err.Error())
	}
	p.explain("cannot replicate to any nsqd: " + strings.Join(reasons[:min(len(reasons), maxExplained)], "; "))
}

// explain records why there is no replica, and logs the reason if it has changed. mu is held.
func (p *Primary) explain(problem string) {
	if problem != p.placement.linkProblem {
		p.placement.linkProblem = problem
		p.o.Log.Warn(problem)
	}
}
