package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
	lastSite    site               // where this nsqd ran at that time; saved with the ledger; see unlistedReplica
	lostAt      time.Time          // when the wait for a lost replica began; zero if the primary does not wait
	failures    map[string]failure // of links since the last sync, by TCP address
	sideAfter   time.Time          // earliest time of the next search for a former replica
	warnedNear  bool               // the last link was to an nsqd in the same failure domain
	timedOut    *Link              // see takeSpare
	linkProblem string             // why there is no replica, for the status

	alone         bool      // no replica is in prospect: there is no candidate, or the next to try has refused
	outgrown      int       // catch-ups since the last sync that ran out of space
	separateUntil time.Time // until when the size of a copy is estimated without shared bodies
	listedAfter   time.Time // earliest time of the next checkListed
	returnAfter   time.Time // earliest time of the next returnToRecorded
}

// A failure is the end of the last link to one nsqd.
type failure struct {
	at      time.Time
	err     error
	refused bool // another attempt would probably fail too
	loading bool // the holder was not ready for the greeting, which can take as long as reading its copy
}

// linkTasks is the work that is due in one call of StepLinks.
type linkTasks struct {
	tooEarly bool // no link may begin yet
	disabled bool // no link may begin, because the nsqd is exiting, is a clone or has a failed disk

	// These tasks have a known address.
	spare        replicaset.Node // the successor that was selected in advance for a replica that has just timed out
	hasSpare     bool
	unrecordable *Link // a main link whose holder the failing registry cannot record; a recorded holder may replace it
	toCheck      *Link // a main link that ends if the registry no longer lists its holder

	// These tasks need the registered nsqds.
	overdue   *Link // a main link whose response is late, so that a spare is to be selected
	mayMove   bool  // a better placed nsqd may be available; see primary_move.go
	needsMain bool  // there is no link to a replica
	needsSide bool  // another holder's copy must be merged or trimmed
}

func (t linkTasks) needNodes() bool {
	return t.overdue != nil || t.mayMove || t.needsMain || t.needsSide
}

// takeLinkTasks returns the tasks that are due, which the fields of linkTasks describe. The times in placement
// limit how often a task is repeated. Each spare is returned only once.
func (p *Primary) takeLinkTasks(now time.Time, self replicaset.Node) (due linkTasks) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// A clone is a process whose ID another process uses too, and must start no link. Links therefore wait briefly for
	// the registry's first answer, which can reveal a clone.
	due.tooEarly = !p.registry.asked && now.Sub(p.opened) < greetingWait
	due.disabled = p.linksDisabled()

	due.overdue = p.overdue()
	due.mayMove = p.searchDue(self)
	due.needsMain = p.main == nil && p.o.Copies > 1
	due.needsSide = p.side == nil && !now.Before(p.placement.sideAfter) && len(p.toVisit()) > 0

	due.spare, due.hasSpare = p.takeSpare()
	unrecordable := p.unrecordable()
	if !now.Before(p.placement.returnAfter) {
		due.unrecordable = unrecordable
	}
	// The function checkListed asks the registry about the holder's ID, and ends the link if the holder is not listed.
	// The request would delay the replacement of a link. Ending the link of a hand-over would interrupt that hand-over.
	beingReplaced := due.overdue != nil || unrecordable != nil
	checkable := !beingReplaced && !p.handingOver()
	if checkable && !now.Before(p.placement.listedAfter) {
		due.toCheck = p.streaming()
	}
	return due
}

// linksDisabled reports whether no link may begin: the nsqd is exiting, another process has its ID, or its disk has
// failed. Unlike mayLink, it still permits the links of a stopping nsqd. mu is held.
func (p *Primary) linksDisabled() bool { return p.left || p.registry.cloned || p.disk.failure != nil }

