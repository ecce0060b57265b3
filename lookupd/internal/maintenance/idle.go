package maintenance

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
	"nsqraft/lookupd/internal/policies"
	"nsqraft/lookupd/internal/presence"
)

// A channel expires when two measurements have reached its max-idle. Each nsqd measures how long the
// channel has had no consumer there. A member measures how long it has seen no reason to doubt that
// these nsqds know of all consumers. The member's measurement is called the channel's period. Both use
// monotonic clocks and store nothing, so a restart only delays the expiry.
//
// When a member's period is complete, it starts a check in the registry, which holds one check at a time.
// Each nsqd answers with the time that the channel still lacks there, its wait. The member that started
// the check then finishes it, and the registry deletes the channels for which every nsqd has answered
// without a wait. A deletion discards messages, so every doubt restarts the period or keeps the channel.
// See "Idle channels" in lookupd/DESIGN.md.

const (
	// idleCheckTimeout is how long a check waits for the nsqds, which ask for it every 5 s.
	idleCheckTimeout = 30 * time.Second
	// idleResultTime is how long the decision of a check stays available before the next check starts.
	idleResultTime = 2 * time.Second
	// idleRetry is the longest time until a channel is checked again after an nsqd has not answered.
	idleRetry = 10 * time.Minute
	// maxStale is how far the member may lag for its view to count as an observation.
	maxStale = 5 * time.Second
	// maxUnobserved is the longest pause between two observations that does not restart all periods.
	maxUnobserved = 30 * time.Second
	// absenceDelay covers the time between an nsqd's disconnect and the record of its absence.
	absenceDelay = 10 * time.Second
)

// An idlePeriod is one member's measurement for one channel.
type idlePeriod struct {
	maxIdle time.Duration
	since   time.Time
	due     time.Time // of the next check; at least maxIdle after since
	holders []holder
	topic   *fsm.Topic // the version that has these holders
}

// A holder is an nsqd process that has registered a channel, or its topic and may have a copy.
type holder struct {
	instance string // empty for upstream nsqd
	channel  string // empty for the topic
}

// A departure is an nsqd that has disconnected within absenceDelay, and may still have consumers.
type departure struct {
	instance string
	at       time.Time
}

// An idleTracker measures the periods of the channels that have a max-idle, and decides when to start
// and finish a check. The zero value is ready to use.
type idleTracker struct {
	view     *fsm.View // of the last observation
	observed time.Time
	absences bool                            // view has an absent nsqd that may return
	set      *policy.Set                     // the queue policies of view
	periods  map[policy.Selector]*idlePeriod // without the channels that cannot expire now

	departures map[string]departure // the nsqds that have just disconnected, by the ID of the data directory

	checkChanged time.Time // when this member saw the latest check start or finish
	proposed     time.Time // when this member last proposed a check
	own          uint64    // index of the latest check that this member has started
}

// checkIdleChannels observes the registry, and starts or finishes a check if that is due.
func (w *Worker) checkIdleChannels(ctx context.Context) {
	view, now := w.reg.View(), time.Now()
	t := &w.idle
	// An outdated view could lack an nsqd with a consumer. A negative Stale means that the lag is unknown.
	stale := w.reg.Freshness().Stale
	viewIsCurrent := stale >= 0 && stale <= maxStale
	if !viewIsCurrent {
		return
	}
	t.observe(view, now)

	// t.finish and t.start return nil if nothing is due. t.finish comes first, because t.start would replace this
	// member's overdue check. A mutation that fails or has no effect needs no handling, because the next call of
	// checkIdleChannels decides again.
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	if m := t.finish(now); m != nil {
		if result, err := w.reg.Submit(ctx, m).Wait(); err == nil && result == fsm.ResultOK {
			w.logExpired(ctx)
		}
	} else if m := t.start(now); m != nil {
		t.proposed = now
		// Several members may propose a check at once, and only one of them gets ResultOK.
		if result, err := w.reg.Submit(ctx, m).Wait(); err == nil && result == fsm.ResultOK {
			// This member recognizes its own check by the log index, which only a new view has. No other member has
			// replaced the check yet, because start lets an open check run for much longer than ctx lasts. If the read
			// fails, the check stays open until a member replaces it.
			if view, err := w.reg.Consistent(ctx); err == nil {
				t.own = view.IdleCheck().GetIndex()
			}
		}
	}
}

