package fsm

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"nsqraft/fsm/fsmpb"
)

// A SessionID identifies a session by its member, the epoch of that member's incarnation, and the
// serial number that the incarnation assigned to the connection.
type SessionID struct {
	Node          string
	Epoch, Serial uint64
}

func (id SessionID) String() string {
	return fmt.Sprintf("%s/%d/%d", id.Node, id.Epoch, id.Serial)
}

// compare orders by node, then epoch, then serial.
func (id SessionID) compare(other SessionID) int {
	return cmp.Or(
		cmp.Compare(id.Node, other.Node),
		cmp.Compare(id.Epoch, other.Epoch),
		cmp.Compare(id.Serial, other.Serial),
	)
}

// ProducerID renders the identity of a producer:
// "broadcast_address:tcp_port:http_port".
func ProducerID(p *fsmpb.Producer) string {
	b := make([]byte, 0, len(p.GetBroadcastAddress())+12)
	b = append(b, p.GetBroadcastAddress()...)
	b = append(b, ':')
	b = strconv.AppendUint(b, uint64(p.GetTcpPort()), 10)
	b = append(b, ':')
	b = strconv.AppendUint(b, uint64(p.GetHttpPort()), 10)
	return string(b)
}

// SameNsqd reports whether two descriptions with the same ProducerID may belong to the same
// nsqd. Cloned hosts, or two installations behind one address, share a ProducerID. It compares
// instance IDs if both have one, so a restarted process is a different nsqd. Otherwise it
// compares hostnames.
func SameNsqd(a, b *fsmpb.Producer) bool {
	if a.GetInstance() != "" && b.GetInstance() != "" {
		return a.GetInstance() == b.GetInstance()
	}
	return a.GetHostname() == b.GetHostname()
}

// SameProcess reports whether two descriptions certainly belong to the same nsqd process. An
// nsqd that is configured with two names of one nsqlookupd has two connections to it.
func SameProcess(a, b *fsmpb.Producer) bool {
	return a.GetInstance() != "" && a.GetInstance() == b.GetInstance()
}

// Whereabouts returns the hostname and remote address of an nsqd, to distinguish it from
// others with the same ProducerID.
func Whereabouts(p *fsmpb.Producer) string {
	return p.GetHostname() + " (" + p.GetRemoteAddress() + ")"
}

// A session is one connection from an nsqd to a member. An incarnation has several sessions of one
// producer only if all but one were opened with OpenBeside.
type session struct {
	owner    uint64
	id       *SessionID // shared with its holdings, so pointers can be compared
	producer string     // its ProducerID
	info     *fsmpb.Producer
	inactive bool                   // silent for longer than the inactive producer timeout, or set aside
	replayed bool                   // the nsqd has sent all registrations that it had when it connected
	topics   tree[string, struct{}] // the topics in which it has a holding
	aside    aside
}

// A producer is an nsqd with at least one session.
type producer struct {
	owner      uint64
	id         string
	sessions   []*SessionID    // in the order they were opened
	active     int             // number of active sessions
	tombstones int             // number of topics in which it is tombstoned
	info       *fsmpb.Producer // of the session opened last
	state      string          // last reported state; empty if it accepts messages
}

func (s *state) session(id SessionID) *session {
	inc := s.incarnation(id.Node, id.Epoch)
	if inc == nil {
		return nil
	}
	found, _ := inc.sessions.Get(id.Serial)
	return found
}

// batchSession returns the session of the batch's writer with that serial, or nil.
func (r *Registry) batchSession(b *fsmpb.Batch, serial uint64) *session {
	return r.session(SessionID{b.GetWriter(), b.GetEpoch(), serial})
}

// mutableSession returns an owned copy of the session, which must exist.
func (r *Registry) mutableSession(id *SessionID) *session {
	inc := r.mutableIncarnation(id.Node, id.Epoch)
	s, _ := inc.sessions.Get(id.Serial)
	if s.owner == r.index {
		return s
	}
	c := *s
	c.owner = r.index
	c.aside = s.aside.clone()
	inc.sessions.Set(r.index, id.Serial, &c)
	return &c
}

// mutableProducer returns an owned copy of the producer, which must exist.
func (r *Registry) mutableProducer(id string) *producer {
	p, _ := r.producers.Get(id)
	if p.owner == r.index {
		return p
	}
	c := *p
	c.owner = r.index
	c.sessions = slices.Clone(p.sessions)
	r.producers.Set(c.id, &c)
	return &c
}

