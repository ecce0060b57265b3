package replication

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"nsqraft/internal/api/replicaset"
)

const (
	// responseTimeout is how long a link waits for the next response or other progress, and so bounds a
	// publisher's wait for a frozen replica.
	responseTimeout = 3 * time.Second
	// heartbeatInterval is the interval between the empty requests on an idle link.
	heartbeatInterval = time.Second
	// maxBehind bounds the queued bytes of finishes and requeues, for which no writer waits. A link that
	// exceeds it is closed.
	maxBehind = 64 << 20
)

// A phase is the state of a Link. The package comment describes each.
type phase int

const (
	greeting phase = iota
	scanning
	repairing
	verifying
	synced
	ended
)

// errMerged ends a read-only link that has done its work.
var errMerged = errors.New("the copy was merged")

var errNoResponse = fmt.Errorf("no response within %v", responseTimeout)

// A Link is a primary's connection to one holder. A read-only link merges the copy of a former
// replica, trims it if necessary, and then ends.
//
// The Network writes the commands from Next, passes responses to Receive, calls Tick a few times per
// second, and calls Work from one goroutine. It calls Fail if the connection breaks, and Release
// after the last Work.
type Link struct {
	// Read-only.
	p          *Primary
	node       replicaset.Node
	readOnly   bool          // the link visits a holder other than the replica
	moved      bool          // the link began as the link to the target of a move
	sameDomain bool          // the holder is in this nsqd's failure domain
	urgent     chan struct{} // signals that Next has a request to send immediately
	lazy       chan struct{} // signals that Next has records that may wait a moment
	workable   chan struct{} // signals that Work may make progress
	done       chan struct{} // closed when the link has ended

	// Guarded by p.mu.
	phase       phase
	holder      replicaset.Member // its ID is known after the greeting at the latest
	out         outbox
	waiting     time.Time         // when the current wait for a response began
	idleBefore  time.Duration     // the silence before that wait, up to heartbeatInterval
	heard       time.Time         // zero until the holder has accepted the greeting
	syncedAt    time.Time         // when the link was first synced
	suspected   time.Time         // the value of waiting when a response was last overdue
	spare       spare             // the holder's successor, if a response is overdue
	search      search            // the last one for a better placed holder
	reply       []byte            // the payload of the response that Work waits for; nil until it arrives
	provisional bool              // the last response had flagProvisional
	start       int64             // Primary.position when the stream began
	position    int64             // the holder has acknowledged every Append up to this position
	covering    map[string]uint64 // the copies that the pending requestSync will cover; nil if none is pending
	syncSize    int               // bytes that were queued with that request, which do not count towards maxBehind
	covered     map[string]uint64 // Primary.merged before the last answered requestSync; the replica covers these copies
	refused     refusals          // the topics that the holder's auth server has refused since the link was last synced
	reverifyAt  time.Time         // see reverificationDue
	last        *request          // the last request that trims or releases the copy on a read-only link; nil before it
	handOver    *handOver         // nil unless one was requested
	unlisted    bool              // the last check did not find the holder in the registry

	merge merge
}

// newLink returns a link whose greeting is queued. p.mu is held.
func (p *Primary) newLink(node, self replicaset.Node, readOnly bool, bytes int64) *Link {
	l := &Link{
		p: p, node: node, readOnly: readOnly, holder: replicaset.Member{ID: node.ID, Address: node.HTTP},
		sameDomain: self.Distance(node)&replicaset.OtherDomain == 0,
		urgent:     newSignal(), lazy: newSignal(), workable: newSignal(), done: make(chan struct{}),
	}
	text, _ := json.Marshal(hello{ // cannot fail
		Primary: p.o.ID, Key: p.key, Instance: p.o.Instance, Address: self.HTTP, To: node.ID, Epoch: p.registry.config.Epoch,
		TakeoverAfter: p.o.TakeoverAfter, Required: p.o.Required, ReadOnly: readOnly,
		Revision: revision, Bytes: bytes, TakeoverAfterStop: p.o.TakeoverAfterStop, Lineage: p.lineage,
	})
	l.out.send(requestHello, text)
	return l
}

