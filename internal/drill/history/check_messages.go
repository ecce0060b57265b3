package history

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// A channelAt identifies a channel of a topic on one nsqd. life is the number of times that the
// nsqd's disk had been wiped.
type channelAt struct {
	node, topic, channel string
	life                 int
}

// messages indexes the published and received messages of a run.
type messages struct {
	published map[string]*Op // by message
	order     []*Op
	channels  map[channelAt]time.Duration // the time from which each channel is known to exist
	received  map[[2]string]int           // number of deliveries, by channel and message
	abandoned map[string]bool             // topics whose consumers stopped early; see Poll
}

// checkMessages checks that every acknowledged message reaches every channel that existed when
// it was published or whose consumer was waiting for the topic, and that no other message is delivered.
func checkMessages(e *evidence) []*finding {
	delivered := newFinding("messages/delivered", true,
		"Every acknowledged message is delivered at least once to each channel. "+
			"A killed nsqd may lose only the messages that its settings do not protect.")
	known := newFinding("messages/nothing-from-nowhere", true, "Every delivered message was published, and its body is unchanged.")
	twice := newFinding("messages/duplicates", false, "Duplicate deliveries are counted but allowed, because NSQ delivers at least once.")

	m := &messages{
		published: make(map[string]*Op), channels: make(map[channelAt]time.Duration), received: make(map[[2]string]int),
		abandoned: make(map[string]bool),
	}
	acknowledged := m.read(e)
	m.fromNowhere(e, known)
	m.lost(e, delivered)
	delivered.NoBacklog = e.withoutBacklog()

	stays := newFinding("messages/finished-stay-finished", true,
		"A message that was finished at least 2 s before a graceful stop of its nsqd is not delivered again after the restart.")
	m.returned(e, stays)

	again, times := 0, 0
	for _, n := range m.received {
		twice.seen++
		times += n
		again += n - 1
	}
	twice.setEvidence("%d deliveries", times)
	twice.Observed = numbered(again, "duplicate")
	if times > 0 {
		twice.Observed += fmt.Sprintf(", %.4f %%", 100*float64(again)/float64(times))
	}
	totals := fmt.Sprintf("%d acknowledged of %d published, %d channels; ", acknowledged, len(m.order), len(m.channels))
	delivered.Evidence = totals + delivered.Evidence

	if len(m.order) == 0 {
		for _, f := range []*finding{delivered, known, stays, twice} {
			f.untested = "nothing was published"
		}
	}
	return []*finding{delivered, known, stays, twice}
}

func (m *messages) read(e *evidence) (acknowledged int) {
	for i := range e.run.Ops {
		op := &e.run.Ops[i]
		switch op.Kind {
		case Publish:
			m.published[op.Message] = op
			m.order = append(m.order, op)
			if op.Outcome == Done {
				acknowledged++
			}
		case CreateChannel:
			if op.Outcome == Done && slices.Contains(e.run.Header.NSQDs, op.Node) {
				m.knows(op, e.wipeCount(op.Node, op.Return))
			}
		case Poll:
			m.knows(op, e.wipeCount(op.Node, op.Return))
			m.abandoned[op.Topic] = op.Outcome != Done
		case Receive:
			if from := m.published[op.Message]; from != nil {
				m.knows(op, e.wipeCount(op.Node, from.Call))
			}
			m.received[[2]string{op.Topic + "/" + op.Channel, op.Message}]++
		}
	}
	return acknowledged
}

// wipeCount returns how many times the disk of an nsqd had been wiped by time t.
func (e *evidence) wipeCount(nsqd string, t time.Duration) (n int) {
	for i := range e.run.Faults {
		if f := &e.run.Faults[i]; f.Kind == "wipe" && f.hits(nsqd) && max(f.Begin, f.Began) <= t {
			n++
		}
	}
	return n
}

// knows records that op's channel existed, in the given life of its nsqd, when op returned.
func (m *messages) knows(op *Op, life int) {
	c := channelAt{op.Node, op.Topic, op.Channel, life}
	if since, ok := m.channels[c]; !ok || op.Return < since {
		m.channels[c] = op.Return
	}
}

// fromNowhere checks that every delivery is intact and matches an earlier publish to the same
// topic that was not refused.
func (m *messages) fromNowhere(e *evidence, f *finding) {
	for i := range e.run.Ops {
		op := &e.run.Ops[i]
		if op.Kind != Receive {
			continue
		}
		f.seen++
		from := m.published[op.Message]
		switch {
		case op.Error != "":
			f.violate("corrupt: %s: %s", op, op.Error)
		case from == nil:
			f.violate("unexpected message: %s, which no client published", op)
		case from.Topic != op.Topic:
			f.violate("unexpected message: %s, which was published to %s", op, from.Topic)
		case from.Outcome == Refused:
			f.violate("unexpected message: %s, whose publish was refused at %s", op, seconds(from.Return))
		case op.Return < from.Call:
			f.violate("unexpected message: %s, before it was published at %s", op, seconds(from.Call))
		}
	}
	f.setEvidence("%d deliveries", f.seen)
}

