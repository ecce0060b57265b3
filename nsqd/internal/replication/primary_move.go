package replication

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/wire"
)

// A primary that is in sync moves its replica when a better placed nsqd is available. The old link carries the
// publishes until that nsqd has accepted the greeting and the registry has recorded it, so a move that fails
// before then disturbs no publisher. The old replica keeps its copy until its successor is in sync.

const (
	// searchInterval is the least interval between two searches for a better placed nsqd. It grows by
	// searchIntervalPerNode for each registered nsqd, which bounds the requests to the registry.
	searchInterval        = 3 * time.Second
	searchIntervalPerNode = 50 * time.Millisecond

	// moveRetry is the delay before a move to the same nsqd is repeated. It doubles with each failure, up to
	// maxMoveRetry. A move has also failed if its link times out or is refused within maxMoveRetry of its sync.
	moveRetry    = 5 * time.Second
	maxMoveRetry = 5 * time.Minute

	// A target may close toleratedRestarts links in a row within maxMoveRetry of their sync. Each further one
	// delays the next move by at least crashLoopRetry, unless the registry has recorded a graceful stop.
	toleratedRestarts = 2
	crashLoopRetry    = 40 * time.Second
	// verifyTimeout bounds verifyCrash, which delays the record of the next replica. The member that it asks
	// may have failed together with the target.
	verifyTimeout = 250 * time.Millisecond
)

var (
	errMoved         = errors.New("a better placed nsqd has become the replica")
	errMoveAbandoned = errors.New("the move was abandoned")
)

// moveState is a Primary's state for moving its replica.
type moveState struct {
	next        *Link // to the target of a move, until it replaces the main link; nil if there is none
	searchAfter time.Time
	cancelProbe context.CancelFunc // ends the last search for a target; nil before the first
	backoffs    map[string]backoff // by the ID of the target
	crashed     string             // the ID of a target whose crash verifyCrash has yet to check; empty if none
}

// A backoff delays the next move to one nsqd.
type backoff struct {
	delay    time.Duration // the last one, which the next failure doubles
	until    time.Time
	restarts int  // see toleratedRestarts
	futile   bool // the next attempt will probably fail too
}

// A search is the result of a search for the target of a move.
type search struct {
	began  time.Time       // before the nsqds were listed; zero if there was no search
	target replicaset.Node // zero if no move is due
}

// moveStatus returns the result of the last search, or nil if there is none or the replica cannot move. mu is held.
func (p *Primary) moveStatus() *cluster.MoveSearch {
	l := p.movable()
	if l == nil || l.search.began.IsZero() || p.registryFails() {
		return nil
	}
	now := p.o.Now()
	target := l.search.target
	return &cluster.MoveSearch{Age: now.Sub(l.search.began), To: target.HTTP, In: max(0, p.move.backoffs[target.ID].until.Sub(now))}
}

// movable returns the link that a move may replace, or nil. mu is held.
func (p *Primary) movable() *Link {
	if l := p.inSync(); l != nil && p.mayLink() && !p.handingOver() {
		return l
	}
	return nil
}

// searchDue reports whether to look for a better placed replica now. mu is held.
func (p *Primary) searchDue(self replicaset.Node) bool {
	l := p.movable()
	recorded := p.registry.config.State == replicaset.InSync && !p.registryFails()
	if l == nil || !recorded || p.move.next != nil {
		return false
	}
	return !p.o.Now().Before(p.move.searchAfter) && !self.Ideal(l.node, p.o.OwnRegion)
}

// moveTargets returns the nodes that are better placed than the holder of l. mu is held.
func (p *Primary) moveTargets(self replicaset.Node, l *Link, nodes []replicaset.Node) []replicaset.Node {
	current := self.Preference(l.node, p.o.OwnRegion)
	for _, n := range nodes {
		if n.ID == l.holder.ID { // the link may have begun with saved labels
			current = self.Preference(n, p.o.OwnRegion)
		} else if n.ID == p.o.ID && n.State != "" { // a catch-up would delay the hand-over
			return nil
		}
	}
	return slices.DeleteFunc(p.eligible(self, nodes), func(n replicaset.Node) bool {
		return n.ID == "" || self.Preference(n, p.o.OwnRegion) <= current
	})
}

// sampleTargets returns the targets to probe for a move now, and those for a move after a retry delay, the
// earliest first. mu is held.
func (p *Primary) sampleTargets(self replicaset.Node, targets []replicaset.Node) (ready, delayed []candidate) {
	slices.SortStableFunc(targets, func(a, b replicaset.Node) int {
		return p.move.backoffs[a.ID].until.Compare(p.move.backoffs[b.ID].until)
	})
	var undelayed []replicaset.Node
	for _, n := range targets {
		if b := p.move.backoffs[n.ID]; !p.o.Now().Before(b.until) {
			undelayed = append(undelayed, n)
		} else if !b.futile && len(delayed) < mostProbed {
			delayed = append(delayed, candidate{n, len(delayed), p.records(n.ID)})
		}
	}
	return p.sample(self, undelayed), delayed
}

