package replication

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/idset"
)

const (
	// MaxHello bounds the size of a session's first request, in bytes.
	MaxHello = 4 << 10
	// RequestOverhead bounds the size of later requests in bytes, excluding their largest message.
	RequestOverhead = 1 << 20
)

// A Session is a holder's side of one Link. It is used by one goroutine.
type Session struct {
	r     *Replica
	allow func(topic string) error
	copy  *heldCopy // nil before the greeting
	hello hello
	last  uint64 // number of the last request
	pulse pulse

	informed      bool   // the greeting was not provisional, so the primary applies its finishes
	gap           bool   // messages were refused since the last requestSync
	handedOver    uint64 // the copy's session number when this session accepted a hand-over; 0 before that
	handedNothing bool   // the copy was empty then

	classes sizeClasses // of the messages in the first requestFetch; nil before it
}

// NewSession returns a session for a new connection. allow returns an error unless the client may
// publish to a topic.
func (r *Replica) NewSession(allow func(topic string) error) *Session {
	return &Session{r: r, allow: allow}
}

// Greeted reports whether the session has accepted its first request.
func (s *Session) Greeted() bool { return s.copy != nil }

// Handle returns the response to a request, which it does not retain. An error is a *wire.Error,
// after which the connection must be closed.
func (s *Session) Handle(request []byte) ([]byte, error) {
	s.last++
	if len(request) < requestHeader || binary.BigEndian.Uint64(request[1:]) != s.last {
		return nil, refusal(errors.New("the request is truncated or out of order"))
	}
	kind, payload := requestKind(request[0]), request[requestHeader:]
	response := append(binary.BigEndian.AppendUint64(nil, s.last), 0)
	var err error
	if s.copy == nil {
		response, err = s.greet(response, kind, payload)
	} else {
		response, err = s.serve(response, kind, payload)
	}
	s.pulse.beat(s.r.o.Now(), time.Time{})
	if err != nil {
		return nil, refusal(err)
	}
	return s.flagStall(response), nil
}

// Close ends the session. byPeer means that the primary closed the connection.
func (s *Session) Close(byPeer bool) {
	if c := s.copy; c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.session == s {
			c.endSession(byPeer)
		}
	}
}

// greet handles the first request. It makes this session the copy's only one, and appends the summary to response.
func (s *Session) greet(response []byte, kind requestKind, payload []byte) ([]byte, error) {
	if err := s.readHello(kind, payload); err != nil {
		return nil, err
	}

	h, o := &s.hello, s.r.o
	s.pulse.beat(o.Now(), o.Now().Add(greetingTime)) // acquire may wait for a batch of an import
	c := s.r.acquire(h.Primary, true)
	defer c.mu.Unlock()
	defer c.publish()
	if err := s.admit(c); err != nil {
		return nil, err
	}

	// The primary has given up any earlier session. Even a refused greeting shows that it is alive; see orphaned.
	c.endSession(false)
	c.contact = o.Now()
	errFull := s.checkRoom(c)
	if !h.ReadOnly { // a read-only session adds nothing, so a draining or full nsqd accepts it
		if err := cmp.Or(s.r.accepting(), errFull); err != nil {
			return nil, err
		}
		if err := s.beginWriting(c); err != nil {
			return nil, err
		}
	} else if c.facts.Importing || c.facts.HandedOver { // the primary is back, and delivers the rest
		if err := c.update(func(f *copyFacts) { f.Importing, f.HandedOver = false, false }); err != nil {
			return nil, err
		}
	}

	s.pulse.beat(o.Now(), time.Time{})
	s.copy, c.session = c, s
	c.heard = o.Now()
	c.supervision.problem = ""
	c.supervision.primaryDown = false
	s.informed = !c.facts.Provisional
	c.flag(response)
	return s.appendSummary(response, errFull != nil), nil
}

// readHello decodes the first request into s.hello. It returns the refusals that do not depend on the copy.
func (s *Session) readHello(kind requestKind, payload []byte) error {
	h, o := &s.hello, s.r.o
	switch {
	case kind != requestHello, json.Unmarshal(payload, h) != nil, !replicaset.ValidID(h.Primary), h.Key == "":
		return errors.New("the first request is not a valid greeting")
	case h.Revision < revision:
		return TooOld(h.Address)
	case h.To != "" && h.To != o.ID:
		return errors.New("another nsqd has this address now")
	case h.Primary == o.ID:
		return errors.New("this nsqd has the same ID (copies.id); was a data path copied?")
	case o.diskHangs(): // see stall.go
		return datadir.ErrHung
	}
	return nil
}

