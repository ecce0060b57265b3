package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"nsqraft/fsm/fsmpb"
)

// This file has the reference model's part of the checks of idle channels.

func (w *model) startIdleCheck(m *fsmpb.StartIdleCheck) Result {
	if m.Before != w.idleCheck.GetIndex() || m.Revision != w.policyRevision {
		return ResultStale
	}
	w.idleCheck = &fsmpb.IdleCheck{Index: w.index, Term: w.term, Revision: m.Revision}
	for _, c := range m.Channels {
		w.idleCheck.Channels = append(w.idleCheck.Channels, &fsmpb.IdleCheck_Channel{Topic: c.Topic, Channel: c.Channel})
	}
	return ResultOK
}

func (w *model) answerIdleCheck(m *fsmpb.AnswerIdleCheck) Result {
	c := w.idleCheck
	if c == nil || c.Index != m.Check || c.Finished || len(m.Waits) != len(c.Channels) {
		return ResultStale
	}
	for i, ch := range c.Channels {
		ch.Wait = max(ch.Wait, m.Waits[i])
		if !slices.Contains(c.Answered, m.Instance) {
			ch.Messages += m.Messages[i]
		}
	}
	c.Answered = slices.Compact(slices.Sorted(slices.Values(append(c.Answered, m.Instance))))
	return ResultOK
}

func (w *model) finishIdleCheck(b *fsmpb.Batch, m *fsmpb.FinishIdleCheck) Result {
	c := w.idleCheck
	if c == nil || c.Index != m.Check || c.Finished {
		return ResultStale
	}
	c.Finished = true
	for _, e := range m.Expiries {
		if int(e.Channel) < len(c.Channels) && w.mayExpire(c.Channels[e.Channel]) {
			ch := c.Channels[e.Channel]
			ch.Expired = true
			w.removeRegs(func(r modelReg) bool { return r.topic == ch.Topic && r.channel == ch.Channel })
			w.forgetChannel(ch.Topic, ch.Channel)
			w.mutateOne(b, Record(e.Audit.Id, e.Audit.Entry))
		}
	}
	return ResultOK
}

func (w *model) mayExpire(ch *fsmpb.IdleCheck_Channel) bool {
	c, name := w.idleCheck, [2]string{ch.Topic, ch.Channel}
	answered := func(s modelSession) bool { return slices.Contains(c.Answered, s.info.Instance) }
	for _, s := range w.sessions {
		known := slices.ContainsFunc(w.sessions, func(o modelSession) bool {
			return ProducerID(o.info) == ProducerID(s.info) && (o.replayed || answered(o))
		})
		if !known || (!answered(s) && slices.Contains(w.regs, modelReg{s.id, ch.Topic, ""})) {
			return false
		}
	}
	if w.cycle.abandonment && !w.served(ch.Topic) {
		return false
	}
	for a := range w.cycle.absent {
		if a.queue == (queue{ch.Topic, ch.Channel}) {
			return false
		}
	}
	return c.Term == w.term && c.Revision == w.policyRevision && ch.Wait == 0 && slices.Contains(w.channels, name) &&
		!slices.Contains(w.paused, name) && !slices.Contains(w.paused, [2]string{ch.Topic, ""})
}

func idleLines(c *fsmpb.IdleCheck) (lines []string) {
	if c == nil {
		return nil
	}
	lines = append(lines, fmt.Sprintf("idle check %d, term %d, revision %d, answered %v, finished %t", c.Index, c.Term, c.Revision, c.Answered, c.Finished))
	for _, ch := range c.Channels {
		lines = append(lines, fmt.Sprintf("  %s/%s: wait %v, %d messages, expired %t", ch.Topic, ch.Channel, time.Duration(ch.Wait), ch.Messages, ch.Expired))
	}
	return lines
}

// finishAll finishes a check, and proposes to remove its first n channels.
func finishAll(check uint64, n int) *fsmpb.Mutation {
	var expiries []*fsmpb.FinishIdleCheck_Expiry
	for i := range n {
		expiries = append(expiries, &fsmpb.FinishIdleCheck_Expiry{Channel: uint32(i), Audit: &fsmpb.Record{Id: fmt.Sprintf("idle/%d/%d", check, i), Entry: []byte("{}")}})
	}
	return FinishIdleCheck(check, expiries)
}

// withIdleCheck returns a sample with a max-idle and a check that one nsqd has answered.
func withIdleCheck(t testing.TB) *Registry {
	t.Helper()
	r := sample(t)
	r.Apply(40, 3, &fsmpb.Batch{Time: 7e9, Mutations: []*fsmpb.Mutation{
		UpdatePolicies(&fsmpb.UpdatePolicies{Set: []*fsmpb.Policy{{Topic: "orders", MaxIdle: 60e9}}}),
		StartIdleCheck(0, 40, []*fsmpb.IdleCheck_Channel{{Topic: "orders", Channel: "billing"}, {Topic: "orders", Channel: "trial"}}),
		AnswerIdleCheck(40, "I1", []int64{60e9, 0}, []int64{2, 500}),
	}})
	return r
}

// An older member would keep these settings in its log, but neither serve nor enforce them.
func TestMaxIdleAndHealthLimitsRequireCommandSet10(t *testing.T) {
	for p, want := range map[*fsmpb.Policy]uint32{
		{Topic: "t", MaxDepth: 1}:                8,
		{Topic: "t", MaxDepth: 1, MaxIdle: 60e9}: 10,
		{Topic: "t", DelayLimit: 60e9}:           10,
		{Topic: "t", LossLimit: 50}:              10,
	} {
		if set := commandSetOfPolicies(p); set != want {
			t.Errorf("%v: command set %d, want %d", p, set, want)
		}
	}
}