// lost finds acknowledged messages that a channel never received. It processes the newest
// messages first, because the fewest faults can explain their loss.
func (m *messages) lost(e *evidence, f *finding) {
	channels := make(map[channelAt][]channelAt) // by topic, nsqd and life
	for c := range m.channels {
		key := channelAt{node: c.node, topic: c.topic, life: c.life}
		channels[key] = append(channels[key], c)
	}
	for _, all := range channels {
		slices.SortFunc(all, func(a, b channelAt) int { return strings.Compare(a.channel, b.channel) })
	}

	destroyed := newLosses()
	nobody := make(map[channelAt]int)
	backlog := newFinalBacklog(e.run.Header.Backlog)
	var missing []string
	for _, op := range slices.Backward(m.order) {
		if op.Outcome != Done {
			continue
		}
		key := channelAt{node: op.Node, topic: op.Topic, life: e.wipeCount(op.Node, op.Call)}
		if len(channels[key]) == 0 {
			nobody[key]++
		}
		for _, c := range channels[key] {
			if op.Call < m.channels[c] {
				continue
			}
			f.seen++
			if m.received[[2]string{c.topic + "/" + c.channel, op.Message}] > 0 {
				continue
			}
			if m.abandoned[c.topic] {
				f.markInconclusive("the consumers of topic %s stopped before their channels were empty", c.topic)
				continue
			}
			if destroyed.excuses(e, op, c) || backlog.excuses(c) {
				continue
			}
			missing = append(missing, fmt.Sprintf("message %s of topic %s, acknowledged by %s at %s, never reached channel %s",
				op.Message, op.Topic, op.Node, seconds(op.Return), c.channel))
		}
	}

	if n := len(missing); n > 0 && e.run.Header.Quiet == 0 {
		f.markInconclusive("the run ended with %s still outstanding", numbered(n, "delivery"))
		missing = nil
	}
	for _, m := range slices.Backward(missing) {
		f.violate("lost: %s", m)
	}

	f.setEvidence("%d deliveries were expected", f.seen)
	f.Observed = fmt.Sprintf("%d lost", f.violations)
	destroyed.report(f)
	backlog.report(f)
	for key, n := range nobody {
		f.markInconclusive("%s of topic %s at %s had no known channel", numbered(n, "message"), key.topic, key.node)
	}
}

const (
	// synced is the time within which an nsqd has persisted a FIN.
	synced = 2 * time.Second
	// inTime is how soon after delivery a message must be finished for the FIN to be certain to
	// arrive before the message timeout.
	inTime = time.Second
)

// failoverDuplicate reports whether another nsqd delivered the message again, and a failover before fin can
// explain its copy; see "Duplicates" in docs/reference/replication.md. A client that records
// finishes consumes from one nsqd.
func (m *messages) failoverDuplicate(e *evidence, fin, again *Op) bool {
	from := m.published[fin.Message]
	return from != nil && again.Client != fin.Client && e.nextUngracefulFault(from.Node, from.Call+synced) < fin.Call
}

// returned finds messages that were finished well before a graceful restart of their nsqd and
// were delivered again after it.
func (m *messages) returned(e *evidence, f *finding) {
	came := make(map[[2]string]*Op) // the latest delivery, by channel and message
	finished := make(map[[2]string]*Op)
	for i := range e.run.Ops {
		op := &e.run.Ops[i]
		key := [2]string{op.Topic + "/" + op.Channel, op.Message}
		switch op.Kind {
		case Finish:
			if last := came[key]; last != nil && op.Outcome == Done && op.Call-last.Call < inTime {
				finished[key] = op
			}
		case Receive:
			if fin := finished[key]; fin != nil && e.restarted(op.Node, fin.Return+synced, op.Call) && !m.failoverDuplicate(e, fin, op) {
				f.violate("redelivered: message %s was delivered to channel %s again at %s, after a graceful restart of %s; "+
					"it was finished at %s", op.Message, op.Channel, seconds(op.Call), op.Node, seconds(fin.Return))
			}
			delete(finished, key) // a redelivery shows that the FIN had no effect
			came[key] = op
		}
	}

	// Count the messages that could have been redelivered.
	for key, fin := range finished {
		node := m.published[key[1]].at()
		if since := fin.Return + synced; e.restarted(node, since, e.nextUngracefulFault(node, since)) {
			f.seen++
		}
	}

	f.setEvidence("%s finished before a graceful restart of the nsqd", numbered(f.seen, "message"))
	f.Observed = fmt.Sprintf("%d redelivered", f.violations)
	if f.seen == 0 && f.violations == 0 {
		f.untested = "no nsqd was restarted gracefully after a message was finished"
	}
}

// at returns the node that op was sent to, or "" if op is nil.
func (op *Op) at() string {
	if op == nil {
		return ""
	}
	return op.Node
}

// restarted reports whether node was gracefully stopped and restarted between a and b, with no
// other fault affecting it.
func (e *evidence) restarted(node string, a, b time.Duration) bool {
	stopped := false
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		switch {
		case !f.hits(node) || f.lasted().to < a-synced || f.Begin > b:
		case f.Kind != "stop" || f.Begin < a || f.End == 0 || f.End > b:
			return false
		default:
			stopped = true
		}
	}
	return stopped
}

// nextUngracefulFault returns the time just before the first fault on node after a that is not a graceful
// restart, or never if there is none.
func (e *evidence) nextUngracefulFault(node string, a time.Duration) time.Duration {
	for i := range e.run.Faults {
		if f := &e.run.Faults[i]; f.hits(node) && f.Kind != "stop" && f.lasted().to >= a-synced {
			return f.Begin - 1
		}
	}
	return never
}