// Address returns the TCP address to dial.
func (l *Link) Address() string { return l.node.TCP }

// Next returns the next command to write, or nil. The caller has written the previous one.
func (l *Link) Next() []byte {
	l.p.mu.Lock()
	defer l.p.mu.Unlock()
	now := l.p.o.Now()
	data := l.out.next(now)
	if data != nil && len(l.out.sent) == 1 {
		l.waiting, l.idleBefore = now, min(now.Sub(l.heard), heartbeatInterval)
	}
	return data
}

// Progress records that the holder is still at work on its next response. Unless the holder syncs each
// message, a publish waits for its disk no longer than responseTimeout, even behind a heartbeat.
func (l *Link) Progress() {
	l.p.mu.Lock()
	defer l.p.mu.Unlock()
	if l.out.groupCommit || !l.out.heartbeatDelaysMessages() {
		l.waiting, l.idleBefore = l.p.o.Now(), 0
	}
}

// Receive handles a response, and takes ownership of it. Responses arrive in the order of their requests, and each
// acknowledges its request's messages. Receive does no I/O, and leaves the further steps of the merge to Work.
func (l *Link) Receive(response []byte) {
	// The header is the request's 8-byte number and a byte of flags.
	hasHeader := len(response) >= responseHeader
	if hasHeader && response[8]&flagHung != 0 {
		// holderHangs is deferred, because it may end the link, which would abandon the request that is answered.
		defer l.holderHangs()
	}
	if hasHeader && binary.BigEndian.Uint64(response) == 0 { // a progress report, which answers no request
		l.Progress()
		return
	}

	p := l.p
	p.mu.Lock()
	defer p.mu.Unlock()
	var req *request
	if hasHeader {
		req = l.out.answered(binary.BigEndian.Uint64(response))
	}
	if req == nil {
		l.end(errors.New("received a response that matches no request"))
		return
	}
	defer close(req.done) // releases the publishers, once req has its result

	l.heard = p.o.Now()
	l.waiting, l.idleBefore = l.heard, 0
	l.position = max(l.position, req.position)
	req.replicated = l.recorded() // a copy that the registry does not know may never fail over

	// The replica begins no failover during a session, unless this nsqd requests a hand-over. A response on the main
	// link therefore rules out an unexpected failover since the greeting, and can end a fence.
	if l == p.streaming() {
		p.confirmLink(l, req.sent)
	}

	// req may have held back the next request: because maxInFlight were unanswered, or because a group commit
	// waits for each request with messages.
	if len(l.out.sent) == maxInFlight-1 || (l.out.groupCommit && req.bodies > 0) {
		signal(l.urgent)
	}
	l.applyResponse(req, response[8], response[responseHeader:])
}

// applyResponse advances the link according to the response to req, and wakes Work. p.mu is held.
func (l *Link) applyResponse(req *request, flags byte, payload []byte) {
	p := l.p
	wasProvisional := l.provisional
	l.provisional = flags&flagProvisional != 0
	pending := flags&flagPending != 0

	// A refusal comes first, because a refused requestSync must not count as a verification.
	switch h := l.handOver; {
	case flags&flagRefused != 0:
		l.noteRefusals(req, payload)
	case req == l.last: // the holder has trimmed or deleted its copy, so this read-only link ends
		l.trimmed()
	case req.kind == requestHandOff: // h is not nil, because Primary.HandOver sets it before it sends this request
		h.accepted = true
		if pending { // the holder has begun its import
			h.pending = true
		} else {
			// The holder has nothing to import, so the hand-over ends here.
			p.left, p.handedOver = true, true
		}
	case h != nil && h.accepted:
		// During a hand-over, a response of any kind reports whether the holder's import is still pending. Work ends
		// the hand-over after the import, because dropping the messages from this disk needs I/O.
		h.pending = pending
	case req.kind == requestHello, req.kind == requestFetch: // Work handles the payload
		l.reply = payload
		if l == p.move.next { // the target of a move has accepted the greeting, so StepConfig can have it recorded
			signal(p.wakeConfig)
		}
	case req.kind == requestSync: // the replica has confirmed that it has every unfinished message, and has synced
		l.phase = synced
		l.covered = l.covering
		l.covering, l.syncSize = nil, 0
		l.refused = nil
		p.linkSynced(l)
	case l.phase == synced && l.provisional == wasProvisional:
		// On a synced link, an ordinary acknowledgement gives Work nothing to do. Any other acknowledgement wakes it:
		// before the sync, a paused scan may continue, and a changed flagProvisional may let it apply finishes.
		return
	}
	signal(l.workable)
}