// logExpired logs the channels that this member's check has removed.
func (w *Worker) logExpired(ctx context.Context) {
	view, err := w.reg.Consistent(ctx)
	if err != nil || view.IdleCheck().GetIndex() != w.idle.own {
		return // the audit log has them
	}
	for _, c := range view.IdleCheck().Channels {
		if c.Expired {
			w.logger.Warn("deleting a channel that has had no consumer for its max-idle",
				"topic", c.Topic, "channel", c.Channel, "messages", c.Messages)
		}
	}
}

// observe records v as the state of the registry at now, and updates the periods, the departures and the state of the
// latest check. A period counts only the time that an unbroken series of observations has covered.
func (t *idleTracker) observe(v *fsm.View, now time.Time) {
	last := t.view // nil if no earlier observation counts
	if last == nil || now.Sub(t.observed) > maxUnobserved {
		// This is the first observation, or it follows a gap in which an nsqd may have come and gone. All periods begin
		// now.
		last = nil
		t.periods = nil
	}
	t.view = v
	t.observed = now

	// observe runs every second, so it recomputes only the state whose inputs have changed. A version of the policies
	// is identified by the log index and the time of its last change.
	policiesChanged := last == nil || last.PolicyRevision() != v.PolicyRevision() || last.PoliciesChanged() != v.PoliciesChanged()
	if policiesChanged {
		t.set, _ = policy.NewSet(policies.Of(v)) // if this version cannot interpret them, the nil set has no max-idle
	}
	registryChanged := last == nil || last.Index() != v.Index()
	if registryChanged || t.absences { // an absence can expire without a change of the registry
		t.updatePeriods(now)
	}
	t.updateDepartures(last, now)

	// The remaining steps apply only if a check has started or finished since the last observation.
	c := v.IdleCheck()
	sameCheck := last != nil && last.IdleCheck().GetIndex() == c.GetIndex()
	if sameCheck && last.IdleCheck().GetFinished() == c.GetFinished() {
		return
	}
	t.checkChanged = now
	if c.GetFinished() {
		t.reschedule(c, now) // its result determines when its channels are due again
	}
}

// reschedule sets the time of the next check for the channels of c, which has just finished. Every member does this,
// so that none repeats a check whose result it can predict.
func (t *idleTracker) reschedule(c *fsmpb.IdleCheck, now time.Time) {
	for _, ch := range c.Channels {
		name := policy.Selector{Topic: ch.Topic, Channel: ch.Channel}
		switch p := t.periods[name]; {
		case p == nil: // the channel is deleted, or cannot expire now
		case ch.Expired: // a registration has created it again, so it gets a full period
			p.since, p.due = now, now.Add(p.maxIdle)
		default:
			// The channel cannot expire before the longest wait that an nsqd has reported. If there is none, the check
			// had no result, for example because an nsqd did not answer.
			wait := cmp.Or(time.Duration(ch.Wait), idleRetry)
			if due := now.Add(min(wait, p.maxIdle)); due.After(p.due) {
				p.due = due
			}
		}
	}
}

// updateDepartures compares the connected nsqds with those of last, which may be nil.
func (t *idleTracker) updateDepartures(last *fsm.View, now time.Time) {
	if last != nil && last.NodesChanged() != t.view.NodesChanged() {
		if t.departures == nil {
			t.departures = make(map[string]departure)
		}
		for p := range last.Producers() {
			if p.Info.GetDataId() != "" {
				t.departures[p.Info.DataId] = departure{p.Info.Instance, now}
			}
		}
		for p := range t.view.Producers() {
			delete(t.departures, p.Info.GetDataId())
		}
	}
	maps.DeleteFunc(t.departures, func(_ string, d departure) bool {
		return now.Sub(d.at) >= absenceDelay || t.view.Exited(d.instance)
	})
}

