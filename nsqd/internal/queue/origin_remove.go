package queue

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/queue/internal/msgid"
)

// A disk queue releases only its oldest records, so a removal of selected messages has two phases. The scan
// reads the queue and counts the selected messages. If it finds any, the rotation takes the messages from the
// head, removes the selected ones, and appends the others to the tail with their IDs. A complete rotation
// restores their order. The depth is exact throughout, the disk space is freed, and the result needs no
// file other than the queue's own.

const (
	// rotationWeight bounds the records that a step of a rotation loads; see weightOf.
	rotationWeight = 4096
	// maxRescans bounds how often a removal searches again for selected messages that it has not met. A
	// consumer or another removal may have moved them behind the end of the rotation.
	maxRescans = 2
)

// A Removal is one request of a redrive or deletion of dead letters.
type Removal struct {
	Filter   wire.DeadLetterFilter
	From     DeadLetterCursor
	Limit    int       // of the removed messages; positive
	Deadline time.Time // the request ends with the first step after it

	// Delete discards the messages. Otherwise they move to To, or each to its source if To is nil.
	Delete bool
	To     *Channel
	// AnySource lets To receive the dead letters of other queues too.
	AnySource bool
}

// A removalCursor is the progress of a removal.
type removalCursor struct {
	// The time and the ID number at the first request. Later messages stay.
	Began  int64
	Number uint64

	Rotating bool  // the scan is complete
	Rotated  bool  // some messages were appended to the tail
	Refused  bool  // a source has refused messages
	Pending  int64 // messages that the scan has found, and that are not removed yet
	Rescans  int
}

// A remover executes a Removal.
type remover struct {
	Removal
	q        Ref
	progress *removalCursor // in From
	selector *selector
	sources  map[queueName]*destination // nil if the source does not exist
	refusing map[*destination]bool
	diskFull bool  // a source has refused messages for lack of disk space
	own      int64 // the scanned dead letters whose source is To
	removed  tally
	result   wire.DeadLettersChanged
}

// RemoveDeadLetters moves or deletes the ready messages that were queued before the first request, and that the
// filter selects. The queue and To must be durable, and must differ.
func (q Ref) RemoveDeadLetters(request Removal) wire.DeadLettersChanged {
	q.topic.dead.selecting.Lock()
	defer q.topic.dead.selecting.Unlock()
	r := q.newRemover(request)
	complete, err := r.run()
	if complete {
		r.skipUnlisted()
	}
	r.result.Groups = r.removed.sorted()
	if err != nil {
		r.result.Blocked = err.Error()
	} else if !complete {
		r.result.Next = r.From.String()
	}
	if r.diskFull {
		r.returnPending()
	}
	return r.result
}

func (q Ref) newRemover(request Removal) *remover {
	r := &remover{
		Removal: request, q: q, selector: q.topic.newSelector(request.Filter),
		sources: make(map[queueName]*destination), refusing: make(map[*destination]bool), removed: make(tally),
	}
	r.progress = &r.From.Removal
	if r.progress.Number == 0 {
		now := time.Now()
		r.progress.Began, r.progress.Number = now.UnixNano(), q.topic.takeIDs(now, 1)
	}
	if c := r.To; c != nil {
		r.sources[c.queueName()] = &destination{topic: c.topic, channel: c}
	}
	return r
}

func (c *Channel) queueName() queueName { return queueName{c.topic.name, c.name} }

// run continues the removal up to the limit or the deadline, and reports whether it is complete.
func (r *remover) run() (complete bool, err error) {
	p := r.progress
	for first := true; first || (r.result.Done < int64(r.Limit) && time.Until(r.Deadline) > 0); first = false {
		if !p.Rotating {
			if err := r.scan(); err != nil || (p.Rotating && p.Pending == 0) {
				return err == nil, err
			}
			continue
		}
		if ended, err := r.step(); err != nil {
			return false, err
		} else if !ended {
			continue
		}
		if p.Refused {
			r.result.Refused = max(0, p.Pending)
		}
		if p.Pending <= 0 || p.Refused || p.Rescans >= maxRescans {
			return true, nil
		}
		r.From.Scan = scanCursor{}
		*p = removalCursor{Began: p.Began, Number: p.Number, Rescans: p.Rescans + 1}
	}
	return false, nil
}

// skipUnlisted reads the disk queue up to its first ready message. A scan omits damaged and suppressed records.
// Without a consumer, they would count towards the depth and keep their files and origins for ever.
func (r *remover) skipUnlisted() {
	q := r.q
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.memory.len() == 0 && q.onDisk() > 0 {
		if !q.readOldestUnlocking() || time.Until(r.Deadline) <= 0 {
			return
		}
	}
}

