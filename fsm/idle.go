package fsm

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"nsqraft/fsm/fsmpb"
)

// The registry holds one check of idle channels at a time. A member starts it for the channels that may
// have reached their max-idle, each nsqd answers it, and the member finishes it. The registry reads no
// clock for this: members and nsqds measure the period.

const (
	// MaxIdleChannels is the maximum number of channels in one check.
	MaxIdleChannels = 256
	// maxIdleAnswers bounds the nsqd processes that can answer one check.
	maxIdleAnswers = 1 << 14
	// maxInstance is the maximum length of the ID of an nsqd process, in bytes.
	maxInstance = 255
)

// IdleCheck returns the latest check of idle channels, or nil if there was none.
func (v *View) IdleCheck() *fsmpb.IdleCheck { return v.idleCheck }

// IdleCheckAnswered reports whether every nsqd that may have a channel of the topic has answered the
// latest check. These are the nsqds that have registered the topic, and those that are still sending
// their registrations.
func (v *View) IdleCheckAnswered(topic string) bool {
	return v.replayingAnswered() && v.holdersAnswered(topic)
}

// KeepsIdleChannel reports whether the channel must not expire now: it or its topic is paused, or no nsqd
// has the topic. Before EnableAbandonment, an absent holder replaces the last condition.
func (v *View) KeepsIdleChannel(topic, channel string) bool { return v.keepsIdle(topic, channel) }

func (s *state) keepsIdle(topic, channel string) bool {
	t, known := s.topics.Get(topic)
	if s.abandonment && known && !t.Registered() {
		return true
	}
	u := s.usageOf(topic, channel)
	hasAbsentHolder := u != nil && len(u.absent) > 0
	return hasAbsentHolder || s.paused.Contains(pairKey(topic, "")) || s.paused.Contains(pairKey(topic, channel))
}

func (s *state) answered(id *SessionID) bool {
	return containsSorted(s.idleCheck.GetAnswered(), s.session(*id).info.GetInstance())
}

// replayingAnswered reports whether each nsqd has answered or has sent all its registrations.
func (s *state) replayingAnswered() bool {
	all := true
	s.producers.Scan(func(_ string, p *producer) bool {
		all = slices.ContainsFunc(p.sessions, func(id *SessionID) bool { return s.session(*id).replayed || s.answered(id) })
		return all
	})
	return all
}

// holdersAnswered reports whether each nsqd that has registered the topic has answered the latest check.
func (s *state) holdersAnswered(topic string) bool {
	all := true
	if t, known := s.topics.Get(topic); known {
		t.listings.Scan(func(_ string, l *listing) bool {
			all = !slices.ContainsFunc(l.holdings, func(h holding) bool { return !s.answered(h.session) })
			return all
		})
	}
	return all
}

func (r *Registry) setIdleCheck(c *fsmpb.IdleCheck) {
	r.facts += idleCheckFact(c) - idleCheckFact(r.idleCheck)
	r.idleCheck = c
}

// openIdleCheck returns a copy of the check with that index, or nil if it was finished or replaced.
func (r *Registry) openIdleCheck(index uint64) *fsmpb.IdleCheck {
	if r.idleCheck == nil || r.idleCheck.Index != index || r.idleCheck.Finished {
		return nil
	}
	return proto.CloneOf(r.idleCheck)
}

// startIdleCheck replaces the latest check. It returns ResultStale if another check has started, or the
// policies have changed, since the member chose the channels.
func (r *Registry) startIdleCheck(m *fsmpb.StartIdleCheck) Result {
	if r.idleCheck.GetIndex() != m.GetBefore() || r.policies.GetRevision() != m.GetRevision() {
		return ResultStale
	}
	c := &fsmpb.IdleCheck{Index: r.index, Term: r.term, Revision: m.GetRevision()}
	for _, ch := range m.GetChannels() {
		c.Channels = append(c.Channels, &fsmpb.IdleCheck_Channel{Topic: ch.GetTopic(), Channel: ch.GetChannel()})
	}
	r.setIdleCheck(c)
	return ResultOK
}