// updatePeriods rebuilds t.periods from t.view. A channel keeps its period only while the connected nsqds know of
// every consumer that the channel has had during that period. A channel that is left out cannot expire, and begins a
// new period when a later call includes it again.
func (t *idleTracker) updatePeriods(now time.Time) {
	v := t.view
	previous := t.periods
	t.periods = nil
	t.absences = false
	if t.set.ShortestMaxIdle() == 0 { // no policy has a max-idle
		return
	}

	// The registry does not know the channels of an absent or draining nsqd. Any channel may have a consumer there,
	// so none has a period.
	t.absences = len(presence.Awaited(v, now)) > 0
	if t.absences {
		return
	}
	sessions := make(map[string][]*fsm.Session) // by producer
	for p := range v.Producers() {
		if p.State == cluster.Draining {
			return
		}
		for _, id := range p.Sessions() {
			sessions[p.ID] = append(sessions[p.ID], v.Session(id))
		}
	}

	t.periods = make(map[policy.Selector]*idlePeriod)
	for _, topic := range v.TopicNames() {
		if !v.Topic(topic).Registered() { // consumers cannot subscribe without an nsqd, so this time does not count
			continue
		}
		for _, channel := range v.Topic(topic).Channels() {
			maxIdle := t.set.MaxIdle(topic, channel)
			// The channel cannot expire without a max-idle, or while the registry keeps it. The registry keeps a
			// channel that is paused or whose topic is paused.
			if maxIdle == 0 || v.KeepsIdleChannel(topic, channel) {
				continue
			}

			name := policy.Selector{Topic: topic, Channel: channel}
			p := previous[name]
			sameMaxIdle := p != nil && p.maxIdle == maxIdle
			if sameMaxIdle && p.topic == v.Topic(topic) { // topics are immutable, so the holders are the same too
				t.periods[name] = p
				continue
			}

			holders := holdersOf(v, sessions, name)
			// The zero holder is an upstream nsqd that has the topic. Such an nsqd cannot answer a check.
			if slices.Contains(holders, holder{}) {
				continue
			}
			// A new period begins for a new max-idle. It also begins if a holder has left, because that nsqd's
			// measurement is lost. An additional holder changes nothing, because it answers the check with its own
			// measurement.
			if !sameMaxIdle || !containsAll(holders, p.holders) {
				p = &idlePeriod{maxIdle: maxIdle, since: now, due: now.Add(maxIdle)}
			}
			p.holders = holders
			p.topic = v.Topic(topic)
			t.periods[name] = p
		}
	}
}

// holdersOf returns the sorted holders of the channel. An nsqd that has registered it appears twice.
func holdersOf(v *fsm.View, sessions map[string][]*fsm.Session, name policy.Selector) (holders []holder) {
	for _, p := range v.Topic(name.Topic).Producers() {
		for _, s := range sessions[p.ID] {
			for _, channel := range []string{"", name.Channel} {
				if v.Holds(s.ID, name.Topic, channel) {
					holders = append(holders, holder{s.Info.GetInstance(), channel})
				}
			}
		}
	}
	slices.SortFunc(holders, holder.compare)
	return slices.Compact(holders)
}

func (h holder) compare(other holder) int {
	return cmp.Or(cmp.Compare(h.instance, other.instance), cmp.Compare(h.channel, other.channel))
}

func containsAll(sorted, wanted []holder) bool {
	return !slices.ContainsFunc(wanted, func(h holder) bool {
		_, found := slices.BinarySearchFunc(sorted, h, holder.compare)
		return !found
	})
}

