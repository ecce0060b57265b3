package fsm

import (
	"errors"
	"iter"
	"slices"

	"github.com/tidwall/btree"

	"nsqraft/fsm/fsmpb"
)

// An nsqd sends each UNREGISTER to every member, over separate connections. A dead or
// unreachable member does not receive it, so the first UNREGISTER applies to all sessions of
// that nsqd. However, another session may be further ahead: an nsqd that deletes and
// immediately recreates a topic may already have sent both commands to the next member.
// Withdrawn registrations are therefore set aside rather than deleted. A live session either
// sends the same UNREGISTER, or reports activity (see setActive), which restores them.

// aside holds the registrations of one session that another session withdrew. The zero value
// is empty. Like the rest of a session, it may be modified only in an owned copy.
type aside struct {
	// Sorted channel names by topic; "" stands for the topic itself. The slices are immutable.
	// The map is nil when empty.
	names *btree.Map[string, []string]
}

func (a aside) clone() aside {
	if a.names == nil {
		return a
	}
	return aside{cloneMap(a.names)}
}

// len returns the number of topics that have set-aside registrations.
func (a aside) len() int {
	if a.names == nil {
		return 0
	}
	return a.names.Len()
}

// of returns the set-aside names of topic.
func (a aside) of(topic string) []string {
	if a.names == nil {
		return nil
	}
	names, _ := a.names.Get(topic)
	return names
}

// set replaces the set-aside names of topic.
func (a *aside) set(topic string, names []string) {
	if a.names == nil {
		a.names = new(btree.Map[string, []string])
	}
	a.names.Set(topic, names)
	if len(names) == 0 {
		a.names.Delete(topic)
	}
	if a.names.Len() == 0 {
		a.names = nil
	}
}

// facts returns the sum of the hashes of the set-aside registrations of session id.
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
		topicInOrder := i == 0 || rec.GetTopic() > records[i-1].GetTopic()
		if len(rec.GetChannels()) == 0 || !ascending(rec.Channels) || !topicInOrder {
			return errors.New("set-aside registrations are empty or not sorted")
		}
		a.set(rec.GetTopic(), rec.GetChannels())
	}
	return nil
}

// SetAside yields the topic and channel of each set-aside registration of a session, in order. An empty channel
// stands for the topic. An unknown session has no such registrations.
func (v *View) SetAside(id SessionID) iter.Seq2[string, string] {
	return func(yield func(topic, channel string) bool) {
		s := v.session(id)
		if s == nil || s.aside.names == nil {
			return
		}
		s.aside.names.Scan(func(topic string, channels []string) bool {
			for _, channel := range channels {
				if !yield(topic, channel) {
					return false
				}
			}
			return true
		})
	}
}

// withdraw unregisters a topic or channel and sets it aside in the other sessions of the same
// nsqd. If another session has already withdrawn it, withdraw only discards this session's
// set-aside record.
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

	r.recordUnregister(s, topic, name)
	holdings := r.holdingsOf(s.producer, topic)
	// A session that lacks the registration may have lost it when the topic was deleted.
	// Another session may have registered it again since, and must keep it.
	held := slices.ContainsFunc(holdings, func(h holding) bool { return h.session == s.id && h.has(name) })
	// If two nsqds share the ProducerID, a live session may belong to the other one.
	shared := r.producerIDShared(s.producer)
	for _, h := range holdings {
		switch {
		case h.session == s.id: // this session has sent the UNREGISTER, so nothing is kept to restore
		case r.orphaned(h.session), held && !shared && SameNsqd(s.info, r.session(*h.session).info):
			r.recordAside(topic, name, h)
		default:
			continue
		}
		r.release(topic, name, s.producer, h)
	}

	r.reviewAbandonment(s.producer, queue{topic, name}, holdings)
	return ResultOK
}

// has reports whether the holding contains the channel. It always contains "", the topic.
func (h holding) has(name string) bool { return name == "" || containsSorted(h.channels, name) }