// scan continues the first phase. Only the first scan reports the messages that stay.
func (r *remover) scan() (err error) {
	stay := &r.result
	if r.progress.Rescans > 0 {
		stay = new(wire.DeadLettersChanged)
	}

	r.progress.Rotating, _, err = r.q.scan(&r.From.Scan, r.Deadline, r.selector, func(m *WaitingMessage, o *wire.Origin) {
		if r.To != nil && o != nil && r.To.queueName() == (queueName{o.Topic, o.Channel}) {
			r.own++
		}
		switch _, ok := r.destinationOf(o); {
		case r.isNew(m):
		case !ok && o == nil:
			stay.UnknownOrigin++
		case !ok && r.To != nil:
			stay.OtherSources++
		case !ok:
			stay.MissingSource++
		case m.State != stateWaiting:
			stay.Busy++
		default:
			r.progress.Pending++
		}
	})
	return err
}

// isNew reports whether m was queued after the first request. Its ID alone does not tell if the clock was set
// back before a restart.
func (r *remover) isNew(m *WaitingMessage) bool {
	n := msgid.Number(m.ID)
	return n > r.progress.Number && n <= r.q.topic.env.ids.Last() && m.Time.UnixNano() >= r.progress.Began
}

// destinationOf returns where a selected message goes, which is nil for a deletion. ok is false if it stays.
func (r *remover) destinationOf(o *wire.Origin) (to *destination, ok bool) {
	switch {
	case r.Delete:
		return nil, true
	case r.To != nil && (o == nil || r.AnySource):
		return r.sources[r.To.queueName()], true
	case o == nil:
		return nil, false
	}
	name := queueName{o.Topic, o.Channel}
	to, known := r.sources[name]
	if !known && r.To == nil {
		to = r.q.topic.table.findSource(name)
		r.sources[name] = to
	}
	return to, to != nil
}

// findSource returns the destination for the dead letters of a queue, or nil if that does not exist.
func (tt *topicTable) findSource(name queueName) *destination {
	to := &destination{topic: tt.find(name.topic)}
	if to.topic == nil || to.topic.ephemeral {
		return nil
	} else if name.channel == "" {
		return to
	}
	if c := to.topic.FindChannel(name.channel); c == nil || c.ephemeral {
		return nil
	}
	var err error
	if to.channel, err = to.topic.Channel(name.channel); err != nil { // a copy must not be removed with these messages
		return nil
	}
	return to
}

// step performs one step of the rotation, and reports whether that was the last. Its result survives a crash.
func (r *remover) step() (ended bool, err error) {
	q := r.q
	q.mu.Lock()
	ended, err = r.stepUnlocking()
	q.mu.Unlock()
	q.store.SyncPositions() // the store reports a failure, after which a crash causes duplicates
	if r.progress.Rotated {
		q.store.loadHeadSince() // the head may be older than the last message read
	}
	if e := q.enforcer.Load(); e != nil {
		q.mu.Lock()
		e.armLocked(0)
		q.mu.Unlock()
	}
	return ended, err
}

// A candidate is a message that a step has taken from the queue.
type candidate struct {
	message *Message // nil once it is removed
	view    WaitingMessage
	origin  *wire.Origin
}

func (r *remover) stepUnlocking() (ended bool, err error) {
	q, p := r.q, r.progress
	taken, passed, err := r.takeUnlocking()
	if err != nil {
		return false, err
	}

	var size queueSize
	candidates := make([]candidate, len(taken))
	for i, m := range taken {
		candidates[i] = candidate{message: m, view: viewOf(m, stateWaiting)}
		size = size.plus(queueSize{1, m.frameSize()})
	}
	emptied := q.emptied
	q.moves.begin(size)
	defer q.moves.end(size)

	// The selection reads origins from disk.
	q.mu.Unlock()
	groups, examined := r.group(candidates)
	q.mu.Lock()
	err = r.selector.err
	for _, g := range groups {
		if err == nil && q.emptied == emptied {
			err = r.removeUnlocking(g)
		}
	}
	if q.emptied != emptied {
		return true, nil
	}

	var staying, later []*Message
	for i, c := range candidates {
		if c.message != nil && i < examined && err == nil {
			staying = append(staying, c.message)
		} else if c.message != nil {
			later = append(later, c.message)
		}
	}

	// A rotation that has begun must be completed to restore the order.
	passed = passed && examined == len(candidates)
	moreToRemove := p.Pending > 0 && !passed
	retainsFinished := q.held.finished > 0 // a queue can release only its oldest part
	if err == nil && (p.Rotated || moreToRemove || retainsFinished) {
		p.Rotated = p.Rotated || len(staying) > 0
		staying, err = q.appendToTailUnlocking(staying, emptied)
	}
	if q.emptied == emptied {
		q.putBackLocked(append(staying, later...))
	}
	return passed || (p.Pending <= 0 && !p.Rotated), err
}