// An openRequest is an OpenSession or an OpenBeside.
type openRequest interface {
	GetSession() uint64
	GetProducer() *fsmpb.Producer
}

// openSession opens a session. It first ends an existing session with the same serial and,
// unless beside is set, the producer's other sessions in the same incarnation. Orphaned sessions from
// earlier incarnations remain until the new session finishes its replay. Ending them now would hide a
// live nsqd during the replay.
func (r *Registry) openSession(b *fsmpb.Batch, m openRequest, beside bool) Result {
	id := &SessionID{b.GetWriter(), b.GetEpoch(), m.GetSession()}
	name := ProducerID(m.GetProducer())

	if old := r.session(*id); old != nil {
		r.dropSession(old.id)
	}
	if p, known := r.producers.Get(name); known && !beside {
		for _, old := range slices.Clone(p.sessions) {
			if old.Node == id.Node && old.Epoch == id.Epoch {
				r.dropSession(old)
			}
		}
	}

	// The nsqd has returned, so it is no longer reported as missing.
	r.removeStray(m.GetProducer())
	r.endAbsences(func(i *fsmpb.Incident) bool { return Concerns(i, m.GetProducer()) })

	var p *producer
	if _, known := r.producers.Get(name); known {
		p = r.mutableProducer(name)
		r.facts -= p.fact() // it is added again below, with the new session
	} else {
		p = &producer{owner: r.index, id: name}
		r.producers.Set(name, p)
		r.counts.Producers++
		r.nodesChanged = r.index
	}
	s := &session{
		owner:    r.index,
		id:       id,
		producer: p.id,
		info:     m.GetProducer(),
	}
	r.mutableIncarnation(id.Node, id.Epoch).sessions.Set(r.index, id.Serial, s)
	r.counts.Sessions++
	r.facts += s.fact()

	p.sessions = append(p.sessions, id)
	r.facts += p.fact()
	r.addActive(p, 1)
	r.refreshInfo(p)
	return ResultOK
}

// endSession ends a session whose connection was closed.
func (r *Registry) endSession(b *fsmpb.Batch, m *fsmpb.EndSession) Result {
	s := r.batchSession(b, m.GetSession())
	if s == nil {
		return ResultNoSession
	}
	r.dropSession(s.id)
	return ResultOK
}

// dropSession removes a session, which must exist, and its registrations. It also removes the
// producer and a superseded incarnation if this was their last session.
func (r *Registry) dropSession(id *SessionID) {
	s := r.session(*id)
	r.recordDisconnect(s)
	for _, topic := range s.topics.Keys() {
		r.dropHolding(topic, s.producer, id)
	}

	n := r.mutableNode(id.Node)
	inc := r.mutableIncarnation(id.Node, id.Epoch)
	s, _ = inc.sessions.Delete(r.index, id.Serial)
	r.counts.Sessions--
	r.facts -= s.fact() + s.aside.facts(s.id)
	r.dropEmptyIncarnations(n)

	p := r.mutableProducer(s.producer)
	r.facts -= p.fact()
	p.sessions = slices.DeleteFunc(p.sessions, func(other *SessionID) bool { return *other == *id })
	if !s.inactive {
		r.addActive(p, -1)
	}
	if len(p.sessions) == 0 {
		r.producers.Delete(p.id)
		r.counts.Producers--
		r.nodesChanged = r.index
		return
	}
	r.facts += p.fact()
	r.refreshInfo(p)
}

// finishReplay records that a session has sent all of its nsqd's registrations. It ends the
// producer's orphaned sessions, whose registrations are now obsolete.
func (r *Registry) finishReplay(b *fsmpb.Batch, m *fsmpb.FinishReplay) Result {
	s := r.batchSession(b, m.GetSession())
	if s == nil {
		return ResultNoSession
	}
	if !s.replayed {
		s = r.mutableSession(s.id)
		r.facts -= s.fact()
		s.replayed = true
		r.facts += s.fact()
	}
	r.recordReplay(s, m.GetFence())
	p, _ := r.producers.Get(s.producer)
	for _, other := range slices.Clone(p.sessions) {
		if other != s.id && r.orphaned(other) {
			r.dropSession(other)
		}
	}
	return ResultOK
}

// MaxState is the maximum length in bytes of the state that an nsqd reports.
const MaxState = 32