// answerIdleCheck records the answer of one nsqd process. A process may answer repeatedly. Each answer can
// extend a wait, but only the first adds to the message counts, so that no message counts twice.
func (r *Registry) answerIdleCheck(m *fsmpb.AnswerIdleCheck) Result {
	c := r.openIdleCheck(m.GetCheck())
	if c == nil || len(m.GetWaits()) != len(c.Channels) {
		return ResultStale
	}
	first := !containsSorted(c.Answered, m.GetInstance())
	if first && len(c.Answered) == maxIdleAnswers {
		return ResultStale
	}
	for i, ch := range c.Channels {
		ch.Wait = max(ch.Wait, m.Waits[i])
		if first {
			ch.Messages += min(max(0, m.Messages[i]), math.MaxInt64-ch.Messages)
		}
	}
	if first {
		c.Answered = insertSorted(c.Answered, m.GetInstance())
	}
	r.setIdleCheck(c)
	return ResultOK
}

// finishIdleCheck ends a check of idle channels, and removes the channels in m.Expiries that are still allowed to
// expire. The registry may have changed since the member proposed m, so each condition is tested again. It returns
// ResultStale if the check was already finished or replaced.
//
// The removal sets no fence, so a REGISTER that is still on its way creates the channel again.
func (r *Registry) finishIdleCheck(m *fsmpb.FinishIdleCheck) Result {
	c := r.openIdleCheck(m.GetCheck())
	if c == nil {
		return ResultStale
	}

	// The check ends without removing a channel unless all of these hold:
	//   - The Raft term is the same. Otherwise, the answers may predate a long loss of the quorum.
	//   - The policies are the same. Otherwise, max-idle may have changed.
	//   - Each nsqd that is still sending its registrations has answered. Such an nsqd may have any topic.
	answersValid := c.Term == r.term && c.Revision == r.policies.GetRevision() && r.replayingAnswered()
	for _, e := range m.GetExpiries() {
		// An expiry names its channel by the position in c.Channels. Decode cannot validate that position, because it
		// does not have the check.
		inCheck := int64(e.GetChannel()) < int64(len(c.Channels))
		if !answersValid || !inCheck {
			continue
		}

		// Every nsqd with the topic must have answered, and none may have asked for more time in ch.Wait.
		ch := c.Channels[e.GetChannel()]
		idleEverywhere := ch.Wait == 0 && r.holdersAnswered(ch.Topic)
		// Even an idle channel stays while it is paused, or while the nsqds that would serve it are away.
		// View.KeepsIdleChannel states the exact conditions.
		if !idleEverywhere || r.keepsIdle(ch.Topic, ch.Channel) {
			continue
		}
		if r.removeChannel(ch.Topic, ch.Channel) { // false if the channel was deleted during the check
			ch.Expired = true
			r.record(e.Audit)
		}
	}

	c.Finished = true
	r.setIdleCheck(c)
	return ResultOK
}

func checkIdleMutation(m *fsmpb.Mutation) error {
	if n := len(m.GetStartIdleCheck().GetChannels()); n > MaxIdleChannels {
		return fmt.Errorf("a check has %d channels, more than %d", n, MaxIdleChannels)
	}
	if a := m.GetAnswerIdleCheck(); a != nil && (!validInstance(a.Instance) || len(a.Waits) != len(a.Messages)) {
		return errors.New("an answer has an invalid instance, or lists of different lengths")
	}
	for _, e := range m.GetFinishIdleCheck().GetExpiries() {
		if len(e.GetAudit().GetEntry()) == 0 {
			return errors.New("audit log entry has no text")
		}
		if err := checkNote(e.Audit.Id, e.Audit.Entry, MaxEntry); err != nil {
			return err
		}
	}
	return nil
}

func (r *restorer) addIdleCheck(c *fsmpb.IdleCheck) error {
	if c == nil {
		return nil
	}
	if r.version < 9 || c.Index == 0 || c.Index > r.index {
		return fmt.Errorf("idle check %d is invalid in a snapshot of version %d at index %d", c.Index, r.version, r.index)
	}
	if len(c.Channels) > MaxIdleChannels || len(c.Answered) > maxIdleAnswers || !ascending(c.Answered) {
		return errors.New("the idle check is too large, or its answers are out of order")
	}
	r.idleCheck = c
	r.facts += idleCheckFact(c)
	return nil
}
