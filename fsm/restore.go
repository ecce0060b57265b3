package fsm

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"nsqraft/fsm/fsmpb"
)

// Restore reads and validates a complete snapshot, and then replaces the registry's state with
// it. On error the registry is unchanged.
func (r *Registry) Restore(rd io.Reader) error {
	sr, header, err := newSnapshotReader(rd)
	if err != nil {
		return err
	}
	return r.restore(sr, header)
}

func (r *Registry) restore(sr *snapshotReader, header *fsmpb.SnapshotHeader) error {
	s, err := readState(sr, header)
	if err != nil {
		return err
	}
	r.state = *s
	r.publish()
	return nil
}

// A restorer builds a state from the records of a snapshot, whose order snapshot.go describes.
//
// The code that applies mutations trusts the registry's invariants, and could panic or diverge on a state
// that violates them. A restorer therefore checks that keys ascend, that references resolve and that those
// invariants hold. Ascending keys also rule out duplicates.
//
// A snapshot omits what can be derived, such as producers, counts and session.topics. A restorer rebuilds
// those, and adds the hash of each element to state.facts. finish compares the sum with the stored hash.
// After an error, the incomplete state is discarded.
type restorer struct {
	state
	version          uint32                          // of the snapshot
	kind             int                             // kind of the last record; see incarnationKind
	sessions         []restoredSession               // in snapshot order
	opened           map[*producer][]restoredSession // the same sessions, by producer
	lastIncarnation  *incarnation
	lastName         string // of the last topic
	lastPair         string // pairKey of the last deletion
	needsLifeCycle   bool   // a topic has state that requires EnableLifeCycle
	needsAbandonment bool   // a channel is abandoned
}

// A restoredSession is a session with the references that later records need.
type restoredSession struct {
	*session
	of       *producer
	position uint32 // among the producer's sessions
}

// readState reads the records after the header.
func readState(sr *snapshotReader, header *fsmpb.SnapshotHeader) (*state, error) {
	r := &restorer{state: emptyState(), version: header.GetVersion(), opened: make(map[*producer][]restoredSession)}
	r.index = header.GetIndex()
	r.term = header.GetTerm()
	r.topicsChanged = r.index
	r.nodesChanged = r.index
	for {
		before := sr.position
		rec, err := sr.next()
		if err != nil {
			return nil, before.wrapError(err)
		}
		if err := r.add(rec, before.records); err != nil {
			return nil, before.wrapError(fmt.Errorf("%w: %w", ErrCorruptSnapshot, err))
		}
		if rec.GetTrailer() != nil {
			break
		}
	}
	if err := sr.end(); err != nil {
		return nil, sr.wrapError(err)
	}
	return &r.state, nil
}

// The kinds of records, in their order.
const (
	incarnationKind = iota
	sessionKind
	topicKind
	deletionKind
	replicaSetKind
	trailerKind
)

// add validates one record and adds its content to the state. count is the number of records before it,
// which the trailer must confirm.
//
// A record refers only to records of earlier kinds: a session to its incarnation, and a topic to its
// sessions. Each case therefore first enforces the order of the kinds. The header was read before, so a
// second one is an error.
func (r *restorer) add(rec *fsmpb.SnapshotRecord, count uint64) error {
	switch k := rec.GetKind().(type) {
	case *fsmpb.SnapshotRecord_Node:
		if err := r.beginKind(incarnationKind); err != nil {
			return err
		}
		return r.addIncarnation(k.Node)
	case *fsmpb.SnapshotRecord_Session:
		if err := r.beginKind(sessionKind); err != nil {
			return err
		}
		return r.addSession(k.Session)
	case *fsmpb.SnapshotRecord_Topic:
		if err := r.beginKind(topicKind); err != nil {
			return err
		}
		if err := r.addTopic(k.Topic); err != nil {
			return fmt.Errorf("topic %q: %w", k.Topic.GetName(), err)
		}
		return nil
	case *fsmpb.SnapshotRecord_Deletion:
		if err := r.beginKind(deletionKind); err != nil {
			return err
		}
		return r.addDeletion(k.Deletion)
	case *fsmpb.SnapshotRecord_ReplicaSet:
		if err := r.beginKind(replicaSetKind); err != nil {
			return err
		}
		return r.addReplicaSet(k.ReplicaSet)
	case *fsmpb.SnapshotRecord_Trailer:
		if err := r.beginKind(trailerKind); err != nil {
			return err
		}
		return r.finish(k.Trailer, count)
	}
	return fmt.Errorf("unexpected record type %T", rec.GetKind())
}