// setState records the state that a producer reports. An nsqd sends the same state on every
// connection, so the latest report wins.
func (r *Registry) setState(b *fsmpb.Batch, m *fsmpb.SetState) Result {
	s := r.batchSession(b, m.GetSession())
	if s == nil {
		return ResultNoSession
	}
	if p, _ := r.producers.Get(s.producer); p.state == m.GetState() {
		return ResultOK
	}
	p := r.mutableProducer(s.producer)
	r.facts -= p.fact()
	p.state = m.GetState()
	r.facts += p.fact()
	r.nodesChanged = r.index
	return ResultOK
}

// endProducer removes an nsqd that closed its connections itself and has only orphaned
// sessions left. It returns ResultStale if the nsqd has reconnected.
func (r *Registry) endProducer(m *fsmpb.EndProducer) Result {
	p, known := r.producers.Get(m.GetProducer())
	if !known {
		return ResultOK
	}
	for _, id := range p.sessions {
		if !r.orphaned(id) {
			return ResultStale
		}
	}
	for _, id := range slices.Clone(p.sessions) {
		r.dropSession(id)
	}
	return ResultOK
}

// setActive marks a session as active, or as inactive after a long silence. Marking it active
// restores its set-aside registrations.
func (r *Registry) setActive(b *fsmpb.Batch, m *fsmpb.SetActive) Result {
	s := r.batchSession(b, m.GetSession())
	if s == nil {
		return ResultNoSession
	}
	if m.GetActive() {
		s = r.restoreAside(s)
	}
	if s.inactive == !m.GetActive() {
		return ResultOK
	}
	s = r.mutableSession(s.id)
	r.facts -= s.fact()
	s.inactive = !m.GetActive()
	r.facts += s.fact()

	change := 1
	if s.inactive {
		change = -1
	}
	r.addActive(r.mutableProducer(s.producer), change)

	// Each holding has a copy of the flag. Lookups change only where the whole listing changes its state.
	s.topics.Scan(func(topic string, _ struct{}) bool {
		t := r.mutableTopic(topic)
		l := r.mutableListing(t, s.producer)
		before := l.active()
		l.holdings[l.find(s.id)].inactive = s.inactive
		if l.active() != before {
			r.invalidateQueries(t)
		}
		return true
	})
	return ResultOK
}

// addActive adds change to the number of active sessions of p, which must be owned.
func (r *Registry) addActive(p *producer, change int) {
	before := p.active > 0
	p.active += change
	if (p.active > 0) != before {
		r.nodesChanged = r.index
	}
}

// refreshInfo copies the description from p's newest session to p and to all its listings. p
// must be owned.
func (r *Registry) refreshInfo(p *producer) {
	info := r.session(*p.sessions[len(p.sessions)-1]).info
	if proto.Equal(p.info, info) {
		return
	}
	p.info = info
	r.nodesChanged = r.index
	for _, topic := range r.topicsOf(p) {
		t := r.mutableTopic(topic)
		r.mutableListing(t, p.id).info = info
		r.invalidateQueries(t)
	}
}

// topicsOf returns the names of the topics that p serves, sorted: the union
// over its sessions.
func (s *state) topicsOf(p *producer) []string {
	var union []string
	for _, id := range p.sessions {
		union = mergeSorted(union, s.session(*id).topics.Keys())
	}
	return union
}

// mergeSorted returns the sorted union of two sorted slices. The result may alias b.
func mergeSorted(a, b []string) []string {
	if len(a) == 0 || slices.Equal(a, b) {
		return b
	}
	union := make([]string, 0, max(len(a), len(b)))
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0] < b[0]:
			union = append(union, a[0])
			a = a[1:]
		case a[0] > b[0]:
			union = append(union, b[0])
			b = b[1:]
		default:
			union = append(union, a[0])
			a, b = a[1:], b[1:]
		}
	}
	return append(append(union, a...), b...)
}

// Registered yields the topic and channel of each registration of a session, in order. Each
// topic comes first with an empty channel. An unknown session has no registrations.
func (v *View) Registered(id SessionID) iter.Seq2[string, string] {
	return func(yield func(topic, channel string) bool) {
		s := v.session(id)
		if s == nil {
			return
		}
		s.topics.Scan(func(topic string, _ struct{}) bool {
			if !yield(topic, "") {
				return false
			}
			l, _ := v.Topic(topic).listings.Get(s.producer)
			for _, channel := range l.holdings[l.find(&id)].channels {
				if !yield(topic, channel) {
					return false
				}
			}
			return true
		})
	}
}