// appendSummary appends the summary of the copy to response. full means that the copy has no room for the stream,
// which only a read-only session survives. copy.mu is held.
func (s *Session) appendSummary(response []byte, full bool) []byte {
	c := s.copy
	o := s.r.o
	own := summary{Holder: o.ID, Session: c.facts.Session, Taken: c.facts.Taken, Revision: revision, SyncWrites: o.SyncWrites, Retains: true}
	if c.store == nil { // a read-only session without a copy
		c.supervision.released = full // no new copy fits, so decide removes this nsqd from the record
		return appendWithHeader(response, own)
	}

	if full {
		own.Full = true
		// Surplus is only a request. The primary releases the copy after it has read all of its own messages.
		protectsNoPublish := c.facts.Partial && !s.hello.Required
		own.Surplus = protectsNoPublish || c.store.ledger.count() == 0 || c.yields(&s.hello)
		if !c.tight { // the lower tolerance for waste calls for a new search for segments to compact
			c.tight = true
			c.store.finishes = true
		}
	}
	return c.store.ledger.appendTo(appendWithHeader(response, own), recordQueue, recordFinish, recordUnfinished)
}

// checkRoom returns an error unless the copy can hold the primary's messages. c.mu is held.
func (s *Session) checkRoom(c *heldCopy) error {
	size := c.size.Load()
	return s.r.checkRoom(size, max(s.hello.Bytes, size))
}

// admit returns an error unless the client may use the copy. A session can read and finish every message, so the
// client must have the permissions for their topics, and must be the primary that has sent them. c.mu is held.
func (s *Session) admit(c *heldCopy) error {
	if c.deleted { // there is nothing to protect
		return nil
	}
	if c.store == nil {
		if c.diskProblem != "" { // waiting would not help, so the primary is to try another nsqd
			return errors.New(c.diskProblem)
		}
		return busy("this nsqd is loading its copy")
	}

	for _, queue := range c.store.ledger.names() {
		if !c.store.ledger[queue].unfinished.Empty() { // an empty queue has no message to read or finish
			if err := s.allow(topicOf(queue)); err != nil {
				return err
			}
		}
	}

	// A copy without messages and without a session accepts a new key, so that a primary that has lost copies.key is
	// not locked out. A copy has no key to compare if it was converted from format 1 or has lost its facts.
	known := c.facts.KeyHash
	guarded := known != "" && (c.store.ledger.count() > 0 || c.session != nil)
	if guarded && subtle.ConstantTimeCompare([]byte(known), []byte(hashKey(s.hello.Key))) != 1 {
		// This process can never merge the copy. If the registry names it as the primary, no other process will either,
		// so this nsqd then delivers the messages itself (heldCopy.decideBeforeFailover).
		c.supervision.stranger = s.hello.Instance
		return errors.New("the copy belongs to an nsqd with the same ID and another copies.key")
	}
	// A process may replace its own session. A restarted one retries until its predecessor's session has timed out.
	if other := c.session; other != nil && other.hello.Instance != s.hello.Instance {
		return busy(otherProcessText)
	}
	return s.checkLineage(c)
}

func hashKey(key string) string {
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}

// beginWriting gives the copy a new session number, which voids every earlier permission to delete
// it. c.mu is held.
func (s *Session) beginWriting(c *heldCopy) error {
	h := &s.hello
	var highest uint64
	if c.store != nil {
		highest = c.store.ledger.highestNumber()
	}
	err := c.create(func(f *copyFacts) {
		*f = copyFacts{
			KeyHash: hashKey(h.Key), Session: s.r.o.Random(), Instance: h.Instance, Address: h.Address, Epoch: h.Epoch,
			TakeoverAfter: h.TakeoverAfter, Taken: f.Taken, Provisional: f.Provisional, Moved: f.Moved,
			TakeoverAfterStop: h.TakeoverAfterStop, Renews: true, Partial: (c.deleted || f.Partial) && !h.Required,
			Lineage: f.Lineage.extend(h.Lineage, highest),
		}
	})
	if err == nil {
		c.completeness = replicaset.Incomplete
		c.began = s.r.o.Now()
		c.supervision = supervision{}
	}
	return err
}

// flag sets the flags of a response. mu is held.
func (c *heldCopy) flag(response []byte) {
	if c.facts.Provisional {
		response[8] |= flagProvisional
	}
}

