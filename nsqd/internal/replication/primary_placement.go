package replication

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/wire"
)

const (
	// A primary waits for its replica to return for minGrace plus the time in which it would send
	// its backlog at graceRate messages per second, up to maxGrace.
	minGrace         = time.Second
	maxGrace         = 10 * time.Second
	maxGraceRefusing = 3 * time.Second // while publishes are refused
	graceRate        = 100_000

	// moveInterval is the interval at which a primary whose replica is in its own failure domain looks
	// for a better one. It doubles with each attempt to move.
	moveInterval = 10 * time.Second

	// mostProbed is the number of candidates that are asked for their load. Each primary picks its
	// own sample, whose least loaded nsqd is nearly as good as the least loaded of all.
	mostProbed = 8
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
	sameDomain  bool               // the replica is in this nsqd's failure domain
	moveAfter   time.Time          // earliest time of the next search for a better one
	moves       int                // attempts to leave such a replica
	linkProblem string

	alone         bool      // there is no candidate, or each has refused
	outgrown      int       // catch-ups since the last sync that ran out of space
	separateUntil time.Time // until when the size of a copy is estimated without shared bodies
	listedAfter   time.Time // earliest time of the next checkListed
}

type failure struct {
	at      time.Time
	err     error
	relayed bool
	refused bool // another attempt would probably fail too
}

// The distances of a candidate, the best first.
const (
	otherZone = iota
	otherDomain
	sameDomain
	sameHost
)

func distance(self, other replicaset.Node) int {
	sameName := other.Hostname == self.Hostname
	switch {
	case other.Domain == self.Domain && !sameName && other.Domain != "":
		return sameDomain
	case sameName && (other.Domain == self.Domain || other.Domain == ""):
		return sameHost
	case other.Zone == self.Zone:
		return otherDomain
	}
	return otherZone
}