// beginKind checks that a record of this kind may come next, and completes the sessions after the
// last session record.
func (r *restorer) beginKind(kind int) error {
	if kind < r.kind {
		return fmt.Errorf("a record of kind %d after one of kind %d", kind, r.kind)
	}
	if r.kind <= sessionKind && kind > sessionKind {
		if err := r.finishSessions(); err != nil {
			return err
		}
	}
	r.kind = kind
	return nil
}

// addIncarnation adds one incarnation of a member, without its sessions. The records must be sorted by node
// and then by epoch, so that the last incarnation of each node is its newest.
func (r *restorer) addIncarnation(rec *fsmpb.SnapshotNode) error {
	id := rec.GetId()
	if id == "" {
		return fmt.Errorf("node record has no ID")
	}
	if last := r.lastIncarnation; last != nil {
		inOrder := id > last.node || (id == last.node && rec.GetEpoch() > last.epoch)
		if !inOrder {
			return fmt.Errorf("epoch %d of node %q comes after epoch %d of %q", rec.GetEpoch(), id, last.epoch, last.node)
		}
	}

	inc := &incarnation{
		node:       id,
		epoch:      rec.GetEpoch(),
		orphaned:   rec.GetOrphaned(),
		orphanedAt: rec.GetOrphanedAt(),
		sequence:   rec.GetSequence(),
		results:    make([]Result, len(rec.GetResults())),
		applied:    rec.GetIndex(),
	}

	// These are the results of the incarnation's last batch, which a duplicate of that batch receives. ResultOK and
	// ResultStale are the lowest and the highest valid code.
	for i, code := range rec.GetResults() {
		inc.results[i] = Result(code)
		if inc.results[i] < ResultOK || inc.results[i] > ResultStale {
			return fmt.Errorf("node %q has invalid result code %d", id, code)
		}
	}
	if inc.applied > r.index { // applied is the log index of the incarnation's last batch
		return fmt.Errorf("node %q wrote at index %d, after snapshot index %d", id, inc.applied, r.index)
	}
	// orphanedAt is a log index, so it cannot be after the snapshot. It must be 0 unless the incarnation is orphaned.
	// It may be 0 for an orphaned incarnation too, because older versions did not store it.
	if inc.orphanedAt > r.index || (inc.orphanedAt > 0 && !inc.orphaned) {
		return fmt.Errorf("node %q has invalid orphaning index %d in a snapshot at index %d (orphaned: %v)",
			id, inc.orphanedAt, r.index, inc.orphaned)
	}

	n, known := r.nodes.Get(id)
	if !known {
		n = &node{id: id}
		r.nodes.Load(id, n) // Load inserts a key, and is fast for ascending keys
	}
	inc.node = n.id // an equal string, whose memory the incarnations share
	n.incarnations = append(n.incarnations, inc)
	r.lastIncarnation = inc
	r.facts += inc.fact()
	return nil
}

