package api

import (
	"context"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/presence"
)

// abandonmentDelay is how long a subscription reports an abandonment as provisional. By then, the deletion of the
// whole topic has cancelled it, and the absence of an nsqd that may have the channel is recorded.
const abandonmentDelay = fsm.TopicDeletionTime

// abandonments tracks the abandoned channels that one subscription has sent. nsqds remove their copies, with
// the messages, only when an abandonment is no longer provisional. The zero value is ready to use.
type abandonments struct {
	topics map[string]map[string]*abandonment // by topic and channel
	due    <-chan time.Time                   // when to call review; nil if nothing is provisional
}

type abandonment struct {
	recorded time.Time // identifies it in the registry
	seen     time.Time // by this member's monotonic clock
	final    bool
}

// mark sets Provisional in the topic's abandoned channels.
func (a *abandonments) mark(committed *fsm.View, topic *wire.TopicSettings) {
	before := a.topics[topic.Name]
	delete(a.topics, topic.Name)
	for i := range topic.Channels {
		c := &topic.Channels[i]
		// The deletion of an ephemeral topic cannot be told from that of its channels, so their copies stay until
		// the names expire.
		if !c.Abandoned || wire.Ephemeral(topic.Name) {
			c.Provisional = c.Abandoned
			continue
		}
		state := before[c.Name]
		recorded := committed.AbandonedSince(topic.Name, c.Name)
		if state == nil || !state.recorded.Equal(recorded) {
			state = &abandonment{recorded: recorded, seen: time.Now()}
			a.schedule()
		}
		if a.topics == nil {
			a.topics = make(map[string]map[string]*abandonment)
		}
		if a.topics[topic.Name] == nil {
			a.topics[topic.Name] = make(map[string]*abandonment)
		}
		a.topics[topic.Name][c.Name] = state
		c.Provisional = !state.final
	}
}

func (a *abandonments) schedule() {
	if a.due == nil {
		a.due = time.After(abandonmentDelay)
	}
}

// review makes the abandonments final that were seen abandonmentDelay before confirmed, and returns their topics.
// The subscription's view includes everything committed before confirmed, which is zero if that is unknown.
func (a *abandonments) review(confirmed time.Time) (changed []string) {
	a.due = nil
	for topic, channels := range a.topics {
		anyChanged := false
		for _, state := range channels {
			switch {
			case state.final:
			case confirmed.Sub(state.seen) >= abandonmentDelay:
				state.final = true
				anyChanged = true
			default:
				a.schedule()
			}
		}
		if anyChanged {
			changed = append(changed, topic)
		}
	}
	return changed
}

// reviewAbandonments sends the abandonments that have become final. None does on a lagging member, or while an
// absent nsqd may return, because the registry does not know its channels.
func (s *subscriber) reviewAbandonments(ctx context.Context) error {
	confirmed := time.Now()
	read, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	consistent := !s.starting && s.api.reg.Freshness().LeaderKnown && s.api.awaitConsistent(read) == nil
	if err := s.push(ctx, false); err != nil {
		return err
	}
	if !consistent || len(presence.Awaited(s.committed, time.Now())) > 0 {
		confirmed = time.Time{}
	}
	for _, topic := range s.abandonments.review(confirmed) {
		if _, followed := s.sent[topic]; followed {
			s.send(topic, wire.SubscriptionEvent{})
		}
	}
	return nil
}
