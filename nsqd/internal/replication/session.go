package replication

import (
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
	last  uint64    // number of the last request
	heard time.Time // guarded by copy.mu

	informed bool // the greeting was not provisional, so the primary applies its finishes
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
	if s.last++; len(request) < requestHeader || binary.BigEndian.Uint64(request[1:]) != s.last {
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
	if err != nil {
		return nil, refusal(err)
	}
	return response, nil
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

// greet handles the first request, and appends the summary to response.
func (s *Session) greet(response []byte, kind requestKind, payload []byte) ([]byte, error) {
	h, o := &s.hello, s.r.o
	switch {
	case kind != requestHello, json.Unmarshal(payload, h) != nil, !replicaset.ValidID(h.Primary), h.Key == "":
		return nil, errors.New("the first request is not a valid greeting")
	case h.To != "" && h.To != o.ID:
		return nil, errors.New("another nsqd has this address now")
	case h.Primary == o.ID:
		return nil, errors.New("this nsqd has the same ID (copies.id); was a data path copied?")
	case o.Legacy != nil && o.Legacy.Converting(h.Primary):
		return nil, busy("this nsqd is converting its copy from an earlier version")
	}
	c := s.r.acquire(h.Primary, true)
	defer c.mu.Unlock()
	defer c.publish()
	if err := s.admit(c); err != nil {
		return nil, err
	}
	c.endSession(false)
	c.contact = o.Now()
	if !h.ReadOnly {
		if err := s.beginWriting(c); err != nil {
			return nil, err
		}
	} else if c.facts.Importing || c.facts.HandedOver { // the primary is back, and delivers the rest
		if err := c.update(func(f *copyFacts) { f.Importing, f.HandedOver = false, false }); err != nil {
			return nil, err
		}
	}
	s.copy, s.heard, c.session, c.heard, c.problem = c, c.contact, s, c.contact, ""
	s.informed = !c.facts.Provisional
	c.flag(response)
	response = appendWithHeader(response, summary{Holder: o.ID, Session: c.facts.Session, Taken: c.facts.Taken})
	if c.store == nil { // a read-only session without a copy
		return response, nil
	}
	return c.store.ledger.appendTo(response, recordQueue, recordFinish, recordUnfinished), nil
}

// admit returns an error unless the client may use the copy. c.mu is held.
func (s *Session) admit(c *heldCopy) error {
	if c.deleted {
		return nil
	}
	if c.store == nil {
		if c.diskProblem != "" {
			return errors.New(c.diskProblem)
		}
		return busy("this nsqd is loading its copy")
	}
	for _, queue := range c.store.ledger.names() {
		if !c.store.ledger[queue].unfinished.Empty() {
			if err := s.allow(topicOf(queue)); err != nil {
				return err
			}
		}
	}
	guarded := c.facts.KeyHash != "" && (c.store.ledger.count() > 0 || c.session != nil)
	if known := c.facts.KeyHash; guarded && subtle.ConstantTimeCompare([]byte(known), []byte(hashKey(s.hello.Key))) != 1 {
		c.stranger = s.hello.Instance
		return errors.New("the copy belongs to an nsqd with the same ID and another copies.key")
	}
	if other := c.session; other != nil && other.hello.Instance != s.hello.Instance {
		return busy("another connected nsqd has the same ID (copies.id); was a data path copied?")
	}
	return nil
}

func hashKey(key string) string {
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}

// beginWriting gives the copy a new session number, which voids every earlier permission to delete
// it. c.mu is held.
func (s *Session) beginWriting(c *heldCopy) error {
	if err := s.r.accepting(); err != nil {
		return err
	}
	h := &s.hello
	err := c.create(func(f *copyFacts) {
		*f = copyFacts{
			KeyHash: hashKey(h.Key), Session: s.r.o.Random(), Instance: h.Instance, Address: h.Address, Epoch: h.Epoch,
			TakeoverAfter: h.TakeoverAfter, Taken: f.Taken, Provisional: f.Provisional, Moved: f.Moved,
		}
	})
	if err == nil {
		c.completeness, c.began, c.supervision = replicaset.Incomplete, s.r.o.Now(), supervision{}
	}
	return err
}

// flag sets the flags of a response. mu is held.
func (c *heldCopy) flag(response []byte) {
	if c.facts.Provisional {
		response[8] |= flagProvisional
	}
}

// serve handles a request after the greeting.
func (s *Session) serve(response []byte, kind requestKind, payload []byte) ([]byte, error) {
	records, err := decodeRecords(payload)
	if err != nil {
		return nil, err
	}
	if payload, records, err = s.authorize(payload, records); err != nil {
		return nil, err
	}
	c := s.copy
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.session != s {
		return nil, busy("the session has ended")
	}
	now := s.r.o.Now()
	s.heard, c.heard, c.contact = now, now, now
	c.flag(response)
	switch {
	case kind == requestFetch && c.store != nil:
		return s.fetch(response, records)
	case s.hello.ReadOnly && kind == requestRecords && len(records) == 0:
		return response, nil
	case s.hello.ReadOnly:
		return nil, errors.New("the session is read-only")
	}
	if err = s.r.accepting(); err == nil {
		err = s.write(kind, payload, records)
	}
	if err != nil {
		c.completeness = replicaset.Incomplete
		c.endSession(false)
	}
	return response, err
}

// authorize returns the records that the client may store. The client needs no permission for a
// topic without messages, whose other records are dropped.
func (s *Session) authorize(payload []byte, records []record) ([]byte, []record, error) {
	var allowed string // the last topic that was allowed
	var refused error
	kept := slices.DeleteFunc(slices.Clone(records), func(r record) bool {
		for _, queue := range r.queues {
			if topicOf(queue) == allowed {
				continue
			}
			if err := s.allow(topicOf(queue)); err != nil {
				if r.kind == recordPut || r.kind == recordUnfinished {
					refused = err
				}
				return true
			}
			allowed = topicOf(queue)
		}
		return false
	})
	if refused != nil || len(kept) == len(records) {
		return payload, records, refused
	}
	return encodeRecords(kept), kept, nil
}

// write handles a request that changes the copy. copy.mu is held.
func (s *Session) write(kind requestKind, payload []byte, records []record) error {
	c := s.copy
	if kind != requestRecords && kind != requestSync && kind != requestLeave && kind != requestHandOff {
		return fmt.Errorf("unknown request type %d: the primary runs a later version", kind)
	}
	if slices.ContainsFunc(records, c.store.ledger.repeats) { // the primary has restored them from this copy
		records = slices.DeleteFunc(records, c.store.ledger.repeats)
		payload = encodeRecords(records)
	}
	if err := c.store.append(payload, records); err != nil {
		return err
	}
	for _, r := range records {
		if r.kind != recordUnfinished {
			continue
		}
		if missing := c.store.ledger.account(r.queues[0]).unknown(idset.Of(r.keys...)); !missing.Empty() {
			return busy(fmt.Sprintf("the copy lacks %d messages of %s", missing.Count(), r.queues[0]))
		}
	}
	if c.store.unsynced >= syncBytes {
		signal(s.r.wakeDisk)
	}
	if kind == requestRecords && (!s.r.o.SyncWrites || len(records) == 0) {
		if len(c.store.ledger) <= fewQueues || len(records) == 0 {
			c.publish()
		}
		return nil
	}
	err := c.sync()
	if err == nil && kind != requestRecords {
		err = c.store.check()
	}
	if err != nil {
		c.invalidate(err)
		return err
	}
	defer c.publish()
	whole := c.completeness == replicaset.Complete
	switch kind {
	case requestSync:
		c.completeness = replicaset.Complete
		if c.facts.Taken && s.informed {
			return c.update(func(f *copyFacts) { f.Taken = false })
		}
	case requestLeave:
		return c.update(func(f *copyFacts) { f.Left, f.Whole = true, whole })
	case requestHandOff:
		if err := c.update(func(f *copyFacts) { f.HandedOver, f.Whole = true, whole }); err != nil {
			return err
		}
		c.endSession(true)
	}
	return nil
}

// fewQueues is the number of queues up to which the status is updated with every request. Beyond
// it, StepDisk updates it.
const fewQueues = 64

// fetch appends some of the wanted messages to response. copy.mu is held.
func (s *Session) fetch(response []byte, records []record) ([]byte, error) {
	wanted := make(ledger)
	for _, r := range records {
		wanted.apply(r)
	}
	batches, err := s.copy.store.read(wanted)
	if err != nil {
		s.copy.invalidate(err)
		return nil, err
	}
	for _, b := range batches {
		response = putRecord(b).appendTo(response)
	}
	return response, nil
}