// addSession adds one session to its incarnation, and creates its producer if necessary. finishSessions
// completes the producers.
func (r *restorer) addSession(rec *fsmpb.SnapshotSession) error {
	inc := r.incarnation(rec.GetNode(), rec.GetEpoch())
	if inc == nil {
		return fmt.Errorf("a session refers to unknown epoch %d of node %q", rec.GetEpoch(), rec.GetNode())
	}
	id := &SessionID{inc.node, inc.epoch, rec.GetSession()}
	if n := len(r.sessions); n > 0 && r.sessions[n-1].id.compare(*id) >= 0 {
		return fmt.Errorf("session %v comes after %v", id, r.sessions[n-1].id)
	}
	if rec.GetProducer() == nil {
		return fmt.Errorf("session %v has no producer", id)
	}

	name := ProducerID(rec.GetProducer())
	p, known := r.producers.Get(name)
	if !known {
		p = &producer{id: name}
		r.producers.Set(name, p)
		r.counts.Producers++
	}

	s := &session{
		id:       id,
		producer: p.id,
		info:     rec.GetProducer(),
		inactive: rec.GetInactive(),
		replayed: rec.GetReplayed(),
	}
	if err := s.aside.restore(rec.GetAside()); err != nil {
		return fmt.Errorf("session %v: %w", id, err)
	}
	r.facts += s.aside.facts(id)

	inc.sessions.Set(restored, id.Serial, s)
	if !s.inactive {
		p.active++
	}
	placed := restoredSession{s, p, rec.GetPlace()}
	r.sessions = append(r.sessions, placed)
	r.opened[p] = append(r.opened[p], placed)
	r.counts.Sessions++
	r.facts += s.fact()
	return nil
}

// finishSessions runs after the last session record. It gives each producer its sessions in the order in
// which they were opened, and checks the invariants that involve several sessions.
//
// The producers are independent of each other, so the iteration order of r.opened does not affect the restored state.
func (r *restorer) finishSessions() error {
	for p, sessions := range r.opened {
		// Snapshot version 1 allows a producer only one session in each incarnation. The sessions are still sorted
		// by node and epoch, so two of one incarnation would be adjacent.
		for i := range sessions[1:] {
			if a, b := sessions[i].id, sessions[i+1].id; r.version == 1 && sameIncarnation(a, b) {
				return fmt.Errorf("sessions %v and %v have the same node, epoch and producer", a, b)
			}
		}

		// The stored positions give the order of opening. They must count from 0 without a gap or a duplicate.
		slices.SortFunc(sessions, func(a, b restoredSession) int { return cmp.Compare(a.position, b.position) })
		for i, s := range sessions {
			if s.position != uint32(i) {
				return fmt.Errorf("session %v has position %d among its producer's sessions, expected %d", s.id, s.position, i)
			}
			p.sessions = append(p.sessions, s.id)
			p.info = s.info // the session that was opened last describes the producer
		}
		r.facts += p.fact()
	}

	// A member's next start orphans its earlier incarnations, and the registry removes such an incarnation with its
	// last session. Every incarnation but the newest must therefore be orphaned and have sessions.
	var err error
	r.nodes.Scan(func(_ string, n *node) bool {
		for _, inc := range n.incarnations {
			if inc != n.newest() && (!inc.orphaned || inc.sessions.Len() == 0) {
				err = fmt.Errorf("epoch %d of node %q is superseded, but is not orphaned or has no sessions", inc.epoch, inc.node)
			}
		}
		return err == nil
	})
	return err
}

// restored is the owner of the objects that a snapshot creates. No batch has this index.
const restored = 0