// serve handles a request after the greeting. It completes response, which has only its header so far.
func (s *Session) serve(response []byte, kind requestKind, payload []byte) ([]byte, error) {
	now := s.r.o.Now()
	// During a hand-over, the primary polls with heartbeats, which are empty requestRecords. While the import
	// advances, they are answered without copy.mu, because the import holds that mutex for a long time. The copy's
	// facts need that mutex too, so flagProvisional is always set here. The payload is not examined, because a
	// session stores nothing after its hand-over.
	if kind == requestRecords && s.awaitsImport(now) {
		response[8] |= flagPending | flagProvisional
		return response, nil
	}
	// A request that waits for the disk must not time out. s.pulse.beat therefore has progress reports sent to the
	// primary for up to syncTime. Without SyncWrites, records get no reports, even if they wait for copy.mu.
	mayWaitForDisk := kind != requestRecords || // the other kinds read, sync or delete the copy
		s.r.o.SyncWrites || // the records may be synced before the response
		len(payload) == 0 // a heartbeat does no I/O, but can wait for copy.mu during the I/O of StepDisk
	if mayWaitForDisk {
		s.pulse.beat(now, now.Add(syncTime))
	}

	all, err := decodeRecords(payload)
	if err != nil {
		return nil, err
	}
	records, refused, err := s.authorize(all)
	if err != nil {
		return nil, err
	}
	// s.authorize has dropped the records of topics that the client may not publish to. The store writes the payload
	// as it is, so the payload must omit them too.
	if len(records) < len(all) {
		payload = encodeRecords(records)
	}

	c := s.copy
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flag(response) // tells the primary whether the finishes of a failover are still provisional

	// This answers the polls for which awaitsImport was false. It precedes the check of c.session, which an accepted
	// hand-over has cleared.
	if s.handedOver != 0 && kind == requestRecords {
		return response, s.reportHandOver(response)
	}
	if c.session != s { // this session has timed out or was replaced, so the primary must greet again
		return nil, busy("the session has ended")
	}

	c.heard, c.contact = now, now
	switch {
	case kind == requestFetch && c.store != nil: // only a read-only session can lack a store, and s.trim refuses its fetch
		return s.fetch(response, records)
	case s.hello.ReadOnly:
		return response, s.trim(kind, records)
	}
	return s.serveStream(response, kind, payload, records, refused)
}

// serveStream handles a request of a main link, and completes response. The parameter refused lists the topics that
// the client may not publish to, and is nil if there are none. The caller has removed the messages of those topics from
// records and from payload, which is the encoding of records. A copy that has missed any message counts as incomplete
// until it is verified again. copy.mu is held.
func (s *Session) serveStream(response []byte, kind requestKind, payload []byte, records []record, refused refusals) ([]byte, error) {
	c := s.copy
	if refused != nil {
		s.gap = true
		c.completeness = replicaset.Incomplete
	}
	// A requestSync also reports earlier refusals, so that the primary does not take the copy as in sync.
	if refused != nil || (kind == requestSync && s.gap) {
		response[8] |= flagRefused
	}

	err := s.r.accepting() // a failed or draining replica acknowledges nothing (invariant 3)
	// If this nsqd's own publishes are running out of disk space, errCrowded asks the primary to give up a large copy.
	// A primary whose greeting says that it requires a second copy is not asked.
	if err == nil && c.yields(&s.hello) {
		err = errCrowded
	}
	if err == nil {
		err = s.write(kind, payload, records)
	}
	if err == nil && kind == requestHandOff {
		err = s.acceptHandOver(response)
	}
	if err != nil { // the copy may have missed records, and only the merge of a new session can supply them
		c.completeness = replicaset.Incomplete
		c.endSession(false)
		return response, err
	}

	if refused != nil {
		text, _ := json.Marshal(refused) // cannot fail
		response = append(response, text...)
	}
	return response, nil
}

// trim handles a request of a read-only session, which can only shrink the copy. copy.mu is held.
func (s *Session) trim(kind requestKind, records []record) error {
	c := s.copy
	adds := slices.ContainsFunc(records, func(r record) bool { return r.kind != recordFinish && r.kind != recordQueue })
	switch {
	case kind == requestRecords && len(records) == 0:
		return nil
	case c.store == nil, adds, kind != requestRecords && kind != requestRelease:
		return errors.New("the session is read-only")
	}
	defer c.publish()
	if kind == requestRelease {
		return c.release("deleting the copy of another nsqd's messages for lack of disk space; its primary has all of them")
	}
	if err := c.shrink(records); !datadir.IsFull(err) {
		return err
	}
	return nil
}

