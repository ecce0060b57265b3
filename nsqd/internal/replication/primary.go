package replication

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/iolock"
)

// A Primary replicates an nsqd's own messages. It implements Log. Four independent steps advance
// it, so that neither the registry nor the disk delays the others: StepConfig, StepLinks, StepLedger and
// StepHealth. Each returns the time until it is due again, and must not overlap with itself.
//
// With Options.Copies of 1, a Primary only merges the copies of an earlier run, releases them, and
// then does nothing.
type Primary struct {
	// Read-only.
	o          *Options
	key        string
	lineage    lineage // ends with this process
	wakeConfig chan struct{}
	wakeLinks  chan struct{}

	saving   iolock.Mutex // held while the ledger is written; acquired before mu
	resuming sync.Mutex   // held while delivery is started or stopped; acquired before mu
	resumed  bool         // Queues.Resume was called, and Hold not since; guarded by resuming
	failed   atomic.Bool  // disk.failure is not nil

	mu       sync.Mutex // never held during I/O or a call of Queues
	opened   time.Time  // when the primary was opened, or came back after a disk failure
	ledger   ledger
	open     map[string]bool // the queues that exist in this process
	empties  map[string]int  // how often each queue was emptied before the ledger was verified
	dirty    bool            // the ledger or config has changed since it was saved
	verified bool            // a scan has compared the ledger with the queues, and no damage was found since
	intact   uint64          // a random number that changes whenever messages or the ledger are lost
	position int64           // the number of messages appended, counted per channel
	highest  uint64          // their highest idset.Number
	forwards forwards

	main, side *Link             // to the replica, and read-only to a former one; nil if there is none
	merged     map[string]uint64 // the sessions of the copies that this nsqd knows completely, by holder
	greeted    map[string]bool   // the holders whose finishes were applied
	discarding int               // the links whose finishes are in the ledger, but not yet applied to the queues
	heir       string            // the holder that has taken over this nsqd's messages, according to the registry
	holding    bool              // delivery is held back
	switchover *switchover       // nil unless publishes wait for a new link

	// The end of a primary.
	stopping   bool // Stop was called: the registry is to record a graceful exit, and the link continues meanwhile
	left       bool // the nsqd is exiting, or needs no Primary any more; it starts no link and proposes nothing
	handedOver bool // the replica delivers the messages; see HandOver
	retired    bool // the ledger is removed, and records no more changes; see retire
	closed     bool // the queues assign no more IDs; see Close

	registry  configState
	disk      diskState
	fence     fenceState
	move      moveState
	placement placement
}

// streaming returns the link that receives the changes of the queues, or nil. mu is held.
func (p *Primary) streaming() *Link {
	if p.main == nil || p.main.phase == greeting {
		return nil
	}
	return p.main
}

// inSync returns the link to a replica that has all messages, or nil. mu is held.
func (p *Primary) inSync() *Link {
	if p.main == nil || p.main.phase != synced {
		return nil
	}
	return p.main
}

// Admit implements Log.
func (p *Primary) Admit(topic string) error {
	if !p.o.Required && !p.failed.Load() {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.disk.failure != nil:
		return p.disk.failure
	case !p.o.Required, p.switchover != nil: // a switchover keeps the messages for the next link
		return nil
	case p.refusing(), p.main.refused[topic] != "":
		return ErrNoReplica
	}
	return nil
}

// refusing reports whether publishes require a recorded replica, and none is linked or being replaced. mu is held.
func (p *Primary) refusing() bool {
	l := p.streaming()
	linked := l != nil && l.recorded()
	replacing := p.switchover != nil && !p.switchover.initial
	return p.o.Required && !linked && !replacing
}

// Append implements Log.
func (p *Primary) Append(batches []Batch) (receipt Receipt) {
	var buffer [4]idset.Range
	for _, b := range batches {
		keys, _ := keysOf(buffer[:0], b.Frames)
		receipt = p.put(b, keys) // responses arrive in order
	}
	return receipt
}

func (p *Primary) put(b Batch, keys []idset.Range) Receipt {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.retired {
		return Receipt{}
	}

	for _, queue := range b.Queues {
		p.ledger.account(queue).add(keys)
		for _, r := range keys {
			p.position += int64(r.Last-r.First) + 1
			p.highest = max(p.highest, idset.Number(r.Last))
		}
	}
	p.dirty = true

	var req *request
	if l := p.streaming(); l != nil {
		req = l.out.add(putRecord(b))
		req.position = p.position
		signal(l.urgent)
	}
	if s := p.switchover; s != nil { // the registry does not know that holder yet
		req = s.pending.add(putRecord(b))
		req.position = p.position
		p.advanceSwitchover()
	}
	return Receipt{req, topicOf(b.Queues[0])}
}

// Finish implements Log.
func (p *Primary) Finish(queue string, keys []idset.Range) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forwards.finish(queue, keys)
	p.finish(queue, keys)
}