// start returns the mutation that starts a check of the channels that are due, or nil if no check should start now.
// The mutation has no effect if another member has started a check first, or if the policies have changed.
func (t *idleTracker) start(now time.Time) *fsmpb.Mutation {
	if len(t.departures) > 0 {
		// An nsqd has just disconnected. It may yet be recorded as absent, which restarts all periods.
		return nil
	}
	// The registry holds one check, so a new check replaces the last one.
	last := t.view.IdleCheck()
	if last != nil {
		age := now.Sub(t.checkChanged) // since the check finished, or since it started if it is open
		// The member that started a check normally finishes it within idleCheckTimeout. After twice that time, the
		// check counts as given up.
		inProgress := !last.Finished && age < 2*idleCheckTimeout
		// A finished check stays for idleResultTime, so that the nsqds can read its result.
		if age < idleResultTime || inProgress {
			return nil
		}
	}

	var due []policy.Selector
	for name, p := range t.periods {
		if !now.Before(p.due) {
			due = append(due, name)
		}
	}
	if due == nil {
		return nil
	}
	// A check has a limited size, so the channels that have been due for longest go first.
	slices.SortFunc(due, func(a, b policy.Selector) int {
		return cmp.Or(t.periods[a].due.Compare(t.periods[b].due), a.Compare(b))
	})
	var channels []*fsmpb.IdleCheck_Channel
	for _, name := range due[:min(len(due), fsm.MaxIdleChannels)] {
		channels = append(channels, &fsmpb.IdleCheck_Channel{Topic: name.Topic, Channel: name.Channel})
	}
	return fsm.StartIdleCheck(last.GetIndex(), t.view.PolicyRevision(), channels)
}

// finish returns the mutation that finishes this member's check and names the channels to delete. It returns nil if
// this member has no open check, or if an answer that could permit a deletion may still arrive.
func (t *idleTracker) finish(now time.Time) *fsmpb.Mutation {
	c := t.view.IdleCheck()
	if c == nil || c.Finished || c.Index != t.own {
		return nil
	}
	age := now.Sub(t.proposed)
	var expiries []*fsmpb.FinishIdleCheck_Expiry
	for i, ch := range c.Channels {
		// The period was complete when the check was proposed. It may since have ended (nil) or restarted, which moves
		// p.since forward.
		p := t.periods[policy.Selector{Topic: ch.Topic, Channel: ch.Channel}]
		periodBroken := p == nil || t.proposed.Sub(p.since) < p.maxIdle
		recentlyUsed := ch.Wait > 0               // on some nsqd, the channel has not been idle for its max-idle
		answersTooOld := age > 2*idleCheckTimeout // a consumer may have connected since the answers
		if periodBroken || recentlyUsed || answersTooOld {
			continue // the channel is kept, whatever the remaining answers are
		}

		if !t.view.IdleCheckAnswered(ch.Topic) { // an nsqd that may have the channel has not answered
			if age < idleCheckTimeout {
				return nil // the answer may still arrive
			}
			continue // the channel is kept, because that nsqd may have a consumer
		}
		expiries = append(expiries, &fsmpb.FinishIdleCheck_Expiry{
			Channel: uint32(i),
			Audit:   expiryEntry(ch, t.set.Resolve(ch.Topic, ch.Channel), now),
		})
	}
	return fsm.FinishIdleCheck(c.Index, expiries)
}

// expiryEntry returns the audit log entry for the deletion of c by p.
func expiryEntry(c *fsmpb.IdleCheck_Channel, p *policy.Policy, now time.Time) *fsmpb.Record {
	entry, _ := json.Marshal(cluster.Event{ // plain data
		ID: uint64(now.UnixMilli()), At: now.UTC(), Kind: "registry", Action: "expire_channel", Topic: c.Topic, Channel: c.Channel,
		Text: fmt.Sprintf("policy %s deleted channel %s/%s after %s without a consumer; messages deleted: %d",
			p.Selector, c.Topic, c.Channel, p.MaxIdle, c.Messages),
	})
	return &fsmpb.Record{Id: "idle/" + rand.Text(), Entry: entry}
}