// recorded reports whether the holder is the replica or the joining replica. p.mu is held.
func (l *Link) recorded() bool {
	return l.p.records(l.holder.ID)
}

// Tick ends the link if the holder is unresponsive or far behind, and queues heartbeats.
func (l *Link) Tick() {
	l.p.mu.Lock()
	defer l.p.mu.Unlock()
	now := l.p.o.Now()
	unanswered := len(l.out.sent) > 0
	// A response is overdue well before the link times out. l.suspected marks the wait that was already handled.
	newlyOverdue := unanswered && now.Sub(l.waiting) > heartbeatInterval && !l.suspected.Equal(l.waiting)
	// The holder reports only in responses, so a heartbeat is due at each Tick while this nsqd waits for a report:
	// that provisional finishes are final, that a hand-over is complete, or whether the holder's disk has stalled
	// together with this nsqd's.
	polling := l.provisional || l.handOver != nil || l.p.hasStalled(now)
	heartbeatDue := polling || now.Sub(l.heard) >= heartbeatInterval

	// The reasons to end the link come first, because they make the other cases pointless.
	switch {
	case l.phase == ended:
	case unanswered && l.silence(now) > responseTimeout:
		l.end(errNoResponse)
	case l.out.bytes-l.out.bodies > maxBehind+l.syncSize:
		// Message bodies are exempt, because their writers wait and the scan pauses. A pending requestSync raises the
		// limit by the bytes that were queued with it (syncSize), because these include the whole ledger.
		l.end(fmt.Errorf("the replica is %d MB behind", l.out.bytes>>20))
	case newlyOverdue:
		// The primary prepares for a timeout. StepConfig reads the record again, and so finds a working nsqlookupd
		// if one has failed together with the holder. StepLinks may select the holder's successor.
		l.suspected = l.waiting
		l.p.registry.refreshed = time.Time{}
		signal(l.p.wakeConfig)
		signal(l.p.wakeLinks)
	case heartbeatDue && l.out.bytes == 0: // a queued or unanswered request serves as a heartbeat too
		l.send(requestRecords, nil)
	}
	if l.reverificationDue() { // the holder has refused a topic, and Work regularly checks whether it still does
		signal(l.workable)
	}
}

// silence returns how long the holder has owed a response. p.mu is held.
//
// While required publishes wait, the idle time before the request counts too. Otherwise, an idle primary would
// be the last to notice a lost zone, and that zone's publishers would wait for it. This applies only to a
// holder that syncs each message, because no other reports its progress.
func (l *Link) silence(now time.Time) time.Duration {
	p := l.p
	publishesWait := p.o.Required && l == p.streaming() && l.position < p.position
	if publishesWait && l.out.groupCommit {
		return now.Sub(l.waiting) + l.idleBefore
	}
	return now.Sub(l.waiting)
}

// send queues a request of its own. p.mu is held.
func (l *Link) send(kind requestKind, payload []byte) *request {
	signal(l.urgent)
	return l.out.send(kind, payload)
}

// Fail ends the link.
func (l *Link) Fail(err error) {
	l.p.mu.Lock()
	defer l.p.mu.Unlock()
	l.end(err)
}

// end is Fail with p.mu held.
func (l *Link) end(err error) {
	if l.phase == ended {
		return
	}
	l.p.switchFrom(l)
	was := l.phase
	l.phase = ended
	l.out.abandon()
	close(l.done)
	l.p.linkEnded(l, was, err)
}
