package clusterinfo

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
)

// nsqctl and nsqadmin change dead letters in the same steps. They call View.PlanDeadLetters, count the messages
// of each holder, and keep the plan's Scope. After the confirmation they plan again, call CheckScope, and
// change only what DeadLetterScope.Limit allows.

var (
	errNotPolled  = errors.New("no response in time")
	errNotCounted = errors.New("its messages were not counted in the confirmation and are unchanged; repeat the action")
	errHolderLeft = errors.New("it has left the cluster or lost the topic since the confirmation was shown; repeat the action")
)

// A DeadLetterQuery is a user's selection of dead letters.
type DeadLetterQuery struct {
	Topic     string
	Channel   string // the only queue to use; "": the topic's own queue and its only durable channel
	Filter    wire.DeadLetterFilter
	AllowLive bool // Topic may be a DeadLetterSource
}

// A DeadLetterPlan has the queues and the nsqds that a DeadLetterQuery selects.
type DeadLetterPlan struct {
	DeadLetters
	Holders         []DeadLetterHolder
	Omitted         string // sentences about the topic's messages outside Queues, or ""
	ConsumerWarning string // a sentence about the consumers that a change takes messages from, or ""

	view *View
}

// A DeadLetterHolder is an nsqd that has, or may have, the dead-letter topic.
type DeadLetterHolder struct {
	Node           *Node
	Ready, Unready int64            // messages in the queues, without the filter; Unready are in flight or deferred
	Groups         DeadLetterGroups // the selected messages; the caller sets it from Client.CountDeadLetters
	Err            error            // why the nsqd's messages are unknown, or must not be changed

	bytes int64 // of Ready and Unready
}

// PlanDeadLetters returns the plan for q, and sends no request. It fails with a *DeadLetterSource, or
// because q must name one of several channels. A topic or channel that v lacks counts as empty.
func (v *View) PlanDeadLetters(q DeadLetterQuery) (*DeadLetterPlan, error) {
	t := cmp.Or(v.Topic(q.Topic), &Topic{Name: q.Topic})
	if source := v.DeadLetterSource(t, q.Channel); source != nil && !q.AllowLive {
		return nil, source
	}

	p := &DeadLetterPlan{DeadLetters: DeadLetters{Topic: q.Topic, Filter: q.Filter}, view: v}
	switch durable := t.DurableChannels(); {
	case q.Channel != "":
		p.Queues = []string{q.Channel}
		if t.Depth > 0 {
			p.Omitted = fmt.Sprintf("Topic %s also has %s not yet passed to its channels. Only those in %s are selected.",
				t.Name, format.Count(t.Depth, "message"), q.Channel)
		}
	case len(durable) > 1:
		return nil, fmt.Errorf("topic %s has %s (%s), and each has its own copy of the messages",
			t.Name, format.Count(len(durable), "channel"), format.List(durable))
	default:
		p.Queues = append([]string{""}, durable...)
	}

	if c := t.Channel(p.Queues[len(p.Queues)-1]); c != nil && c.Clients > 0 {
		p.ConsumerWarning = fmt.Sprintf("Channel %s/%s has %s, which will not receive these messages.",
			t.Name, c.Name, format.Count(c.Clients, "consumer"))
	}

	held := make(map[*Node]*TopicStats)
	for _, on := range t.Nodes {
		held[on.Node] = on.Stats
	}
	for _, n := range v.Nodes {
		switch {
		case v.retired(n), held[n] == nil && !v.MayHaveAnyTopic(n):
		case n.Stale():
			p.Holders = append(p.Holders, DeadLetterHolder{Node: n, Err: SkipError(n)})
		default:
			p.Holders = append(p.Holders, newDeadLetterHolder(n, held[n], p.Queues))
		}
	}
	return p, nil
}

// MayHaveAnyTopic reports whether n is absent, its topics are unknown, and it may return with messages.
func (v *View) MayHaveAnyTopic(n *Node) bool {
	return n.Stale() && !n.GoneSince.IsZero() && n.Stats == nil && !v.retired(n)
}

// SkipError returns the error of an action that skips n because it is Stale.
func SkipError(n *Node) error {
	return fmt.Errorf("cannot be reached: %w", cmp.Or(n.Err, errNotPolled))
}