// beginMove links to a better placed nsqd among nodes, if one responds, has space and has no retry delay.
// nodes were requested after the time asked, and are empty after an error of the registry.
func (p *Primary) beginMove(ctx context.Context, self replicaset.Node, nodes []replicaset.Node, asked time.Time) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	p.mu.Lock()
	p.move.cancelProbe = cancel
	p.move.searchAfter = p.o.Now().Add(searchInterval + time.Duration(len(nodes))*searchIntervalPerNode)
	old := p.movable()
	if old == nil || len(nodes) == 0 {
		p.mu.Unlock()
		return
	}
	ready, delayed := p.sampleTargets(self, p.moveTargets(self, old, nodes))
	p.mu.Unlock()

	node, bytes := p.probeTargets(ctx, ready)
	if node.ID == "" {
		node, bytes = p.probeTargets(ctx, delayed)
	}

	p.mu.Lock()
	if node.ID != "" || !errors.Is(ctx.Err(), context.Canceled) {
		old.search = search{asked, node}
	}
	if node.ID == "" || p.movable() != old || p.o.Now().Before(p.move.backoffs[node.ID].until) {
		p.mu.Unlock()
		return
	}
	p.endVisit(node)
	l := p.newLink(node, self, false, bytes)
	l.moved = true
	p.move.next = l
	p.mu.Unlock()
	p.o.Network.Connect(l)
}

// probeTargets returns the best target that responds and has space, and the size of the copy. It returns zero
// values if there is none. mu is not held.
func (p *Primary) probeTargets(ctx context.Context, targets []candidate) (replicaset.Node, int64) {
	if len(targets) > 0 {
		bytes := p.copySize()
		if node, found := p.probe(ctx, targets, bytes, false); found {
			return node, bytes
		}
	}
	return replicaset.Node{}, 0
}

// completeMove makes p.move.next the main link. The caller then starts its
// stream without releasing mu, which sends the unacknowledged publishes again. mu is held.
func (p *Primary) completeMove() error {
	l := p.move.next
	old := p.movable()
	if old == nil || !l.recorded() || p.switchover != nil {
		return errMoveAbandoned
	}

	p.o.Log.Info("moving the replica to a better placed nsqd", "from", old.holder.Address, "to", l.holder.Address)
	p.move.next = nil
	p.beginSwitchover(p.o.Now()).pending.full = old.out.takeAppended()
	old.end(errMoved)
	p.main = l
	return nil
}

// abandonMove ends a move that has not replaced the main link yet. mu is held.
func (p *Primary) abandonMove() {
	if p.move.cancelProbe != nil {
		p.move.cancelProbe()
	}
	if p.move.next != nil {
		p.move.next.end(errMoveAbandoned)
	}
}

// delayMove delays the next move to the holder of l. l is the link to the target of a move, and has ended with err,
// possibly long after it became the main link. Each move sends the whole backlog, so the delay doubles if the move
// fails before its sync, or if the target is unreliable or keeps restarting. It is otherwise moveRetry. mu is held.
func (p *Primary) delayMove(l *Link, err error) {
	now := p.o.Now()
	// A target's history is forgotten an hour after its last delay has ended.
	maps.DeleteFunc(p.move.backoffs, func(_ string, b backoff) bool { return now.Sub(b.until) > time.Hour })
	b := p.move.backoffs[l.holder.ID]
	neverSynced := l.syncedAt.IsZero()
	if !neverSynced && now.Sub(l.syncedAt) >= maxMoveRetry { // the move was a success, so earlier failures no longer count
		b = backoff{}
	}

	// A restart closes the connection, whereas an unreliable target falls silent or refuses.
	unreliable := errors.Is(err, errNoResponse) || errors.As(err, new(*wire.Error))
	temporary := isBusy(err) || errors.Is(err, errMoveAbandoned)
	neverMain := l == p.move.next // the link has ended before it could replace the main link

	// The status does not announce a futile move. A move is futile if it has failed before the sync, and the cause
	// is likely to last: the target was unreliable, or its link never became the main link.
	b.futile = neverSynced && !temporary && (unreliable || neverMain)

	delay := moveRetry
	switch {
	case errors.Is(err, errMoveAbandoned), errors.Is(err, errMoved): // this nsqd has changed its plan
	case neverSynced, unreliable: // the move has failed; before the sync, the cause does not matter
		delay = max(2*b.delay, moveRetry)

	// In the remaining cases, the link had reached the sync.
	case errors.Is(err, errRescan), p.disk.failure != nil: // this nsqd's own disk has ended the link
	case b.restarts < toleratedRestarts: // the target has closed the connection, as in a restart
		b.restarts++
	default: // the target keeps restarting; verifyCrash shortens the delay if it has stopped gracefully
		delay = max(2*b.delay, crashLoopRetry)
		p.move.crashed = l.holder.ID
	}
	b.delay = min(delay, maxMoveRetry)
	b.until = now.Add(b.delay)
	p.move.backoffs[l.holder.ID] = b
}

// verifyCrash removes the delay for a crash loop if the target has stopped gracefully. Both close the link
// in the same way, so only the target's own record tells them apart. mu is not held.
func (p *Primary) verifyCrash(ctx context.Context) {
	p.mu.Lock()
	id := p.move.crashed
	p.move.crashed = ""
	p.mu.Unlock()
	if id == "" {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	if status, err := p.o.Registry.Get(ctx, id); err != nil || !status.Stopped {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.move.backoffs[id] = backoff{delay: moveRetry, until: p.o.Now().Add(moveRetry)}
}
