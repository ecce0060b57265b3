package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"nsqraft/fsm/fsmpb"
)

// modelLifeCycle is the reference model's part of the life cycle of names. Random logs are too
// short to reach maxDeleted or maxAbsentHolders, so it has no limits.
type modelLifeCycle struct {
	since    uint64
	now      int64
	deleted  map[queue]uint64
	dormant  []string
	released map[queue]int64 // of the channels that can expire
	absent   map[modelAbsence]uint64

	abandonment bool
	abandoned   map[queue]string // the ProducerID that deleted the channel
	exits       []string
}

type modelAbsence struct {
	queue
	nsqd string
}

func newModelLifeCycle() modelLifeCycle {
	return modelLifeCycle{deleted: make(map[queue]uint64), released: make(map[queue]int64), absent: make(map[modelAbsence]uint64), abandoned: make(map[queue]string)}
}

func (w *model) fencedOut(n queue, fence uint64) bool {
	return fence > 0 && max(w.cycle.deleted[n], w.cycle.deleted[queue{n.topic, ""}]) >= fence
}

func (w *model) recordDeleted(n queue) {
	if w.cycle.since > 0 {
		w.cycle.deleted[n] = w.index
	}
}

// pin prevents a channel from expiring.
func (w *model) pin(n queue) {
	delete(w.cycle.released, n)
	delete(w.cycle.abandoned, n)
	maps.DeleteFunc(w.cycle.absent, func(a modelAbsence, _ uint64) bool { return a.queue == n })
}

func (w *model) markAbsent(n queue, nsqd string) {
	if _, expires := w.cycle.released[n]; expires && !w.cycle.abandonment {
		w.cycle.absent[modelAbsence{n, nsqd}] = w.index
	}
}

func (w *model) markReleased(n queue) {
	if _, expires := w.cycle.released[n]; expires && !w.cycle.abandonment {
		w.cycle.released[n] = w.cycle.now
	}
}

func modelIsNSQD(p *fsmpb.Producer, holder string) bool {
	return holder == ProducerID(p) || holder == p.DataId
}

func modelHolder(p *fsmpb.Producer) string { return cmp.Or(p.DataId, ProducerID(p)) }

// releaseAbsences removes the selected absences of the session's nsqd.
func (w *model) releaseAbsences(id SessionID, selected func(queue, uint64) bool) {
	for a, since := range w.cycle.absent {
		if modelIsNSQD(w.session(id).info, a.nsqd) && selected(a.queue, since) {
			delete(w.cycle.absent, a)
			w.markReleased(a.queue)
		}
	}
}

func (w *model) recordUnregister(id SessionID, topic, channel string) {
	covers := func(n queue, _ uint64) bool { return n.topic == topic && (channel == "" || n.channel == channel) }
	w.releaseAbsences(id, covers)
	for _, r := range w.regs {
		if n := (queue{r.topic, r.channel}); covers(n, 0) && w.producer(r.id) == w.producer(id) {
			w.markReleased(n)
		}
	}
}

func (w *model) recordDisconnect(id SessionID) {
	nsqd := modelHolder(w.session(id).info)
	position := slices.IndexFunc(w.sessions, func(s modelSession) bool { return s.id == id })
	superseded := slices.ContainsFunc(w.sessions[position+1:], func(s modelSession) bool {
		return ProducerID(s.info) == w.producer(id) && modelIsNSQD(s.info, nsqd) && s.replayed && !w.orphaned(s.id) &&
			(w.orphaned(id) || (s.id.Node == id.Node && s.id.Epoch == id.Epoch))
	})
	for _, r := range w.regs {
		shared := func(o modelReg) bool {
			return o.id != id && o.topic == r.topic && o.channel == r.channel && w.producer(o.id) == w.producer(id) && modelHolder(w.session(o.id).info) == nsqd
		}
		switch {
		case r.id != id || slices.ContainsFunc(w.regs, shared):
		case superseded:
			w.markReleased(queue{r.topic, r.channel})
		default:
			w.markAbsent(queue{r.topic, r.channel}, nsqd)
		}
	}
}

// served reports whether an nsqd has the topic.
func (w *model) served(topic string) bool {
	return slices.ContainsFunc(w.regs, func(r modelReg) bool { return r.topic == topic })
}

func (w *model) cancelExpiry(n queue) {
	if w.cycle.abandoned[n] != "" {
		delete(w.cycle.abandoned, n)
		w.cycle.released[n] = w.cycle.now
	}
}

// unregister removes the selected registrations for the session's UNREGISTER of n.
func (w *model) unregister(id SessionID, n queue, gone func(modelReg) bool) {
	producer := w.producer(id)
	held := slices.ContainsFunc(w.producersOf(n.topic, n.channel), func(p TopicProducer) bool { return p.ID == producer })
	w.removeRegs(gone)
	if !held || !w.cycle.abandonment {
		return
	}
	_, expires := w.cycle.released[n]
	if expires && len(w.producersOf(n.topic, n.channel)) == 0 {
		w.cycle.abandoned[n], w.cycle.released[n] = producer, w.cycle.now
	}
	for c, by := range w.cycle.abandoned {
		recent := time.Duration(w.cycle.now-w.cycle.released[c]).Abs() <= 10*time.Second
		if n == (queue{c.topic, ""}) && by == producer && recent && !ephemeral(c.topic) {
			w.cancelExpiry(c)
		}
	}
}