// addTopic adds one topic with its channels, registrations, expiry state and tombstones. The topics must be
// sorted by name, and all sessions must have been added.
func (r *restorer) addTopic(rec *fsmpb.SnapshotTopic) error {
	if r.topics.Len() > 0 && rec.GetName() <= r.lastName {
		return fmt.Errorf("out of order after topic %q", r.lastName)
	}
	// The channels must be sorted, and none may have the empty name, which stands for the topic itself. An empty name
	// would sort first.
	if !ascending(rec.GetChannels()) || (len(rec.Channels) > 0 && rec.Channels[0] == "") {
		return fmt.Errorf("channels are not in order")
	}
	// Declared has one element for each channel: the log index at which the channel was declared, or 0. The list is
	// omitted if no channel is declared, so a list of only zeros is invalid too.
	if n := len(rec.GetDeclared()); n > 0 && (n != len(rec.Channels) || slices.Max(rec.Declared) == 0) {
		return fmt.Errorf("the declarations do not match the channels")
	}

	r.lastName = rec.GetName()
	t := newTopic(rec.GetName(), r.index)

	// addHoldings comes first, because the later steps refer to the channels and listings that it creates.
	if err := r.addHoldings(t, rec); err != nil {
		return err
	}
	if err := r.addUsages(t, rec); err != nil {
		return err
	}
	if rec.GetDormant() {
		if err := r.addDormant(t); err != nil {
			return err
		}
	}

	// The registry removes a tombstone together with its producer's listing, so every tombstone must have a listing.
	for i, tomb := range rec.GetTombstones() {
		producer := tomb.GetProducer()
		if _, listed := t.listings.Get(producer); !listed {
			return fmt.Errorf("tombstone for producer %q, which has not registered the topic", producer)
		}
		if i > 0 && producer <= rec.Tombstones[i-1].GetProducer() {
			return fmt.Errorf("tombstones are not in order")
		}
		p, _ := r.producers.Get(producer) // exists, because it has a listing
		p.tombstones++
		t.tombstones.Set(restored, p.id, tomb.GetTime())
		r.facts += tombstoneFact(t.name, p.id, tomb.GetTime())
	}
	if t.tombstones.Len() > 0 {
		r.tombstoned.Load(t.name) // Load inserts a key, and is fast for ascending keys
	}

	r.topics.Set(restored, t.name, t)
	r.facts += topicFact(t.name)
	r.counts.Topics++ // a dormant topic does not count, so addDormant has subtracted one
	r.counts.Channels += t.channels.Len()
	r.counts.Tombstones += t.tombstones.Len()
	return nil
}

// addHoldings fills the channels and listings of t, and adds t to the topics of each session that has
// registered it.
//
// A holding refers to its session by the position in r.sessions, and to its channels by their positions in
// rec.Channels. Both lists are sorted. Ascending positions therefore give the sorted slices that listing
// and holding require.
func (r *restorer) addHoldings(t *Topic, rec *fsmpb.SnapshotTopic) error {
	holders := make([]int, len(rec.GetChannels())) // the number of holdings that contain each channel
	for i, held := range rec.GetHoldings() {
		position := held.GetSession()
		if i > 0 && position <= rec.Holdings[i-1].GetSession() {
			return fmt.Errorf("registrations are not in order")
		}
		if int64(position) >= int64(len(r.sessions)) {
			return fmt.Errorf("a registration refers to session %d, but there are only %d sessions", position, len(r.sessions))
		}

		s := r.sessions[position]
		h := holding{session: s.id, inactive: s.inactive}
		if n := len(held.GetChannels()); n > 0 {
			h.channels = make([]string, n)
		}
		for j, at := range held.GetChannels() {
			inRange := int64(at) < int64(len(holders))
			inOrder := j == 0 || at > held.Channels[j-1]
			if !inRange || !inOrder {
				return fmt.Errorf("session %v refers to channel %d of %d, which is out of range or out of order", s.id, at, len(holders))
			}
			h.channels[j] = rec.Channels[at]
			holders[at]++
			r.facts += registrationFact(t.name, h.channels[j], s.id)
		}

		// The holdings of all sessions of one producer share a listing.
		l, listed := t.listings.Get(s.producer)
		if !listed {
			l = &listing{info: s.of.info}
			t.listings.Set(restored, s.producer, l)
		}
		l.holdings = append(l.holdings, h)
		s.topics.Set(restored, t.name, struct{}{})
		r.facts += registrationFact(t.name, "", s.id)
		r.counts.Registrations += 1 + len(h.channels) // the topic and its channels
	}

	// The channels are created last, because the loop above counts their holdings. Only an ephemeral channel
	// stores that count, because it is removed when the count reaches 0.
	for i, name := range rec.GetChannels() {
		c := channel{name: name}
		if len(rec.Declared) > 0 { // the list is omitted if no channel is declared
			c.declared = rec.Declared[i]
		}
		if ephemeral(name) {
			c.holders = holders[i]
		}
		t.channels.Set(restored, name, c)
		r.facts += channelFact(t.name, name)
	}
	return nil
}

