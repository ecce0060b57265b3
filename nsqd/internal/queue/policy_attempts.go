package queue

// max-attempts counts failures, and a timeout is not always one: a consumer that crashes or falls behind
// lets all of its messages time out, whichever of them is the cause. Such a timeout is doubtful. It uses an
// attempt, but never the last one, and it makes the message a suspect. A suspect's last attempt is a trial:
// the message goes to a consumer without messages in flight, which receives no other until the trial ends. If
// a consumer requeues a suspect, the message has not caused the timeouts, and regains those attempts.
//
// The attempts field thus never exceeds max-attempts. That matters, because client libraries discard a
// message beyond their own limit.

// maxSuspects bounds backlog.suspects. A message that is forgotten only gets further attempts.
const maxSuspects = 100_000

// An isolation is a consumer's part in a trial.
type isolation int8

const (
	notIsolated isolation = iota
	awaitsTrial           // the first queued message needs a trial, so the consumer finishes its others first
	holdsTrial
)

// evidence records a consumer's deliveries and answers, from which countTimeout decides whether a timeout is
// a failure. It is guarded by the channel's mutex.
type evidence struct {
	alone     bool  // the last delivery was a single message, and no other was in flight
	behind    bool  // since then, the consumer has answered an overdue message
	overdue   int   // messages that timed out among others, and that the client may still be processing
	overtaken int64 // the latest delivery time of a message that was answered promptly, by queueEnv.clock
}

// noteLateAnswer records a FIN or REQ for a message that is no longer in flight to the consumer.
func (v *evidence) noteLateAnswer() {
	if v.overdue > 0 {
		v.overdue--
		v.behind = true
	}
}

// limitsAttemptsLocked reports whether the queue's policy has max-attempts.
func (b *backlog) limitsAttemptsLocked() bool {
	e := b.enforcer.Load()
	return e != nil && e.policy.MaxAttempts > 0
}

// noteAnswerLocked records that the consumer of an in-flight message has finished or requeued it. The answer
// for a suspect may belong to an earlier delivery, so it shows nothing.
func (c *Channel) noteAnswerLocked(m *Message, now int64) {
	if co := m.consumer; m.sent > co.overtaken && now-m.sent < co.timeout/2 {
		if _, suspect := c.backlog.suspects[m.ID]; !suspect {
			co.overtaken = m.sent
		}
	}
}

// countRequeueLocked precedes the requeue of an in-flight message, which is always a failure.
func (c *Channel) countRequeueLocked(m *Message, now int64) {
	if b := &c.backlog; b.limitsAttemptsLocked() {
		c.noteAnswerLocked(m, now)
		if doubtful := b.suspects[m.ID]; doubtful > 0 {
			m.Attempts = max(m.Attempts, doubtful+1) - doubtful
			delete(b.suspects, m.ID)
		}
	}
}

// countTimeoutLocked precedes the end of the flight of a message that has timed out. The message has failed
// if it was its consumer's only one, or if the consumer has passed it over for later ones.
func (c *Channel) countTimeoutLocked(m *Message) {
	b, co := &c.backlog, m.consumer
	if !b.limitsAttemptsLocked() {
		return
	}

	alone := co.alone && !co.behind
	overtaken := !co.unsubscribed && co.overtaken > m.sent
	failed := alone || overtaken
	if failed && c.env.stopping.Err() == nil { // during a stop, nsqd itself may have prevented the response
		return
	}

	if !co.alone {
		co.overdue++
	}
	doubtful := b.suspects[m.ID]
	if b.enforcer.Load().policy.Exhausted(m.Attempts) {
		m.Attempts-- // a doubtful timeout must not use the last attempt
	} else {
		doubtful++
	}
	if b.suspects == nil || len(b.suspects) >= maxSuspects {
		b.suspects = make(map[MessageID]uint16)
	}
	b.suspects[m.ID] = doubtful
}

// storedAttemptsLocked returns the attempts to write to disk for a message. Under max-attempts, they omit a
// delivery in progress, because nsqd's exit is not a failure of the message.
func (b *backlog) storedAttemptsLocked(m *Message) uint16 {
	if m.awaitsAnswer() && m.Attempts > 0 && b.limitsAttemptsLocked() {
		return m.Attempts - 1
	}
	return m.Attempts
}

// needsTrialLocked reports whether the message's next delivery is the last attempt of a suspect.
func (e *enforcer) needsTrialLocked(m *Message) bool {
	if len(e.suspects) == 0 || !e.policy.Exhausted(m.Attempts+1) {
		return false
	}
	_, suspect := e.suspects[m.ID]
	return suspect
}

// isolateLocked sets the consumer's isolation, and updates the totals that depend on it.
func (c *Channel) isolateLocked(co *Consumer, to isolation) {
	before := co.freeSlots()
	co.isolation = to
	c.backlog.ready.update(co, before, co.freeSlots())
}

// beginTrialLocked gives the trial to co, and releases the other consumers that were waiting for it.
func (c *Channel) beginTrialLocked(co *Consumer) {
	c.isolateLocked(co, holdsTrial)
	for _, other := range c.consumers {
		if other.isolation == awaitsTrial {
			c.isolateLocked(other, notIsolated)
			if other.waits == waitReady {
				c.wakeLocked(other)
			}
		}
	}
}
