package replication

import (
	"context"
	"slices"
	"time"

	"nsqraft/internal/api/replicaset"
)

// A spare is the successor of a replica whose response is overdue. A primary with Options.Required selects
// it before the link times out, so that the publishes do not also wait for the registry and the probes.
type spare struct {
	node    replicaset.Node // zero if no candidate was suitable
	waiting time.Time       // Link.waiting at the search; a later response makes the spare obsolete
}

// overdue returns the main link if it needs a spare, or nil. mu is held.
func (p *Primary) overdue() *Link {
	l := p.streaming()
	if !p.o.Required || l == nil {
		return nil
	}
	// Link.waiting identifies the current wait for a response.
	late := l.suspected.Equal(l.waiting)
	searched := l.spare.waiting.Equal(l.waiting)
	if !late || searched {
		return nil
	}
	return l
}

// selectSpare selects the spare of l among nodes.
func (p *Primary) selectSpare(ctx context.Context, self replicaset.Node, l *Link, nodes []replicaset.Node) {
	p.mu.Lock()
	l.spare = spare{waiting: l.suspected}
	others := p.sample(self, slices.DeleteFunc(p.eligible(self, nodes), func(n replicaset.Node) bool {
		return n.ID == "" || n.ID == l.holder.ID
	}))
	p.mu.Unlock()
	if len(others) == 0 {
		return
	}

	if node, found := p.probe(ctx, others, p.copySize(), true); found {
		p.mu.Lock()
		defer p.mu.Unlock()
		l.spare.node = node
	}
}

// takeSpare returns the spare of a link that has just timed out, at most once. mu is held.
func (p *Primary) takeSpare() (replicaset.Node, bool) {
	l := p.placement.timedOut
	p.placement.timedOut = nil
	if l == nil || !l.spare.waiting.Equal(l.waiting) {
		return replicaset.Node{}, false
	}
	return l.spare.node, l.spare.node.ID != ""
}