func (p *Primary) finish(queue string, keys []idset.Range) {
	if p.retired {
		return
	}
	p.ledger.account(queue).finish(keys)
	p.dirty = true
	if l := p.streaming(); l != nil {
		l.finish(queue, keys)
	}
}

// Forward implements Log.
func (p *Primary) Forward(queue, to string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.retired {
		p.ledger.account(queue).flags |= flagForwards // saved with the finishes that follow
		p.forwards.announce(queue, to, p.highest, p.position)
	}
}

// Requeue implements Log.
func (p *Primary) Requeue(queue string, key uint64, attempts uint16, until int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.record(requeueRecord(queue, key, delivery{attempts, until}))
}

// record applies r to the ledger, and streams it with the next batch. mu is held.
func (p *Primary) record(r record) {
	if p.retired {
		return
	}
	p.ledger.apply(r)
	if l := p.streaming(); l != nil {
		l.out.add(r)
		signal(l.lazy)
	}
}

// Open implements Log.
func (p *Primary) Open(q Queue) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.retired {
		return
	}
	if l := p.streaming(); l != nil && !l.merge.remote.Retains && strings.HasSuffix(q.Name, ":"+RetainedChannel) {
		p.o.Queues.EndRetentions(errCannotRetain)
	}
	p.ledger.account(q.Name).deletedHere = false
	known := p.ledger.account(q.Name).flags
	flags := known & flagForwards
	if q.Paused {
		flags |= flagPaused
	}
	if q.Retention {
		flags |= flagRetention
	}
	if !p.open[q.Name] || known != flags {
		p.open[q.Name] = true
		p.dirty = true
		p.record(record{kind: recordQueue, queues: []string{q.Name}, flags: flags})
	}
}

// Empty implements Log.
func (p *Primary) Empty(queue string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := p.ledger[queue]
	if a == nil {
		return
	}
	p.dirty = true
	if !p.verified {
		p.empties[queue]++
	}
	a.unfinished.AddAll(a.unknown(&a.lost))
	var records []record
	for r := range a.records(queue, recordUnfinished) {
		r.kind = recordFinish
		records = append(records, r)
	}
	for _, r := range records {
		p.record(r)
	}
}

// Delete implements Log.
func (p *Primary) Delete(queue string) {
	p.Empty(queue)
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.open, queue)
	p.ledger.account(queue).deletedHere = true
	p.record(record{kind: recordQueue, queues: []string{queue}, flags: flagDeleted})
}

// missingQueues returns the queues that a holder lists and that this nsqd has lost, as opposed to
// deleted.
func (p *Primary) missingQueues(remote ledger) (missing []Queue) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range remote.names() {
		own, theirs := p.ledger[name], remote[name]
		switch {
		case p.open[name], own != nil && own.deleted():
		case theirs.deleted():
			p.ledger.account(name).flags = flagDeleted
		default:
			missing = append(missing, theirs.queue(name))
		}
	}
	return missing
}

var errRescan = errors.New("this nsqd found damage on its disk and compares its messages with the replica again")

// Damaged reports that a queue may have lost messages. They are then restored from the replica.
func (p *Primary) Damaged() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.verified = false
	p.dirty = true // the save tests the disk
	p.invalidateMerges(nil)
}

// lose records that messages in the ledger are not in their queue. They become unknown, not
// finished, so any holder that has them restores them. mu is held.
func (p *Primary) lose(finder *Link, queue string, keys *idset.Set) {
	p.o.Log.Warn("messages are missing from a disk queue, because it is damaged or they were finished just before a crash; "+
		"they will be restored if another nsqd has them", "queue", queue, "messages", keys.Count())
	p.ledger[queue].unfinished.RemoveAll(keys)
	p.ledger[queue].lost.AddAll(keys)
	p.dirty = true
	p.intact = p.o.Random()
	if finder.merge.shared { // its replica may have received them through another channel or a switchover
		finder = nil
	}
	p.invalidateMerges(finder)
}

// invalidateMerges repeats all merges except that of the given link, because they assumed that this
// nsqd had the messages in its ledger. mu is held.
func (p *Primary) invalidateMerges(except *Link) {
	clear(p.merged)
	for _, l := range []*Link{p.main, p.side} {
		if l != nil && l != except {
			l.end(errRescan)
		}
	}
}

// A watermark stands for the messages that were appended up to some time.
type watermark struct {
	Intact   uint64 `json:"intact,string"`
	position int64  // 0 after a restart, when a sync covers all earlier messages
	first    int64  // the position of the first message that matters; 0 after a restart
}

// watermark saves the ledger, so that a later loss of the messages appended so far is noticed.
func (p *Primary) watermark() watermark {
	p.mu.Lock()
	w := watermark{Intact: p.intact, position: p.position, first: p.position + 1}
	p.mu.Unlock()
	p.Save()
	return w
}