func newDeadLetterHolder(n *Node, t *TopicStats, queues []string) DeadLetterHolder {
	h := DeadLetterHolder{Node: n}
	if slices.Contains(queues, "") {
		h.Ready = t.Depth
		if t.Progress != nil {
			h.bytes = t.Progress.Bytes
		}
	}
	for _, c := range t.Channels {
		if slices.Contains(queues, c.Name) {
			s := c.State()
			h.Ready += s.Depth
			h.Unready += s.InFlight + s.Deferred
			h.bytes += s.Bytes
		}
	}
	return h
}

// Holder returns the element of p.Holders with the HTTP address, or nil.
func (p *DeadLetterPlan) Holder(nsqd string) *DeadLetterHolder {
	i := slices.IndexFunc(p.Holders, func(h DeadLetterHolder) bool { return h.Node.Address == nsqd })
	if i < 0 {
		return nil
	}
	return &p.Holders[i]
}

// Overflows estimates how many messages drop-oldest limits discard in a redrive, by "topic/channel".
type Overflows map[string]int64

// AddOverflows adds to o the effect of moving at most limit of the messages in moved on h. If destination is
// nil, they return to their sources.
func (p *DeadLetterPlan) AddOverflows(o Overflows, h *DeadLetterHolder, moved DeadLetterGroups, limit int64, destination *Channel) {
	arriving := make(map[*Channel]int64)
	for _, g := range moved {
		channels := []*Channel{destination}
		if destination == nil {
			channels = p.view.returnTargets(g)
		}
		for _, c := range channels {
			arriving[c] += g.Count
		}
	}
	for c, count := range arriving {
		if n := c.discardsOn(h.Node, min(count, limit), h.bytes/max(h.Ready+h.Unready, 1)); n > 0 {
			o[c.Topic+"/"+c.Name] += n
		}
	}
}

// Warnings returns one sentence for each channel, sorted by name.
func (o Overflows) Warnings() (warnings []string) {
	for _, name := range slices.Sorted(maps.Keys(o)) {
		warnings = append(warnings,
			fmt.Sprintf("The drop-oldest limit of %s may discard about %s.", name, format.Count(o[name], "message")))
	}
	return warnings
}

// A DeadLetterScope identifies the dead letters that a user confirms. It can be encoded as JSON.
type DeadLetterScope struct {
	Queues []string
	NSQDs  map[string]countedLetters // by HTTP address
}

// countedLetters are the selected messages of one nsqd. Newest is in Unix nanoseconds, by that nsqd's clock.
type countedLetters struct{ Count, Newest int64 }

// Scope returns the queues of p, and the counted messages of the holders without an error.
func (p *DeadLetterPlan) Scope() *DeadLetterScope {
	s := &DeadLetterScope{Queues: p.Queues, NSQDs: make(map[string]countedLetters)}
	for _, h := range p.Holders {
		if h.Err == nil {
			s.NSQDs[h.Node.Address] = countedLetters{h.Groups.Total(), h.Groups.newest()}
		}
	}
	return s
}

// CheckScope returns ErrScopeChanged unless p has the confirmed queues. Otherwise it sets the error of each
// holder whose messages were not counted, and adds a holder with an error for each nsqd with confirmed messages
// that p lacks.
func (p *DeadLetterPlan) CheckScope(confirmed *DeadLetterScope) error {
	if !slices.Equal(p.Queues, confirmed.Queues) {
		return ErrScopeChanged
	}
	for i, h := range p.Holders {
		if _, counted := confirmed.NSQDs[h.Node.Address]; !counted && h.Ready+h.Unready > 0 {
			p.Holders[i].Err = errNotCounted
		}
	}
	for _, nsqd := range slices.Sorted(maps.Keys(confirmed.NSQDs)) {
		if confirmed.NSQDs[nsqd].Count > 0 && p.Holder(nsqd) == nil {
			p.Holders = append(p.Holders, DeadLetterHolder{Node: &Node{Address: nsqd}, Err: errHolderLeft})
		}
	}
	return nil
}

// Limit returns f without the messages that became dead letters on nsqd after the count, and the number of
// messages that may be changed there. The number is 0 for an nsqd that was not counted.
func (s *DeadLetterScope) Limit(nsqd string, f wire.DeadLetterFilter) (wire.DeadLetterFilter, int64) {
	return upTo(f, s.NSQDs[nsqd].Newest), s.NSQDs[nsqd].Count
}