// StepLinks connects to a replica if there is none, and to a holder whose copy must be merged or trimmed.
func (p *Primary) StepLinks(ctx context.Context) time.Duration {
	now, self := p.o.Now(), p.o.Self()
	p.mu.Lock()
	idle := p.left || p.cloned || p.failure != nil
	early := !p.asked && now.Sub(p.opened) < greetingWait // the registry may yet report a clone
	early = early || !p.recalled()
	needsMain := p.main == nil && p.o.Copies > 1
	relaying := p.main != nil && p.main.relayed
	needsSide := p.side == nil && !now.Before(p.sideAfter) && len(p.toVisit()) > 0
	mayMove := p.inSync() != nil && p.sameDomain && !now.Before(p.moveAfter) && !p.handingOver()
	var replica *Link
	if !relaying && !p.handingOver() && !now.Before(p.listedAfter) {
		replica = p.streaming()
	}
	p.mu.Unlock()

	if early {
		return retryInterval
	}
	if replica != nil && !idle {
		p.checkListed(ctx, replica)
	}
	if idle || (!needsMain && !needsSide && !mayMove && !relaying) {
		return time.Second
	}

	nodes, err := p.o.Registry.Nodes(ctx)
	next := time.Second
	if relaying {
		p.leaveRelay(self, nodes)
	} else if mayMove {
		p.leaveDomain(ctx, self, nodes)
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
	p.listedAfter = p.o.Now().Add(refreshInterval)
	if unlisted {
		p.listedAfter = p.o.Now().Add(refreshInterval / 2)
	}
	if unlisted && l.unlisted && l.phase != ended {
		l.end(errUnlisted)
		p.lostAt, p.lastReplica, p.dirty = time.Time{}, replicaset.Node{}, true
	}
	l.unlisted = unlisted
}

// copySize returns the bytes that a holder needs for this nsqd's messages. mu is not held.
func (p *Primary) copySize() int64 {
	shared, separate := p.o.Queues.Size()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.o.Now().Before(p.separateUntil) {
		return separate
	}
	return shared
}

// loads returns the load of each node, which is math.MaxInt if it cannot hold this nsqd's messages.
func (p *Primary) loads(ctx context.Context, nodes []replicaset.Node) []int {
	addresses := make([]string, len(nodes))
	for i, n := range nodes {
		addresses[i] = n.TCP
	}
	return p.o.Network.Loads(ctx, addresses, p.copySize())
}

var errBetterReplica = errors.New("an nsqd in another failure domain is available")

// leaveDomain ends the link to a replica in this nsqd's failure domain if nodes has a better one.
// That replica keeps its copy until its successor is in sync.
func (p *Primary) leaveDomain(ctx context.Context, self replicaset.Node, nodes []replicaset.Node) {
	better := slices.DeleteFunc(slices.Clone(nodes), func(n replicaset.Node) bool {
		return n.ID == "" || n.ID == p.o.ID || n.State != "" || distance(self, n) >= sameDomain
	})
	found := len(better) > 0 && slices.Min(p.loads(ctx, better[:min(len(better), mostProbed)])) < math.MaxInt
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.inSync(); l != nil && l.handOver == nil && found {
		l.end(errBetterReplica)
		p.moves = min(p.moves+1, 8)
	}
	p.moveAfter = p.o.Now().Add(moveInterval << p.moves)
}

// linkReplica starts a link to the best candidate among nodes, which is empty after an error of
// the registry. It returns the time until the next attempt.
func (p *Primary) linkReplica(ctx context.Context, self replicaset.Node, nodes []replicaset.Node, err error) time.Duration {
	p.mu.Lock()
	best, awaited := p.candidates(self, nodes, err != nil)
	if len(best) == 0 && !awaited && (err == nil || p.o.Now().Sub(p.opened) > startupTime) {
		p.explain("cannot find a replica: " + cmp.Or(err, errors.New("no other nsqd is eligible")).Error())
	}
	p.alone = !awaited && (len(best) == 0 || p.failures[best[0].TCP].refused) // the oldest failure comes first
	if s := p.switchover; s != nil && p.alone && err == nil && (len(best) == 0 || p.failures[best[0].TCP].at.After(s.began)) {
		if s.began.Sub(p.holderHung) > sharedStallGrace { // a hung replica may recover while the publishes wait
			p.endSwitchover()
		}
	}
	recent := len(best) > 0 && p.failedRecently(best[0])
	p.mu.Unlock()
	if len(best) == 0 && !awaited {
		return time.Second / 2
	} else if len(best) == 0 || recent {
		return retryInterval / 4
	}

	node := best[0]
	if len(best) > 1 {
		loads := p.loads(ctx, best)
		node = best[slices.Index(loads, slices.Min(loads))]
	}
	bytes := p.copySize()

	// The state may have changed while mu was released.
	p.mu.Lock()
	if p.left || p.cloned || p.failure != nil {
		p.mu.Unlock()
		return time.Second
	}
	if p.side != nil && p.side.node.TCP == node.TCP {
		p.side.end(errMergeLater)
	}

	near := distance(self, node) >= sameDomain
	if near && !p.sameDomain {
		p.o.Log.Warn("all candidate replicas are on this host or in its failure domain, so replicated messages will not survive its loss")
	}
	l := p.newLink(node, self.HTTP, false, bytes)
	p.main, p.sameDomain = l, near
	p.mu.Unlock()
	p.o.Network.Connect(l)
	return time.Second
}

// failedRecently reports whether it is too early for another link to n. A holder without disk space
// is not disturbed while its copy is trimmed. mu is held.
func (p *Primary) failedRecently(n replicaset.Node) bool {
	f := p.failures[n.TCP]
	age := p.o.Now().Sub(f.at)
	return age < retryInterval || (isFull(f.err) && (age < fullRetry || (p.side != nil && p.side.node.TCP == n.TCP)))
}

// candidates returns the equally good candidates for the replica. awaited reports that the recorded
// replica is given time to return, because it needs only the difference. mu is held.
func (p *Primary) candidates(self replicaset.Node, nodes []replicaset.Node, registryDown bool) (best []replicaset.Node, awaited bool) {
	ids := make(map[string]int)
	for _, n := range nodes {
		ids[n.ID]++
		if n.ID != "" && p.failures[n.TCP].relayed { // it has been upgraded since
			delete(p.failures, n.TCP)
		}
	}

	// An ID that occurs twice belongs to a copied data directory, so it does not identify one holder.
	all := slices.DeleteFunc(slices.Clone(nodes), func(n replicaset.Node) bool {
		return n.ID == p.o.ID || n.TCP == self.TCP || n.State != "" || (n.ID != "" && ids[n.ID] > 1)
	})
	if i := p.olderCopy(all); i >= 0 {
		return all[i : i+1], true
	}

	// The recorded replica can be reachable although the registry does not list it.
	replica := p.config.Replica.ID
	if ids[replica] == 0 && p.lastReplica.ID == replica && replica != "" && (registryDown || p.inGrace()) {
		all = append(all, p.lastReplica) // the greeting verifies the ID
	}
	listed := slices.IndexFunc(all, func(n replicaset.Node) bool { return n.ID == replica && replica != "" })
	hurried := listed >= 0 && p.prefersNewReplica(all[listed], all)
	if p.inGrace() && !hurried && replica != "" && (listed >= 0 || ids[replica] == 0) {
		if listed < 0 {
			return nil, true
		}
		farther := func(n replicaset.Node) bool { return distance(self, n) < distance(self, all[listed]) }
		if p.holding || !slices.ContainsFunc(all, farther) {
			return all[listed : listed+1], true
		}
	}

	// The oldest failure comes first, so that a preferred candidate that keeps failing does not exclude the others.
	compare := func(a, b replicaset.Node) int {
		return cmp.Or(p.failures[a.TCP].at.Compare(p.failures[b.TCP].at), cmp.Compare(p.preference(self, a), p.preference(self, b)))
	}
	slices.SortFunc(all, func(a, b replicaset.Node) int { return cmp.Or(compare(a, b), cmp.Compare(p.rank(a), p.rank(b))) })
	n := 0
	for n < min(len(all), mostProbed) && compare(all[0], all[n]) == 0 {
		n++
	}
	return all[:n], false
}

// prefersNewReplica reports whether publishes wait for a replica that has refused a link, although another
// of the nodes could be recorded. That matters more than the cost of a new copy. mu is held.
func (p *Primary) prefersNewReplica(replica replicaset.Node, nodes []replicaset.Node) bool {
	hasQuorum := p.config.State != replicaset.InSync && !p.registryFails() // it has recorded the loss
	return p.switchover != nil && !p.holding && hasQuorum && p.failures[replica.TCP].refused &&
		slices.ContainsFunc(nodes, func(n replicaset.Node) bool { return !p.failures[n.TCP].refused })
}

// preference orders candidates by distance, and then puts those first that have a part of the
// backlog. An nsqd of an earlier version comes last. mu is held.
func (p *Primary) preference(self, n replicaset.Node) int {
	switch rank := 3 * distance(self, n); n.ID {
	case "":
		return math.MaxInt/2 + rank
	case p.config.Replica.ID:
		return rank
	case p.config.Joining.ID:
		return rank + 1
	default:
		return rank + 2
	}
}

// rank is a pseudo-random order of candidates that is specific to this nsqd.
func (p *Primary) rank(n replicaset.Node) uint64 {
	return xxhash.Sum64String(p.o.ID + " " + n.ID + " " + n.TCP)
}

func (p *Primary) inGrace() bool {
	longest := maxGrace
	if p.o.Required {
		longest = maxGraceRefusing
	}
	return p.o.Now().Sub(p.lostAt) < min(longest, minGrace+time.Duration(p.ledger.count())*(time.Second/graceRate))
}

// unmerged returns the holders other than the linked replica whose copies this nsqd does not know
// completely. mu is held.
func (p *Primary) unmerged() []replicaset.Member {
	return slices.DeleteFunc(p.config.Holders(), func(m replicaset.Member) bool {
		_, merged := p.merged[m.ID]
		return merged || (p.main != nil && p.main.holder.ID == m.ID)
	})
}

// toVisit returns the holders that need a read-only link. Without a replica, these are all of them,
// because any may lack disk space. mu is held.
func (p *Primary) toVisit() []replicaset.Member {
	if !p.alone {
		return p.unmerged()
	}
	return slices.DeleteFunc(p.config.Holders(), func(m replicaset.Member) bool { return p.main != nil && p.main.holder.ID == m.ID })
}

// linkFormer starts a read-only link to a holder among nodes.
func (p *Primary) linkFormer(self replicaset.Node, nodes []replicaset.Node) {
	bytes := p.copySize()
	p.mu.Lock()
	holders := p.toVisit()
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n replicaset.Node) bool {
		return !slices.ContainsFunc(holders, func(m replicaset.Member) bool { return m.ID == n.ID })
	})
	switch now := p.o.Now(); {
	case len(nodes) > 0, p.holding:
		p.sideAfter = now.Add(trimInterval)
	case p.main == nil || p.streaming() != nil: // otherwise the only holder may be about to refuse that link
		p.sideAfter = now.Add(refreshInterval)
	}
	if len(nodes) == 0 || p.left || p.cloned || p.failure != nil || (!p.verified && p.streaming() != nil) {
		p.mu.Unlock()
		return
	}
	l := p.newLink(nodes[p.o.Random()%uint64(len(nodes))], self.HTTP, true, bytes) // random, so that a failing one blocks no other
	p.side = l
	p.mu.Unlock()
	p.o.Network.Connect(l)
}

