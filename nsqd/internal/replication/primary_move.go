package replication

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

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

	// A target may close toleratedRestarts links in a row within maxMoveRetry of their sync, as in planned
	// restarts. Each further one is a failure that delays the next move by at least crashLoopRetry.
	toleratedRestarts = 2
	crashLoopRetry    = 40 * time.Second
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
}

type backoff struct {
	delay    time.Duration
	until    time.Time
	restarts int // see toleratedRestarts
}

// movable returns the link that a move may replace, or nil. mu is held.
func (p *Primary) movable() *Link {
	if l := p.inSync(); l != nil && !l.relayed && p.mayLink() && !p.handingOver() {
		return l
	}
	return nil
}

// searchDue reports whether to look for a better placed replica now. mu is held.
func (p *Primary) searchDue(self replicaset.Node) bool {
	l := p.movable()
	recorded := p.config.State == replicaset.InSync && !p.registryFails()
	return l != nil && recorded && p.next == nil && !p.o.Now().Before(p.searchAfter) && !self.Ideal(l.node, p.o.OwnRegion)
}

// moveTargets returns the nodes that are better placed than the holder of l, and worth an attempt. mu is held.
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
		return n.ID == "" || self.Preference(n, p.o.OwnRegion) <= current || p.o.Now().Before(p.backoffs[n.ID].until)
	})
}

// beginMove links to a better placed nsqd among nodes, if one responds and has space.
func (p *Primary) beginMove(ctx context.Context, self replicaset.Node, nodes []replicaset.Node) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	p.mu.Lock()
	p.cancelProbe = cancel
	p.searchAfter = p.o.Now().Add(searchInterval + time.Duration(len(nodes))*searchIntervalPerNode)
	var targets []candidate
	old := p.movable()
	if old != nil {
		targets = p.sample(self, p.moveTargets(self, old, nodes))
	}
	p.mu.Unlock()
	if len(targets) == 0 {
		return
	}

	bytes := p.copySize()
	node, found := p.probe(ctx, targets, bytes, false)

	p.mu.Lock()
	if !found || p.movable() != old {
		p.mu.Unlock()
		return
	}
	p.endVisit(node)
	l := p.newLink(node, self, false, bytes)
	l.moved = true
	p.next = l
	p.mu.Unlock()
	p.o.Network.Connect(l)
}

// completeMove makes p.next the main link, whose holder has the given revision. The caller then starts its
// stream without releasing mu, which sends the unacknowledged publishes again. mu is held.
func (p *Primary) completeMove(revision int) error {
	l, old := p.next, p.movable()
	switch {
	case old == nil, !l.recorded(), p.switchover != nil:
		return errMoveAbandoned
	case min(revision, old.remote.Revision) < originsRevision: // see resend
		return errors.New("that nsqd or the current replica runs an earlier version; upgrade it")
	}

	p.o.Log.Info("moving the replica to a better placed nsqd", "from", old.holder.Address, "to", l.holder.Address)
	p.next = nil
	p.beginSwitchover(p.o.Now()).pending.full = old.out.takeAppended()
	old.end(errMoved)
	p.main = l
	return nil
}

// abandonMove ends a move that has not replaced the main link yet. mu is held.
func (p *Primary) abandonMove() {
	if p.cancelProbe != nil {
		p.cancelProbe()
	}
	if p.next != nil {
		p.next.end(errMoveAbandoned)
	}
}

// delayMove delays the next move to the holder of l, which a move began and err has ended. mu is held.
func (p *Primary) delayMove(l *Link, err error) {
	now := p.o.Now()
	maps.DeleteFunc(p.backoffs, func(_ string, b backoff) bool { return now.Sub(b.until) > time.Hour })
	b := p.backoffs[l.holder.ID]
	if !l.syncedAt.IsZero() && now.Sub(l.syncedAt) >= maxMoveRetry {
		b = backoff{}
	}
	unreliable := errors.Is(err, errNoResponse) || errors.As(err, new(*wire.Error)) // as opposed to a restart

	delay := moveRetry
	switch {
	case errors.Is(err, errMoveAbandoned), errors.Is(err, errMoved):
	case l.syncedAt.IsZero(), unreliable:
		delay = max(2*b.delay, moveRetry)
	case errors.Is(err, errRescan), p.failure != nil: // the target is not at fault
	case b.restarts < toleratedRestarts:
		b.restarts++
	default:
		delay = max(2*b.delay, crashLoopRetry)
	}
	b.delay = min(delay, maxMoveRetry)
	b.until = now.Add(b.delay)
	p.backoffs[l.holder.ID] = b
}