// write stores the records of a request, whose encoding is payload, and syncs the copy if the response promises
// that. The primary takes a success as the acknowledgement of these messages (invariant 1). copy.mu is held.
func (s *Session) write(kind requestKind, payload []byte, records []record) error {
	c := s.copy
	// The primary relies on the whole copy after these requests, and not only on their own records.
	vouches := kind == requestSync || kind == requestLeave || kind == requestHandOff
	if kind != requestRecords && !vouches {
		return fmt.Errorf("unknown request type %d: the primary runs a later version", kind)
	}
	// A primary that restores messages from this copy also streams them back. They are not stored a second time.
	if slices.ContainsFunc(records, c.store.ledger.repeats) {
		records = slices.DeleteFunc(records, c.store.ledger.repeats)
		payload = encodeRecords(records)
	}

	// Only messages must reserve disk space. Finishes must reach a full copy, because they free its space.
	if slices.ContainsFunc(records, func(r record) bool { return r.kind == recordPut }) {
		if err := c.reserve(int64(len(payload))); err != nil {
			return err
		}
		defer c.consume(int64(len(payload)))
	}
	var passed []record
	if !s.r.o.SyncWrites { // otherwise the messages of all earlier requests are synced
		passed, records, payload = c.store.splitPassed(records, payload)
	}
	if err := c.store.append(payload, records); err != nil {
		return err
	}
	c.store.notePassed(passed)
	if len(payload) > 0 { // a heartbeat writes no entry
		c.size.Add(int64(entryHeader + len(payload)))
	}
	// The copy must have each message that a recordUnfinished lists, counting those that were just appended.
	if err := c.verify(records); err != nil {
		return err
	}
	if c.store.unsynced >= syncBytes { // StepDisk syncs the copy
		signal(s.r.wakeDisk)
	}

	// With SyncWrites, messages and changes of queues are synced before the response. The loss of a finish or a
	// requeue causes at most a duplicate, so these records wait for the regular sync in StepDisk.
	essential := slices.ContainsFunc(records, func(r record) bool { return r.kind == recordPut || r.kind == recordQueue })
	if vouches {
		return s.commit(kind)
	}
	if s.r.o.SyncWrites && essential {
		c.store.fillAhead()
		return s.commit(kind)
	}
	// c.publish updates the copy's status, and visits every queue for that. With many queues, that cost is paid only
	// for a request that has stored nothing, which is normally the heartbeat of an idle link.
	if len(c.store.ledger) <= fewQueues || len(records) == 0 {
		c.publish()
	}
	return nil
}

// verify returns an error if the copy lacks a message that records list as unfinished; see Link.mark. The primary
// then connects again, and its merge sends that message. mu is held.
func (c *heldCopy) verify(records []record) error {
	for _, r := range records {
		if r.kind != recordUnfinished {
			continue
		}
		if missing := c.store.ledger.account(r.queues[0]).unknown(idset.Of(r.keys...)); !missing.Empty() {
			return busy(fmt.Sprintf("the copy lacks %d messages of %s", missing.Count(), r.queues[0]))
		}
	}
	return nil
}

// commit syncs the copy, and then records what a request of the given kind has established. A requestRecords
// establishes nothing, and Session.acceptHandOver records a requestHandOff. copy.mu is held.
func (s *Session) commit(kind requestKind) error {
	c := s.copy
	// After every kind but requestRecords, the primary relies on the whole copy. An fsync also succeeds for a removed
	// file, so the files are checked too.
	err := c.sync()
	if err == nil && kind != requestRecords {
		err = c.store.check()
	}
	if err != nil {
		c.invalidate(err)
		return err
	}

	defer c.publish()
	switch kind {
	case requestSync:
		return s.recordInSync()
	case requestLeave:
		whole := c.completeness == replicaset.Complete
		return c.update(func(f *copyFacts) { f.Left, f.Whole = true, whole })
	}
	return nil
}

// recordInSync records that the copy is in sync after a requestSync, unless the copy lacks refused messages. copy.mu
// is held.
func (s *Session) recordInSync() error {
	c := s.copy
	if s.gap { // the response reports the refusals, so the next requestSync counts only later ones
		s.gap = false
		return nil
	}
	c.completeness = replicaset.Complete

	// The fact Taken means that the primary may still have messages that were removed here. If the finishes in this
	// session's greeting were final (s.informed), the primary has dropped those messages before this request.
	stillTaken := c.facts.Taken && !s.informed
	// The fact Partial means that the copy was never in sync, which is no longer true.
	if stillTaken == c.facts.Taken && !c.facts.Partial {
		return nil // no fact changes, so the file need not be written
	}
	return c.update(func(f *copyFacts) { f.Taken, f.Partial = stillTaken, false })
}

// fewQueues is the number of queues up to which the status is updated with every request. Beyond
// it, StepDisk updates it.
const fewQueues = 64

// fetchLimit bounds the messages in a response, in bytes, so that a slow link carries it in time.
const fetchLimit = 1 << 20

// fetch appends some of the wanted messages to response, starting with small queues. copy.mu is held.
func (s *Session) fetch(response []byte, records []record) ([]byte, error) {
	wanted := make(ledger)
	for _, r := range records {
		wanted.apply(r)
	}

	store := s.copy.store
	wanted = store.available(wanted)
	if s.classes == nil {
		s.classes = store.classify(wanted)
	}
	batches, err := store.read(s.classes.smallest(wanted), fetchLimit)
	if err != nil {
		s.copy.invalidate(err)
		return nil, err
	}
	for _, b := range firstBytes(batches, fetchLimit) {
		response = putRecord(b).appendTo(response)
	}
	return response, nil
}
