package overlay

import (
	"iter"
	"strings"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
)

// A name is a channel of a topic, or the topic itself if channel is empty.
type name struct{ topic, channel string }

func ephemeral(name string) bool { return strings.HasSuffix(name, "#ephemeral") }

// registration returns the name that m registers or unregisters. For other mutations the
// topic is empty.
func registration(m *fsmpb.Mutation) (n name, registers bool) {
	switch k := m.GetKind().(type) {
	case *fsmpb.Mutation_Register:
		return name{k.Register.Topic, k.Register.Channel}, true
	case *fsmpb.Mutation_Unregister:
		return name{k.Unregister.Topic, k.Unregister.Channel}, false
	case *fsmpb.Mutation_Withdraw:
		return name{k.Withdraw.Topic, k.Withdraw.Channel}, false
	}
	return name{}, false
}

// A nameIndex has the names that a list of mutations registers. It is filled on demand, so it costs nothing while no
// removal is deferred. It must be reset to its zero value when the list changes other than by an append.
type nameIndex struct {
	names   map[name]bool
	indexed int // the number of mutations that names covers
}

// contains reports whether the list registers n. The list has length mutations, which at returns. The registration of
// a channel also registers its topic.
func (x *nameIndex) contains(n name, length int, at func(int) *fsmpb.Mutation) bool {
	if x.names == nil && length > 0 {
		x.names = make(map[name]bool)
	}
	for ; x.indexed < length; x.indexed++ {
		if registered, ok := registration(at(x.indexed)); ok {
			x.names[registered] = true
			x.names[name{topic: registered.topic}] = true
		}
	}
	return x.names[n]
}

// changes is the net effect of a sequence of mutations of one session. The zero value is empty.
type changes struct {
	topics map[string]*topicChanges
	names  int // topics and channels in topics

	// The latest mutation of each kind, or nil.
	finishReplay, setActive, setState *fsmpb.Mutation
}

// topicChanges is the net effect on one topic. The fields apply in their order.
type topicChanges struct {
	unregistered bool
	registered   bool
	fence        uint64 // of the latest registration of the topic or of a channel
	channels     map[string]channelChange
}

// A channelChange is the net effect on one channel.
type channelChange struct {
	registered bool   // false: unregistered
	fence      uint64 // of the latest registration
}

func (c *changes) empty() bool {
	return c.names == 0 && c.finishReplay == nil && c.setActive == nil && c.setState == nil
}

// add appends m. mayHold reports whether a name may be registered apart from c. The removal
// of any other name needs no entry, so short-lived channels leave nothing behind.
func (c *changes) add(m *fsmpb.Mutation, mayHold func(name) bool) {
	switch n, registers := registration(m); {
	case m.GetFinishReplay() != nil:
		c.finishReplay = m
	case m.GetSetActive() != nil:
		c.setActive = m
	case m.GetSetState() != nil:
		c.setState = m
	case registers:
		t := c.take(n.topic)
		t.registered = true
		t.fence = m.GetRegister().Fence
		t.setChannel(n.channel, channelChange{true, t.fence})
		c.put(n.topic, t)
	case n.channel != "": // the removal of a channel
		t := c.take(n.topic)
		delete(t.channels, n.channel)
		if mayHold(n) {
			t.setChannel(n.channel, channelChange{})
		}
		c.put(n.topic, t)
	case n.topic != "": // the removal of a topic overrides all its earlier changes
		c.take(n.topic)
		c.put(n.topic, &topicChanges{unregistered: mayHold(n)})
	}
}

func (t *topicChanges) setChannel(channel string, change channelChange) {
	if channel == "" {
		return
	}
	if t.channels == nil {
		t.channels = make(map[string]channelChange)
	}
	t.channels[channel] = change
}

// take removes and returns the changes of a topic. The result is never nil.
func (c *changes) take(topic string) *topicChanges {
	t := c.topics[topic]
	if t == nil {
		return new(topicChanges)
	}
	delete(c.topics, topic)
	c.names -= 1 + len(t.channels)
	return t
}

// put stores the changes of a topic that has none, unless they are empty.
func (c *changes) put(topic string, t *topicChanges) {
	if !t.unregistered && !t.registered && len(t.channels) == 0 {
		return
	}
	if c.topics == nil {
		c.topics = make(map[string]*topicChanges)
	}
	c.topics[topic] = t
	c.names += 1 + len(t.channels)
}

// mutations yields mutations with the same effect as c, for the session with that serial number.
func (c *changes) mutations(serial uint64) iter.Seq[*fsmpb.Mutation] {
	return func(yield func(*fsmpb.Mutation) bool) {
		for topic, t := range c.topics {
			if !t.yieldMutations(serial, topic, yield) {
				return
			}
		}
		for _, m := range []*fsmpb.Mutation{c.finishReplay, c.setActive, c.setState} {
			if m != nil && !yield(m) {
				return
			}
		}
	}
}

func (t *topicChanges) yieldMutations(serial uint64, topic string, yield func(*fsmpb.Mutation) bool) bool {
	remove := fsm.Withdraw
	if t.registered {
		remove = fsm.Unregister // the nsqd has the topic again, so its other sessions keep it
	}
	if t.unregistered && !yield(remove(serial, topic, "")) {
		return false
	}
	if t.registered && !yield(fsm.Fenced(fsm.Register(serial, topic, ""), t.fence)) {
		return false
	}
	for channel, change := range t.channels {
		var m *fsmpb.Mutation
		if change.registered {
			m = fsm.Fenced(fsm.Register(serial, topic, channel), change.fence)
		} else {
			m = fsm.Withdraw(serial, topic, channel)
		}
		if !yield(m) {
			return false
		}
	}
	return true
}