// linkSynced is called when a replica has confirmed the ledger. mu is held.
func (p *Primary) linkSynced(l *Link) {
	if l.relayed {
		return
	}
	clear(p.failures)
	p.lastReplica, p.linkProblem, p.dirty, p.outgrown, p.separateUntil = l.node, "", true, 0, time.Time{}
	p.lastReplica.ID = l.holder.ID
	signal(p.wakeConfig)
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

	p.main = nil
	if p.left {
		return
	}
	if was == synced {
		p.lostAt = l.heard
	}
	if errors.As(err, new(*wire.Error)) && l.holder.ID == p.config.Replica.ID {
		p.lostAt = (time.Time{})
		if isBusy(err) {
			p.lostAt = p.o.Now()
		}
	}
	if errors.Is(err, errRescan) || errors.Is(err, errUpgraded) {
		return
	}

	full, busy := isFull(err), isBusy(err)
	if full && was != greeting && was != synced { // the estimate may be too low, or the disk has filled meanwhile
		p.separateUntil, p.outgrown = p.o.Now().Add(outgrownRetry<<p.outgrown), min(p.outgrown+1, 8)
	}
	p.failures[l.node.TCP] = failure{at: p.o.Now(), err: err, relayed: l.relayed, refused: full || (was == greeting && !busy)}
	maps.DeleteFunc(p.failures, func(_ string, f failure) bool { return p.o.Now().Sub(f.at) > time.Minute })

	if was == synced {
		p.explain("replication to " + l.node.TCP + " was interrupted: " + err.Error())
		return
	}
	var reasons []string
	for _, address := range slices.Sorted(maps.Keys(p.failures)) {
		reasons = append(reasons, address+": "+p.failures[address].err.Error())
	}
	p.explain("cannot replicate to any nsqd: " + strings.Join(reasons[:min(len(reasons), maxExplained)], "; "))
}

// explain records why there is no replica, and logs the reason if it has changed. mu is held.
func (p *Primary) explain(problem string) {
	if problem != p.linkProblem {
		p.linkProblem = problem
		p.o.Log.Warn(problem)
	}
}