// producerIDShared reports whether two different nsqds certainly use this ProducerID. It assumes that
// one nsqd never has two active sessions in the same incarnation.
func (r *Registry) producerIDShared(id string) bool {
	p, _ := r.producers.Get(id)
	for i, a := range p.sessions {
		for _, b := range p.sessions[:i] {
			if sameIncarnation(a, b) && !r.session(*a).inactive && !r.session(*b).inactive {
				return true
			}
		}
	}
	return false
}

func sameIncarnation(a, b *SessionID) bool { return a.Node == b.Node && a.Epoch == b.Epoch }

// setAside sets aside all registrations of a session and marks the session inactive.
func (r *Registry) setAside(b *fsmpb.Batch, m *fsmpb.SetAside) Result {
	s := r.batchSession(b, m.GetSession())
	if s == nil {
		return ResultNoSession
	}
	r.recordDisconnect(s)
	for _, topic := range s.topics.Keys() {
		for _, h := range r.holdingsOf(s.producer, topic) {
			if h.session == s.id {
				r.recordAside(topic, "", h)
				r.release(topic, "", s.producer, h)
			}
		}
	}
	return r.setActive(b, &fsmpb.SetActive{Session: m.GetSession()})
}

// recordAside records in the holding's session the registrations that the caller is about to
// release: one channel, or the topic and all its channels if name is empty.
func (r *Registry) recordAside(topic, name string, h holding) {
	if !h.has(name) {
		return
	}
	names := []string{name}
	if name == "" {
		names = append(names, h.channels...)
	}
	// None of the names is already set aside, because registering a name removes that record.
	for _, name := range names {
		r.facts += asideFact(topic, name, h.session)
	}
	s := r.mutableSession(h.session)
	s.aside.set(topic, mergeSorted(s.aside.of(topic), names))
}

// dropAside discards the set-aside record of one name of topic, if there is one.
func (r *Registry) dropAside(id *SessionID, topic, name string) {
	names := r.session(*id).aside.of(topic)
	if !slices.Contains(names, name) {
		return
	}
	s := r.mutableSession(id)
	s.aside.set(topic, removeSorted(names, name))
	r.facts -= asideFact(topic, name, s.id)
}

// dropAllAside discards the set-aside record of a channel, or all records of topic if name is
// empty.
func (r *Registry) dropAllAside(id *SessionID, topic, name string) {
	if name != "" {
		r.dropAside(id, topic, name)
		return
	}
	for _, name := range r.session(*id).aside.of(topic) {
		r.dropAside(id, topic, name)
	}
}

// restoreAside registers the set-aside names of s again, because the session has proved to be alive without
// unregistering them. It returns the updated session, which has no set-aside names.
//
// A name may no longer exist in the registry. An ephemeral name is then recreated, because it may have disappeared only
// because its last registration was set aside. A durable name was removed on purpose, and is not recreated. The
// exception is a durable channel of an ephemeral topic before EnableLifeCycle, which is recreated too.
func (r *Registry) restoreAside(s *session) *session {
	if s.aside.len() == 0 {
		return s
	}
	s = r.mutableSession(s.id)
	r.facts -= s.aside.facts(s.id)
	withdrawn := s.aside
	s.aside = aside{}
	withdrawn.names.Scan(func(topic string, names []string) bool {
		if _, known := r.topics.Get(topic); !known && !ephemeral(topic) {
			return true // the topic stays deleted; continue with the next one
		}

		// Before EnableLifeCycle, an ephemeral topic disappears together with its durable channels. A missing
		// channel of such a topic is therefore no sign of a deletion.
		lostWithTopic := ephemeral(topic) && r.lifeCycleSince == 0
		t := r.addHolding(r.createTopic(topic), s)
		for _, name := range names {
			if name == "" { // the topic itself, which Registry.addHolding has registered above
				continue
			}
			// The channel is registered if it still exists, or if it may have disappeared without a deletion.
			if t.channels.Contains(name) || ephemeral(name) || lostWithTopic {
				t = r.addHeldChannel(r.createChannel(t, name), name, s)
			}
		}
		return true
	})
	return s
}