// StepLinks connects to a replica if there is none or a better placed one is available, and to
// a holder whose copy must be merged or trimmed.
//
// Publishes may be waiting for a replica, and the registry may have failed together with the last one.
// The tasks with a known address therefore precede the request for the registered nsqds.
func (p *Primary) StepLinks(ctx context.Context) time.Duration {
	now := p.o.Now()
	self := p.o.Self()
	due := p.takeLinkTasks(now, self)
	if due.tooEarly {
		return retryInterval
	}

	// Both of these start a new main link, after which the other tasks are outdated. They may precede the test of
	// due.disabled, because Primary.connect starts no link while links are disabled.
	if due.hasSpare {
		p.connect(self, due.spare, p.copySize())
		return time.Second
	}
	if due.unrecordable != nil && p.returnToRecorded(ctx, self, due.unrecordable) {
		return time.Second
	}

	if due.disabled {
		return time.Second
	}
	if due.toCheck != nil {
		p.checkListed(ctx, due.toCheck)
	}
	if !due.needNodes() {
		return time.Second
	}

	// An error leaves nodes empty. linkReplica can then still try the last address of the replica.
	nodes, err := p.o.Registry.Nodes(ctx)
	next := time.Second
	// Each case looks for a successor of the main link, so one suffices. A late replica is more urgent than a move.
	switch {
	case due.overdue != nil:
		p.selectSpare(ctx, self, due.overdue, nodes)
	case due.mayMove:
		p.beginMove(ctx, self, nodes, now)
	}
	if due.needsMain {
		next = p.linkReplica(ctx, self, nodes, err)
	}
	if due.needsSide { // last, so that it omits the holder of a new main link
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
		p.placement.lostAt = time.Time{}
		p.placement.lastReplica = replicaset.Node{}
		p.dirty = true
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

// linkReplica starts a main link to the best candidate among nodes, and returns the time until the next attempt.
// errNodes is the error of the request for nodes, which are empty after an error.
func (p *Primary) linkReplica(ctx context.Context, self replicaset.Node, nodes []replicaset.Node, errNodes error) time.Duration {
	p.mu.Lock()
	// awaited means that the primary still waits for an nsqd that already has a copy, normally its previous replica.
	// best is then empty, or begins with that nsqd. Any further candidates are its possible successors.
	best, awaited := p.candidates(self, nodes, errNodes != nil)
	p.noteCandidates(best, awaited, errNodes)
	urgent := p.switchover != nil // publishes are waiting

	hasSuccessors := awaited && len(best) > 1
	// The first candidate gets a retry delay if its link has just failed. The delay does not apply to an awaited replica
	// with successors, because the probe below may select a successor.
	tooSoon := len(best) > 0 && !hasSuccessors && p.failedRecently(best[0].Node)
	p.mu.Unlock()

	if len(best) == 0 {
		if awaited { // the replica may register again at any moment
			return retryInterval / 4
		}
		return time.Second / 2 // only a new nsqd can help
	}
	if tooSoon {
		return retryInterval / 4
	}

	node := best[0].Node
	bytes := p.copySize()
	if len(best) > 1 {
		node, _ = p.probe(ctx, best, bytes, urgent) // if none is suitable, a link to the first finds out why
	}

	// The probe may have selected a successor of the awaited replica. Only a registry with a quorum can record a
	// successor, so the link waits until the registry has recorded the loss of the replica.
	p.mu.Lock()
	premature := hasSuccessors && node != best[0].Node && !p.lossRecorded()
	p.mu.Unlock()
	if premature {
		return retryInterval / 4
	}
	p.connect(self, node, bytes)
	return time.Second
}

// noteCandidates records whether there is any prospect of a replica. If there is none, it may end a switchover
// early. mu is held.
//
// best has the candidates, and awaited means that the primary still waits for its previous replica to return.
// errNodes is the error of the request for the registered nsqds.
func (p *Primary) noteCandidates(best []candidate, awaited bool, errNodes error) {
	none := len(best) == 0
	worthReporting := errNodes == nil || p.o.Now().Sub(p.opened) > startupTime // errors are normal at the start
	if none && !awaited && worthReporting {
		p.explain("cannot find a replica: " + cmp.Or(errNodes, p.Exclusion(), errors.New("no other nsqd is eligible")).Error())
	}

	// Untried candidates come first in best, so a refusal by the first one means that every candidate has failed. The
	// failure of a later candidate may be temporary, so alone is only an estimate, which each call renews.
	p.placement.alone = !awaited && (none || p.placement.failures[best[0].TCP].refused)

	if p.placement.alone && errNodes == nil { // without the registry, there may be unknown candidates
		p.endFutileSwitchover(best)
	}
}

// Exclusion returns an error with the remedy if the registry excludes nsqds from replication. It takes no lock.
func (p *Primary) Exclusion() error {
	var addresses []string
	if p.o.Refused != nil {
		addresses = p.o.Refused()
	}
	if len(addresses) == 0 {
		return nil
	}
	return errors.New("nsqlookupd excludes the nsqds at " + strings.Join(addresses, ", ") +
		"; if they are yours, add their hosts to --allow-config-from-cidr on every nsqlookupd")
}

// endFutileSwitchover ends any switchover that cannot expect a replica, so that its publishes do not wait for the
// timeout. failed has the candidates, all of which have failed, with the oldest failure first. mu is held.
func (p *Primary) endFutileSwitchover(failed []candidate) {
	s := p.switchover
	if s == nil {
		return
	}
	// A refusal from before the switchover may be outdated, so each candidate gets one more attempt.
	allTried := len(failed) == 0 || p.placement.failures[failed[0].TCP].at.After(s.began)
	// A holder has reported a hung disk shortly before the switchover or during it. That disk may recover while the
	// publishes wait.
	replicaHung := s.began.Sub(p.disk.holderHung) <= sharedStallGrace
	if allTried && !replicaHung {
		p.endSwitchover()
	}
}

// connect starts the main link for a copy of that many bytes, unless this nsqd no longer needs one.
func (p *Primary) connect(self, node replicaset.Node, bytes int64) {
	p.mu.Lock()
	if p.linksDisabled() {
		p.mu.Unlock()
		return
	}
	p.endVisit(node)

	l := p.newLink(node, self, false, bytes)
	if l.sameDomain && !p.placement.warnedNear {
		p.o.Log.Warn("all candidate replicas are on this host or in its failure domain, so replicated messages will not survive its loss")
	}
	p.main = l
	p.placement.warnedNear = l.sameDomain
	p.mu.Unlock()
	p.o.Network.Connect(l)
}

// failedRecently reports whether it is too early for another link to n. A holder without disk space
// is not disturbed while its copy is trimmed. mu is held.
func (p *Primary) failedRecently(n replicaset.Node) bool {
	f := p.placement.failures[n.TCP]
	age := p.o.Now().Sub(f.at)
	trimming := p.side != nil && p.side.node.TCP == n.TCP
	return age < retryInterval || (isFull(f.err) && (age < fullRetry || trimming))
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

// linkFormer starts a read-only link to one of the holders whose copies must be merged or trimmed (toVisit), if any
// of them is among the registered nodes. It also schedules the next search.
func (p *Primary) linkFormer(self replicaset.Node, nodes []replicaset.Node) {
	bytes := p.copySize()
	p.mu.Lock()
	holders := p.toVisit()
	reachable := slices.DeleteFunc(slices.Clone(nodes), func(n replicaset.Node) bool {
		moving := p.move.next != nil && p.move.next.holder.ID == n.ID // a copy has one session at a time
		return moving || !slices.ContainsFunc(holders, func(m replicaset.Member) bool { return m.ID == n.ID })
	})

	switch now := p.o.Now(); {
	case len(reachable) > 0, p.holding: // a held delivery may be waiting for the finishes of an absent holder
		p.placement.sideAfter = now.Add(trimInterval)
	case p.main != nil && p.streaming() == nil:
		// The main link is in its greeting. Its holder may be about to refuse the stream, and then needs a visit.
		// sideAfter therefore stays in the past, so that the next call of StepLinks searches again.
	default:
		p.placement.sideAfter = now.Add(refreshInterval)
	}

	// Only one link at a time may verify this nsqd's ledger, and the main link takes precedence.
	mainVerifies := !p.verified && p.streaming() != nil
	if len(reachable) == 0 || p.linksDisabled() || mainVerifies {
		p.mu.Unlock()
		return
	}
	node := reachable[p.o.Random()%uint64(len(reachable))] // random, so that a failing one blocks no other
	l := p.newLink(node, self, true, bytes)
	p.side = l
	p.mu.Unlock()
	p.o.Network.Connect(l)
}

// linkSynced is called when a replica has confirmed the ledger. mu is held.
func (p *Primary) linkSynced(l *Link) {
	l.syncedAt = cmp.Or(l.syncedAt, p.o.Now())
	clear(p.placement.failures)
	p.placement.linkProblem = ""
	p.dirty = true
	p.placement.outgrown = 0
	p.placement.separateUntil = time.Time{}
	p.rememberReplica()
	signal(p.wakeConfig)
}

// rememberReplica updates lastReplica. The address of a recorded holder stays until its successor is recorded,
// because it may be needed without the registry. mu is held.
func (p *Primary) rememberReplica() {
	if l := p.inSync(); l != nil && (l.recorded() || !p.records(p.placement.lastReplica.ID)) {
		p.placement.lastReplica = l.node
		p.placement.lastReplica.ID = l.holder.ID
		p.placement.lastReplica.Region = "" // the format of the ledger has no region
		p.rememberSite()
	}
}

// linkEnded removes a link that err has ended in the given phase, and wakes the steps that replace it. mu is held.
func (p *Primary) linkEnded(l *Link, was phase, err error) {
	signal(p.wakeLinks)
	signal(p.wakeConfig)
	if l.readOnly { // StepLinks repeats the visit while the copy is not merged
		p.side = nil
		if !errors.Is(err, errMerged) {
			p.o.Log.Debug("failed to merge the copy of a former replica", "replica", l.node.HTTP, "err", err)
		}
		return
	}

	// This also applies after a completed move, so that the replica does not keep moving to an unstable target.
	if l.moved {
		p.delayMove(l, err)
	}
	if l == p.move.next { // the move has ended before its link replaced the main link, which continues
		p.move.next = nil
		if !p.left && !errors.Is(err, errMoveAbandoned) { // otherwise this nsqd has ended the move itself
			p.o.Log.Warn("failed to move the replica to a better placed nsqd", "to", l.holder.Address, "err", err)
		}
		return
	}

	p.main = nil
	p.abandonMove() // a move needs a replica that is in sync
	replaced := errors.Is(err, errMoved) || errors.Is(err, errReturned)
	// This nsqd does not want the holder back if it is exiting, has chosen another holder, or has found that the
	// copy belongs to another process with its ID.
	if p.left || replaced || errors.Is(err, replicaset.ErrCloned) {
		return
	}
	p.awaitHolder(l, was, err)

	// The holder is not at fault if this nsqd has ended the link to repeat the merge.
	if errors.Is(err, errRescan) {
		return
	}
	p.noteFailure(l, was, err)
}

// awaitHolder decides how long the holder of an ended main link has to return; see inGrace. mu is held.
func (p *Primary) awaitHolder(l *Link, was phase, err error) {
	if errors.Is(err, errNoResponse) { // a spare may be ready to succeed it
		p.placement.timedOut = l
	}
	if was == synced {
		p.placement.lostAt = l.heard
	}
	// A refusal by the recorded replica ends the wait, unless it asks for a retry.
	if errors.As(err, new(*wire.Error)) && l.holder.ID == p.registry.config.Replica.ID {
		p.placement.lostAt = time.Time{}
		if isBusy(err) {
			p.placement.lostAt = p.o.Now()
		}
	}
}

// noteFailure records that the holder of a main link has failed, so that other candidates come first, and updates
// the status. mu is held.
func (p *Primary) noteFailure(l *Link, was phase, err error) {
	full, busy := isFull(err), isBusy(err)
	catchingUp := was != greeting && was != synced
	if full && (was != greeting || p.refusing()) { // otherwise another candidate may have the space
		p.o.Queues.EndRetentions(fmt.Errorf("the replica is full: %w", err))
	}
	if full && catchingUp { // the estimate may be too low, or the disk has filled meanwhile
		p.placement.separateUntil = p.o.Now().Add(outgrownRetry << p.placement.outgrown)
		p.placement.outgrown = min(p.placement.outgrown+1, 8)
	}
	p.placement.failures[l.node.TCP] = failure{
		at: p.o.Now(), err: err,
		refused: full || (was == greeting && !busy), loading: was == greeting && busy,
	}
	maps.DeleteFunc(p.placement.failures, func(_ string, f failure) bool { return p.o.Now().Sub(f.at) > time.Minute })

	if was == synced { // no other candidate has been tried yet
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
