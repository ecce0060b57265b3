package fsm

import (
	"errors"
	"slices"

	"github.com/tidwall/btree"

	"nsqraft/fsm/fsmpb"
)

// An nsqd tells each node over a connection of its own what it has no more. If one of
// the nodes has died, or cannot be reached, nobody hears that on the session there; so
// the word that comes first counts for all of them. But it is not known how far the
// others have got: an nsqd that deletes a topic and makes it again at once may have
// said both to the next node already. Therefore what is withdrawn is set aside, not
// forgotten: a session that lives will say the same, or else is heard (see setActive)
// and has it back.

// aside is what one session registered and another one withdrew. The zero value is
// empty. Like all else of a session it is written to only in the batch's own copy.
type aside struct {
	// By topic: the names of channels, sorted, "" being the topic itself. The slices
	// are never written to. nil: nothing.
	names *btree.Map[string, []string]
}

func (a aside) copy() aside {
	if a.names == nil {
		return a
	}
	return aside{cloneMap(a.names)}
}

// len returns the number of topics of which something is set aside.
func (a aside) len() int {
	if a.names == nil {
		return 0
	}
	return a.names.Len()
}

// of returns what is set aside of a topic.
func (a aside) of(topic string) []string {
	if a.names == nil {
		return nil
	}
	names, _ := a.names.Get(topic)
	return names
}

// set replaces what is set aside of a topic.
func (a *aside) set(topic string, names []string) {
	if a.names == nil {
		a.names = new(btree.Map[string, []string])
	}
	if a.names.Set(topic, names); len(names) == 0 {
		a.names.Delete(topic)
	}
	if a.names.Len() == 0 {
		a.names = nil
	}
}

// facts returns the sum of the hashes of what is set aside of session id.
func (a aside) facts(id *SessionID) uint64 {
	var sum uint64
	if a.names != nil {
		a.names.Scan(func(topic string, names []string) bool {
			for _, name := range names {
				sum += asideFact(topic, name, id)
			}
			return true
		})
	}
	return sum
}

func (a aside) records() []*fsmpb.SnapshotAside {
	var records []*fsmpb.SnapshotAside
	if a.names != nil {
		a.names.Scan(func(topic string, names []string) bool {
			records = append(records, &fsmpb.SnapshotAside{Topic: topic, Channels: names})
			return true
		})
	}
	return records
}

func (a *aside) restore(records []*fsmpb.SnapshotAside) error {
	for i, rec := range records {
		if len(rec.GetChannels()) == 0 || !ascending(rec.Channels) || i > 0 && rec.GetTopic() <= records[i-1].GetTopic() {
			return errors.New("set-aside registrations are empty or not sorted")
		}
		a.set(rec.GetTopic(), rec.GetChannels())
	}
	return nil
}

// withdraw is unregister with effect on the other sessions of the same nsqd, unless
// one of them has said it before: then this is only the same word once more.
func (r *Registry) withdraw(b *fsmpb.Batch, m *fsmpb.Withdraw) Result {
	s := r.batchSession(b, m.GetSession())
	if s == nil {
		return ResultNoSession
	}
	topic, name := m.GetTopic(), m.GetChannel()
	repeated := slices.Contains(s.aside.of(topic), name)
	r.dropAllAside(s.id, topic, name)
	if repeated {
		return ResultOK
	}
	holdings := r.holdingsOf(s.producer, topic)
	// Who has not got it may have lost it by the topic's deletion, and another session
	// may have registered it since.
	first := slices.ContainsFunc(holdings, func(h holding) bool { return h.session == s.id && h.has(name) })
	shared := r.shared(s.producer)
	for _, h := range holdings {
		switch {
		case h.session == s.id:
		case r.orphaned(h.session), first && !shared && SameNsqd(s.info, r.session(*h.session).info):
			r.noteAside(topic, name, h)
		default:
			continue
		}
		r.release(topic, name, s.producer, h)
	}
	return ResultOK
}

// has reports whether the channel is in the holding; the topic, "", always is.
func (h holding) has(name string) bool { return name == "" || containsSorted(h.channels, name) }

// shared reports whether two nsqds certainly call themselves by this ProducerID: one
// has no two connections to a process that are heard.
func (r *Registry) shared(id string) bool {
	p, _ := r.producers.Get(id)
	for i, a := range p.sessions {
		for _, b := range p.sessions[:i] {
			if sameLife(a, b) && !r.session(*a).inactive && !r.session(*b).inactive {
				return true
			}
		}
	}
	return false
}

func sameLife(a, b *SessionID) bool { return a.Node == b.Node && a.Epoch == b.Epoch }

// setAside sets aside all that a session has registered, and makes it inactive.
func (r *Registry) setAside(b *fsmpb.Batch, m *fsmpb.SetAside) Result {
	s := r.batchSession(b, m.GetSession())
	if s == nil {
		return ResultNoSession
	}
	for _, topic := range s.topics.Keys() {
		for _, h := range r.holdingsOf(s.producer, topic) {
			if h.session == s.id {
				r.noteAside(topic, "", h)
				r.release(topic, "", s.producer, h)
			}
		}
	}
	return r.setActive(b, &fsmpb.SetActive{Session: m.GetSession()})
}

// noteAside notes for the holding's session what it is about to lose: a channel, or
// the topic and all channels.
func (r *Registry) noteAside(topic, name string, h holding) {
	if !h.has(name) {
		return
	}
	names := []string{name}
	if name == "" {
		names = append(names, h.channels...)
	}
	// None of them is set aside already: to register is to have it back.
	for _, name := range names {
		r.facts += asideFact(topic, name, h.session)
	}
	s := r.mutableSession(h.session)
	s.aside.set(topic, mergeSorted(s.aside.of(topic), names))
}

// dropAside forgets one name that is set aside of a topic, if it is.
func (r *Registry) dropAside(id *SessionID, topic, name string) {
	names := r.session(*id).aside.of(topic)
	if !slices.Contains(names, name) {
		return
	}
	s := r.mutableSession(id)
	s.aside.set(topic, removeSorted(names, name))
	r.facts -= asideFact(topic, name, s.id)
}

// dropAllAside forgets a channel that is set aside, or all of a topic if name is empty.
func (r *Registry) dropAllAside(id *SessionID, topic, name string) {
	if name != "" {
		r.dropAside(id, topic, name)
		return
	}
	for _, name := range r.session(*id).aside.of(topic) {
		r.dropAside(id, topic, name)
	}
}

// takeBack registers again what is set aside of s, and returns the session as it is
// then. What has been deleted since stays so. Of what goes with its last registration
// nobody can say why it is not there; but here is an nsqd that has it.
func (r *Registry) takeBack(s *session) *session {
	if s.aside.len() == 0 {
		return s
	}
	s = r.mutableSession(s.id)
	r.facts -= s.aside.facts(s.id)
	back := s.aside
	s.aside = aside{}
	back.names.Scan(func(topic string, names []string) bool {
		if _, known := r.topics.Get(topic); !known && !ephemeral(topic) {
			return true
		}
		r.createTopic(topic)
		if !s.topics.Contains(topic) {
			r.hold(topic, s.id)
		}
		for _, name := range names {
			t, _ := r.topics.Get(topic)
			if _, known := t.channels.Get(name); name != "" && (known || ephemeral(name) || ephemeral(topic)) {
				r.createChannel(topic, name)
				r.holdChannel(topic, name, s)
			}
		}
		return true
	})
	return s
}
