package replication

import (
	"context"
	"errors"
	"slices"
	"time"

	"nsqraft/internal/api/replicaset"
)

// Without a quorum, the registry cannot record a new replica. A primary with Options.Required that has linked to
// one accepts no publishes, so it returns to a recorded holder as soon as that responds.

// returnInterval is the least interval between two searches for a recorded holder. It also bounds each search's
// wait for the registry.
const returnInterval = time.Second

var errReturned = errors.New("the recorded replica responds again")

// unrecordable returns the main link if publishes depend on a record that the registry cannot write, or nil. mu is held.
func (p *Primary) unrecordable() *Link {
	l := p.streaming()
	needsRecord := p.o.Required && l != nil && !l.recorded()
	replaceable := p.mayLink() && !p.handingOver()
	if !needsRecord || !p.registryFails() || !replaceable {
		return nil
	}
	return l
}

// recordedHolders returns the replica and the joining replica, if their addresses are known. mu is held.
func (p *Primary) recordedHolders(self replicaset.Node, nodes []replicaset.Node) (holders []candidate) {
	last, usable := p.unlistedReplica()
	if usable && !slices.ContainsFunc(nodes, func(n replicaset.Node) bool { return n.ID == last.ID || n.TCP == last.TCP }) {
		nodes = append(slices.Clone(nodes), last)
	}
	for _, n := range p.eligible(self, nodes) {
		if p.records(n.ID) {
			holders = append(holders, candidate{Node: n, holds: true})
		}
	}
	return holders
}

// returnToRecorded replaces the unrecordable link l if a recorded holder responds, and reports whether it did.
func (p *Primary) returnToRecorded(ctx context.Context, self replicaset.Node, l *Link) bool {
	listing, cancel := context.WithTimeout(ctx, returnInterval)
	defer cancel()
	nodes, _ := p.o.Registry.Nodes(listing) // the replica's last address is known without the registry

	p.mu.Lock()
	p.placement.returnAfter = p.o.Now().Add(returnInterval)
	holders := p.recordedHolders(self, nodes)
	p.mu.Unlock()
	if len(holders) == 0 {
		return false
	}

	bytes := p.copySize()
	node, found := p.probe(ctx, holders, bytes, false)

	p.mu.Lock()
	if !found || p.unrecordable() != l {
		p.mu.Unlock()
		return false
	}
	p.o.Log.Info("returning to the recorded replica, because the registry cannot record another", "replica", node.HTTP)
	l.end(errReturned)
	p.mu.Unlock()
	p.connect(self, node, bytes)
	return true
}