// retire handles an ephemeral topic without registrations.
func (w *model) retire(topic string) {
	w.forgetPaused([2]string{topic, ""})
	for _, channel := range w.channelsOf(topic) {
		w.forgetPaused([2]string{topic, channel})
		if ephemeral(channel) || w.cycle.since == 0 {
			w.forgetChannel(topic, channel)
		}
	}
	w.topics = slices.DeleteFunc(w.topics, func(t string) bool { return t == topic })
	if len(w.channelsOf(topic)) > 0 && !slices.Contains(w.cycle.dormant, topic) {
		w.cycle.dormant = append(w.cycle.dormant, topic)
	}
}

func (w *model) forgetDormant(topic string) {
	w.cycle.dormant = slices.DeleteFunc(w.cycle.dormant, func(t string) bool { return t == topic })
}

func (w *model) keepName(m *fsmpb.KeepName) Result {
	n := queue{m.Topic, m.Channel}
	if w.fencedOut(n, m.Fence) || w.cycle.since == 0 {
		return ResultStale
	}
	w.know(n.topic, n.channel)
	w.cancelExpiry(n)
	w.markAbsent(n, m.Nsqd)
	return ResultOK
}

func (w *model) expireChannel(m *fsmpb.ExpireChannel) Result {
	for _, c := range w.unregisteredChannels() {
		if c.Topic == m.Topic && c.Channel == m.Channel && !c.Unused.IsZero() && c.Unused.UnixNano() == m.Released {
			w.forgetChannel(c.Topic, c.Channel)
			return ResultOK
		}
	}
	return ResultStale
}

// unregisteredChannels leaves Declared false, because the model does not track it.
func (w *model) unregisteredChannels() (all []UnregisteredChannel) {
	for _, pair := range w.channels {
		n := queue{pair[0], pair[1]}
		if ephemeral(n.channel) || len(w.producersOf(n.topic, n.channel)) > 0 {
			continue
		}
		c := UnregisteredChannel{Topic: n.topic, Channel: n.channel, Paused: slices.Contains(w.paused, pair)}
		for a := range w.cycle.absent {
			if a.queue == n {
				c.Absent++
			}
		}
		counts := !w.cycle.abandonment || (w.cycle.abandoned[n] != "" && w.served(n.topic))
		if released, expires := w.cycle.released[n]; expires && counts && c.Absent == 0 && !c.Paused {
			c.Unused = time.Unix(0, released)
		}
		all = append(all, c)
	}
	return all
}

// lifeCycleOf returns the state of v in the form of the model.
func lifeCycleOf(v *View) modelLifeCycle {
	c := newModelLifeCycle()
	c.since, c.abandonment, c.exits = v.lifeCycleSince, v.AbandonmentEnabled(), v.exits
	for _, rec := range deletedRecords(v) {
		c.deleted[queue{rec.Topic, rec.Channel}] = rec.Index
	}
	for t := range v.TopicsWithDormant() {
		if v.Topic(t.name) == nil {
			c.dormant = append(c.dormant, t.name)
		}
		for _, channel := range t.Channels() {
			if u := v.usageOf(t.name, channel); u != nil {
				c.released[queue{t.name, channel}] = u.released
				if u.abandoned() {
					c.abandoned[queue{t.name, channel}] = u.abandonedBy
				}
			}
		}
	}
	v.absent.Scan(func(key string, n queue) bool {
		c.absent[modelAbsence{n, key}] = 0 // remains if the index has an entry that the channel lacks
		for _, h := range v.usageOf(n.topic, n.channel).absent {
			if absentKey(h.nsqd, n) == key {
				delete(c.absent, modelAbsence{n, key})
				c.absent[modelAbsence{n, h.nsqd}] = h.since
			}
		}
		return true
	})
	return c
}

// lines describes the state in sorted lines.
func (c modelLifeCycle) lines(unregistered []UnregisteredChannel) (lines []string) {
	if c.since > 0 {
		lines = append(lines, fmt.Sprintf("names enabled at %d", c.since))
		for _, u := range unregistered {
			line := fmt.Sprintf("unregistered %s/%s, %d absent, paused %t", u.Topic, u.Channel, u.Absent, u.Paused)
			if !u.Unused.IsZero() {
				line += fmt.Sprintf(", unused since %v", time.Duration(u.Unused.UnixNano()))
			}
			lines = append(lines, line)
		}
	}
	if c.abandonment {
		lines = append(lines, "names expire only if abandoned")
	}
	for n, producer := range c.abandoned {
		lines = append(lines, fmt.Sprintf("abandoned %s/%s by %s", n.topic, n.channel, producer))
	}
	if len(c.exits) > 0 {
		lines = append(lines, fmt.Sprint("exits ", c.exits))
	}
	for n, index := range c.deleted {
		lines = append(lines, fmt.Sprintf("names deleted %s/%s at %d", n.topic, n.channel, index))
	}
	for _, topic := range c.dormant {
		lines = append(lines, "names dormant "+topic)
	}
	for n, released := range c.released {
		lines = append(lines, fmt.Sprintf("names released %s/%s at %v", n.topic, n.channel, time.Duration(released)))
	}
	for a, since := range c.absent {
		lines = append(lines, fmt.Sprintf("names absent %s/%s on %s since %d", a.topic, a.channel, a.nsqd, since))
	}
	slices.Sort(lines)
	return lines
}