func (r *restorer) addDeletion(rec *fsmpb.SnapshotDeletion) error {
	pair := pairKey(rec.GetTopic(), rec.GetChannel())
	if pair <= r.lastPair {
		return fmt.Errorf("the deletion of %q of topic %q is out of order", rec.GetChannel(), rec.GetTopic())
	}
	r.lastPair = pair
	if t, known := r.topics.Get(rec.GetTopic()); known {
		if _, known := t.channels.Get(rec.GetChannel()); known {
			return fmt.Errorf("channel %q of topic %q is recorded as both existing and deleted", rec.GetChannel(), rec.GetTopic())
		}
	}
	if len(rec.GetNodes()) == 0 || !ascending(rec.GetNodes()) {
		return fmt.Errorf("the nodes that deleted %q of topic %q are not in order", rec.GetChannel(), rec.GetTopic())
	}
	d := &deletion{rec.GetTopic(), rec.GetChannel(), rec.GetTime(), rec.GetNodes()}
	r.deletions.byName.Load(pair, d)
	r.deletions.byTime.Insert(timeKey(d.time, pair))
	r.facts += d.fact()
	return nil
}

// finish restores the parts of the state that the trailer holds, and verifies the snapshot as a whole. Each record has
// its own checksum, but only the number of records and the registry's hash reveal a missing record. count is the number
// of records before the trailer.
func (r *restorer) finish(rec *fsmpb.SnapshotTrailer, count uint64) error {
	if rec.GetRecords() != count {
		return fmt.Errorf("read %d records, but the trailer reports %d", count, rec.GetRecords())
	}

	// These steps do not depend on each other. They refer only to the records before the trailer.
	if err := r.addNotes(rec); err != nil {
		return err
	}
	if err := r.addStates(rec.GetStates()); err != nil {
		return err
	}
	if err := r.addPaused(rec.GetPaused()); err != nil {
		return err
	}
	if err := r.addCopies(rec.GetCopies()); err != nil {
		return err
	}
	if err := r.addIncidents(rec); err != nil {
		return err
	}
	if err := r.addPolicies(rec.GetPolicies()); err != nil {
		return err
	}
	if err := r.addIdleCheck(rec.GetIdleCheck()); err != nil {
		return err
	}
	if err := r.addExits(rec.GetExits()); err != nil {
		return err
	}
	if err := r.addLifeCycle(rec.GetLifeCycle()); err != nil {
		return err
	}

	// Each step has added to r.facts, so the hash can be compared only now.
	if hash := mix(r.facts); rec.GetHash() != hash {
		return fmt.Errorf("the restored registry has hash %016x, but the trailer reports %016x", hash, rec.GetHash())
	}
	// Strays, which are removed nsqds that may still be running, are not part of the hash, because the snapshots of older
	// versions lack them.
	r.strays = straysOf(rec.GetStrays())
	return nil
}

// addStates restores the states that producers have reported. A producer with an empty state has no record.
func (r *restorer) addStates(records []*fsmpb.SnapshotState) error {
	for i, rec := range records {
		p, known := r.producers.Get(rec.GetProducer())
		validState := rec.GetState() != "" && len(rec.State) <= MaxState
		inOrder := i == 0 || rec.GetProducer() > records[i-1].GetProducer()
		if !known || !validState || !inOrder {
			return fmt.Errorf("invalid state record %q for producer %q", rec.GetState(), rec.GetProducer())
		}
		r.facts -= p.fact()
		p.state = rec.State
		r.facts += p.fact()
	}
	return nil
}

// ascending reports whether names is sorted and has no duplicates.
func ascending(names []string) bool {
	for i := range names[min(1, len(names)):] {
		if names[i] >= names[i+1] {
			return false
		}
	}
	return true
}
