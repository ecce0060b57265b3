package history

import (
	"math/bits"
	"strings"

	"github.com/anishathalye/porcupine"
)

// Limits of the model of one topic. A topic that exceeds one of them is at most checked
// producer by producer.
const (
	maxSessions   = 256
	maxChannels   = 8
	maxTombstones = 16
	maxNodes      = 16
)

// A set is a bit set of session or producer numbers.
type set [maxSessions / 64]uint64

func (s *set) add(i int)      { s[i/64] |= 1 << (i % 64) }
func (s *set) remove(i int)   { s[i/64] &^= 1 << (i % 64) }
func (s *set) has(i int) bool { return s[i/64]&(1<<(i%64)) != 0 }
func (s *set) empty() bool    { return *s == set{} }

// topicState is the sequential specification's state of one topic.
type topicState struct {
	known      bool
	channels   uint8
	sessions   set                 // sessions that have registered the topic
	ended      set                 // sessions that have ended
	holders    [maxChannels]set    // for each channel, the sessions that have registered it
	tombstones uint16              // active tombstones
	deleted    uint8               // channels whose deletion may be remembered
	told       [maxChannels]uint16 // for each channel, the members that have confirmed its deletion
}

// A step is one operation as input to the model, with names replaced by numbers.
type step struct {
	kind      Kind // Disconnect for every kind of session end; may be tombstoneEnd
	op        *Op
	session   int
	channel   int // -1: none
	node      int
	tombstone int
	producer  int // of a Tombstone
	known     bool
	channels  uint8
	producers set  // of a Lookup
	implied   bool // the registration of the topic that a PENDING one of a channel implies
	foreign   bool // a Lookup that lists an unknown producer, which is never valid
}

// tombstoneEnd is the kind of the synthetic step at which a tombstone expires.
const tombstoneEnd Kind = "tombstone_end"

// A topicModel is the sequential specification of one topic.
type topicModel struct {
	ephemeral   bool
	ephemerals  uint8 // channels
	producerOf  []int // session -> producer
	tombstoneOf []int // tombstone -> producer
}

func (m *topicModel) visible(s *topicState) set {
	var shown set
	for w, word := range s.sessions {
		for ; word != 0; word &= word - 1 {
			shown.add(m.producerOf[w*64+bits.TrailingZeros64(word)])
		}
	}
	for t := s.tombstones; t != 0; t &= t - 1 {
		shown.remove(m.tombstoneOf[bits.TrailingZeros16(t)])
	}
	return shown
}

// step reports whether the result of in is valid in state s, and returns the next state.
func (m *topicModel) step(s topicState, in *step) (bool, topicState) {
	switch in.kind {
	case Register:
		s.known = true
		if in.channel >= 0 {
			s.create(in.channel)
		}
		if in.op.Pending && s.ended.has(in.session) {
			break // only the names of a closed session are committed
		}
		s.sessions.add(in.session)
		if in.channel >= 0 {
			s.holders[in.channel].add(in.session)
		}
	case Unregister:
		if in.channel >= 0 {
			m.release(&s, in.channel, in.session)
		} else {
			m.leave(&s, in.session)
		}
	case Disconnect:
		s.ended.add(in.session)
		m.leave(&s, in.session)
	case CreateTopic:
		s.known = true
	case CreateChannel:
		s.known = true
		s.create(in.channel)
	case DeleteTopic:
		s.clear()
	case DeleteChannel:
		return s.deleteChannel(in)
	case Tombstone:
		for w, word := range s.sessions {
			for ; word != 0; word &= word - 1 {
				if m.producerOf[w*64+bits.TrailingZeros64(word)] == in.producer {
					s.tombstones |= 1 << in.tombstone
				}
			}
		}
	case tombstoneEnd:
		s.tombstones &^= 1 << in.tombstone
	case Lookup:
		ok := !in.foreign && in.known == s.known && in.channels == s.listedChannels() && in.producers == m.visible(&s)
		return ok, s
	}
	return true, s
}

// listedChannels returns the channels that a lookup lists. An ephemeral topic that has disappeared lists none.
func (s *topicState) listedChannels() uint8 {
	if !s.known {
		return 0
	}
	return s.channels
}

func (s *topicState) create(channel int) {
	c := uint8(1) << channel
	if s.channels&c != 0 {
		return
	}
	s.channels |= c
	s.deleted &^= c
	s.told[channel] = 0
}