// replicated reports whether a replica has the messages up to w, unless some may be lost.
// It is true if none is left, and with --copies=1, which promises no second copy.
func (p *Primary) replicated(w watermark) (replicated, lost bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	lost = p.o.Copies > 1 && w.Intact != 0 && w.Intact != p.intact
	if lost {
		return false, true
	}
	return p.o.Copies < 2 || (p.verified && p.ledger.count() == 0) || p.acknowledged(w), false
}

// acknowledged reports whether the linked replica has the messages of w. If its stream has carried them all,
// they are as safe as a publish, and need not wait for the scan of an older backlog. mu is held.
func (p *Primary) acknowledged(w watermark) bool {
	l := p.streaming()
	if l == nil || l.position < w.position {
		return false
	}
	streamedAll := l.start < w.first && l.refused == nil
	return l == p.inSync() || (streamedAll && l.recorded())
}

// Leave tells the replica that this nsqd exits and will return. It starts no more links.
func (p *Primary) Leave() Receipt {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.left = true

	// A greeting erases the exit of the previous process from the copy, so this exit must follow it.
	switch l := p.main; {
	case l == nil, p.handedOver:
	case l.heard.IsZero() && len(l.out.sent) == 0: // the greeting is not sent yet, and the exit waits for no dial
		l.end(context.Canceled)
	default:
		return Receipt{request: l.send(requestLeave, nil)}
	}
	return Receipt{}
}

// missing returns the number of lost messages that an unmerged holder may have, and the addresses
// of those holders. mu is held.
func (p *Primary) missing() (messages int64, holders []string) {
	unmerged := p.unmerged()
	if len(unmerged) == 0 {
		return 0, nil
	}
	for _, a := range p.ledger {
		if !a.lost.Empty() {
			messages += a.unknown(&a.lost).Count()
		}
	}
	for i := 0; messages > 0 && i < len(unmerged); i++ {
		holders = append(holders, unmerged[i].Address)
	}
	return messages, holders
}

// Listed returns the number of unfinished messages that the ledger lists for a queue.
func (p *Primary) Listed(queue string) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if a := p.ledger[queue]; a != nil {
		return a.unfinished.Count()
	}
	return 0
}

// Status returns the state of replication, or nil with --copies=1.
func (p *Primary) Status() *cluster.OwnCopies {
	if p.o.Copies < 2 {
		return nil
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	s := &cluster.OwnCopies{ID: p.o.ID, State: cluster.ReplicationNoReplica, Epoch: p.registry.config.Epoch, Refusing: p.refusing()}
	s.Missing, s.MissingOn = p.missing()
	s.PrefersOwnRegion = p.o.OwnRegion
	s.Move = p.moveStatus()
	s.Stopping = p.stopping

	if l := p.streaming(); l != nil {
		l.describe(s)
		return s
	}

	// Each later problem replaces the earlier one, because it prevents any link.
	s.Problem = p.placement.linkProblem
	for _, f := range p.placement.failures {
		s.NoSpace = s.NoSpace || isFull(f.err)
	}
	if p.registry.cloned {
		s.Problem = replicaset.ErrCloned.Error()
	}
	if p.disk.failure != nil {
		s.Problem, s.DiskFailure = p.disk.failure.Error(), p.disk.failure.Error()
	}
	return s
}

// describe adds the state of the main link to s. A replica that has all messages counts as in sync only when the
// record says so too (invariant 4). p.mu is held.
func (l *Link) describe(s *cluster.OwnCopies) {
	p := l.p
	s.Keeper, s.KeeperID = l.holder.Address, l.holder.ID
	s.State = cluster.ReplicationCatchingUp
	s.SameDomain = l.sameDomain

	// Until the registry accepts this process's Start, the record describes the previous process. That old record
	// counts only while the registry fails, because Start is otherwise about to replace it. An old record of a graceful
	// stop never counts, because it can make the replica wait for --takeover-after-stop instead of --takeover-after.
	recordStays := p.registry.started || (p.registryFails() && !p.registry.config.Stopped)
	recordInSync := p.registry.config.State == replicaset.InSync && recordStays
	handingOver := l.handOver != nil // the replica is in sync, although the record then shows a failover
	recorded := p.registry.config.Replica.ID == l.holder.ID && (recordInSync || handingOver)
	s.Complete = l.phase == synced && recorded
	switch {
	case s.Complete:
		s.State = cluster.ReplicationInSync
	case len(l.refused) > 0:
		s.Problem = l.refusalProblem()
	case l.phase == synced && p.registryFails():
		s.Problem = "all messages are replicated to " + cmp.Or(l.node.TCP, s.Keeper) +
			", but failover is not possible until the registry records that replica: " + p.registry.configErr.Error()
	}

	// The lag is the unacknowledged stream and the unsent backlog. It is unknown until a scan has verified the ledger,
	// because the size of that backlog comes from the ledger.
	if p.verified {
		lag := p.position - l.position
		for _, keys := range l.merge.need {
			lag += keys.Count()
		}
		s.Lag = &lag
	}
}