// takeUnlocking reads some records, and removes the ready messages from memory. passed reports that the
// scan's last record has been read. The messages behind it stay in the queue.
func (r *remover) takeUnlocking() (taken []*Message, passed bool, err error) {
	q, scan := r.q, &r.From.Scan
	q.acquireDiskUnlocking()
	defer q.releaseDiskLocked()

	unread := func() bool { return scan.LastID != "" && q.onDisk() > 0 && q.store.IsUnread(scan.Last) }
	loaded := 0
	eachMessage(q.memory.all(), func(m *Message) {
		if m.ticket != 0 { // only messages from disk count towards the bound of a step
			loaded += weightOf(1, m.frameSize())
		}
	})

	var behind []*Message
	for err == nil && loaded < rotationWeight && q.mayRemoveLocked() && unread() {
		var ready []*Message
		var read int
		if ready, read, err = q.readBatchUnlocking(); err == nil && read == 0 && unread() {
			err = errRedriveLater
		}
		if i := slices.IndexFunc(ready, func(m *Message) bool { return m.ID.String() == scan.LastID }); i >= 0 && !unread() { // an earlier record can have the same ID
			ready, behind = ready[:i+1], ready[i+1:]
		}
		loaded += weightOf(read, diskSize(singles(ready)))
		q.memory.pushAll(singles(ready))
	}
	if err == nil && !q.mayRemoveLocked() {
		err = errRedriveLater
	}

	if err == nil {
		for _, p := range q.memory.take() {
			taken = append(taken, p.unpacked()...)
		}
	}
	q.memory.pushAll(singles(behind))
	q.putBackLocked(nil) // a consumer may have found the disk locked
	return taken, !unread(), err
}

// A removalGroup holds the selected messages that have one destination, which is nil for a deletion.
type removalGroup struct {
	to         *destination
	candidates []*candidate
}

// group selects messages up to the limit, and returns the number of candidates that it has examined. mu is
// not held.
func (r *remover) group(candidates []candidate) (groups []*removalGroup, examined int) {
	byDestination := make(map[*destination]*removalGroup)
	room := int64(r.Limit) - r.result.Done
	for i := range candidates {
		c := &candidates[i]
		o, selected := r.selector.selects(&c.view)
		c.origin = o
		if !selected || r.isNew(&c.view) {
			continue
		}
		to, ok := r.destinationOf(c.origin)
		if !ok || r.refusing[to] {
			continue
		}

		room--
		if room < 0 {
			return groups, i
		}
		g := byDestination[to]
		if g == nil {
			g = &removalGroup{to: to}
			byDestination[to] = g
			groups = append(groups, g)
		}
		g.candidates = append(g.candidates, c)
	}
	return groups, len(candidates)
}

// removeUnlocking moves or deletes the messages of a group. The refusal of one source is no error, because the
// others can continue.
func (r *remover) removeUnlocking(g *removalGroup) (err error) {
	q := r.q
	emptied := r.q.emptied
	for rest := g.candidates; len(rest) > 0 && err == nil && q.emptied == emptied; {
		var batch []*Message
		for size := int64(0); len(batch) < min(len(rest), moveMessages) && size < moveBytes; {
			m := rest[len(batch)].message
			batch = append(batch, m)
			size += m.frameSize()
		}

		n := len(batch)
		if g.to == nil {
			q.discardLocked(batch...)
		} else {
			n, _, err = q.moveUnlocking(batch, queueSize{}, *g.to, nil)
		}

		for _, c := range rest[:n] {
			c.message = nil
			r.removed.add(c.origin, c.view.Time)
		}
		rest = rest[n:]
		r.result.Done += int64(n)
		r.progress.Pending -= int64(n)
	}

	r.diskFull = r.diskFull || datadir.IsFull(err)
	if err == nil || r.To != nil {
		return err
	}
	r.refusing[g.to] = true
	r.progress.Refused = true
	r.result.Blocked = cmp.Or(r.result.Blocked, err.Error())
	return nil
}

// appendToTailUnlocking moves messages that the caller has taken from the queue to the tail of the disk queue,
// which releases their records. The caller must put back the messages in left, which have no record or were
// not written because of err. emptied is the value of q.emptied when the messages were taken.
func (q Ref) appendToTailUnlocking(messages []*Message, emptied int) (left []*Message, err error) {
	q.acquireDiskUnlocking()
	defer q.releaseDiskLocked()
	if q.emptied != emptied {
		return nil, nil
	}

	var stored []*Message
	for _, m := range messages {
		if m.ticket == 0 {
			left = append(left, m)
			continue
		}
		stored = append(stored, m)
		if q.channel != nil && m.notBefore != 0 { // as in spill
			m.notBefore = 0
		}
	}

	// The new records are synced before the old ones are released.
	batch := singles(stored)
	q.mu.Unlock()
	unwritten, err := q.store.rewrite(q.store.accept, batch)
	written := len(batch) - len(unwritten)
	var unsynced error
	if written > 0 {
		unsynced = q.store.Sync()
	}
	q.mu.Lock()

	q.evictedLocked(batch[:written])
	if err = cmp.Or(err, unsynced); errors.Is(err, diskqueue.ErrClosed) {
		err = ErrClosing
	} else if err != nil {
		err = fmt.Errorf("rewrite the messages that stay in %s: %w", q.describe(), err)
	}
	return append(stored[written:], left...), err
}