// release removes a session's registration of a channel. An ephemeral channel disappears with
// its last registration.
func (m *topicModel) release(s *topicState, channel, session int) {
	if !s.holders[channel].has(session) {
		return
	}
	s.holders[channel].remove(session)
	if c := uint8(1) << channel; s.holders[channel].empty() {
		s.channels &^= c & m.ephemerals
	}
}

// leave removes all registrations of a session. A producer's tombstones are removed with its
// last session.
func (m *topicModel) leave(s *topicState, session int) {
	if !s.sessions.has(session) {
		return
	}
	for i := range s.holders {
		m.release(s, i, session)
	}
	s.sessions.remove(session)
	if s.tombstones != 0 {
		m.dropTombstones(s, m.producerOf[session])
	}
	if s.sessions.empty() && m.ephemeral {
		durable := s.channels &^ m.ephemerals // they return with the topic
		s.clear()
		s.channels = durable
	}
}

func (m *topicModel) dropTombstones(s *topicState, producer int) {
	for w, word := range s.sessions {
		for ; word != 0; word &= word - 1 {
			if m.producerOf[w*64+bits.TrailingZeros64(word)] == producer {
				return
			}
		}
	}
	for i, p := range m.tombstoneOf {
		if p == producer {
			s.tombstones &^= 1 << i
		}
	}
}

// clear removes the topic, but keeps the record of individually deleted channels and of ended
// sessions.
func (s *topicState) clear() {
	*s = topicState{deleted: s.deleted, told: s.told, ended: s.ended}
}

// deleteChannel applies a channel deletion. If the channel does not exist, 404 is always valid.
// 200 is also valid once on each member that has not yet confirmed the deletion, so that a
// client that retries after a lost response learns that the call succeeded.
func (s topicState) deleteChannel(in *step) (bool, topicState) {
	c, node := uint8(1)<<in.channel, uint16(1)<<in.node
	unknown := in.op.Outcome == Unknown
	notFound := in.op.Status == 404
	switch {
	case s.channels&c != 0:
		s.channels &^= c
		s.holders[in.channel] = set{}
		s.deleted |= c
		s.told[in.channel] = node
		return unknown || !notFound, s
	case !unknown && !notFound:
		first := s.deleted&c != 0 && s.told[in.channel]&node == 0
		s.told[in.channel] |= node
		return first, s
	}
	return true, s
}

// names assigns consecutive numbers to the names of one kind.
type names struct {
	all     []string
	numbers map[string]int
}

// number returns the number of name, and assigns a new one on first use.
func (n *names) number(name string) int {
	i, ok := n.numbers[name]
	if !ok {
		i = len(n.all)
		n.all = append(n.all, name)
		if n.numbers == nil {
			n.numbers = make(map[string]int)
		}
		n.numbers[name] = i
	}
	return i
}

func ephemeral(name string) bool { return strings.HasSuffix(name, "#ephemeral") }

// porcupine returns the specification as a Porcupine model.
func (m *topicModel) porcupine() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return topicState{} },
		Step: func(state, input, _ any) (bool, any) {
			return m.step(state.(topicState), input.(*step))
		},
		DescribeOperation: func(input, _ any) string { return input.(*step).String() },
	}
}

func (in *step) String() string {
	if in.kind == tombstoneEnd {
		return "end of " + in.op.String()
	}
	return in.op.String()
}

// heldModel returns the specification of one producer in one topic: which of its sessions have
// registered the topic. It is far cheaper to search than the model of the whole topic.
func (m *topicModel) heldModel(producer int) porcupine.Model {
	type state struct {
		held       set
		tombstones uint16
	}
	apply := func(s state, in *step) (bool, state) {
		switch in.kind {
		case Register:
			s.held.add(in.session)
		case Unregister:
			if in.channel < 0 {
				s.held.remove(in.session)
			}
		case Disconnect:
			s.held.remove(in.session)
		case DeleteTopic:
			s.held = set{}
		case Tombstone:
			if !s.held.empty() {
				s.tombstones |= 1 << in.tombstone
			}
		case tombstoneEnd:
			s.tombstones &^= 1 << in.tombstone
		case Lookup:
			return in.producers.has(producer) == (!s.held.empty() && s.tombstones == 0), s
		}

		if s.held.empty() {
			s.tombstones = 0
		}
		return true, s
	}

	return porcupine.Model{
		Init:              func() any { return state{} },
		Step:              func(s, input, _ any) (bool, any) { return apply(s.(state), input.(*step)) },
		DescribeOperation: func(input, _ any) string { return input.(*step).String() },
	}
}
