package history

import (
	"fmt"
	"slices"
	"time"
)

// checkRealTopics checks that no member lists a real nsqd for a topic after the nsqd has
// deleted the topic or stopped gracefully. Consumers that were directed to the nsqd would
// create the topic again. The check covers topics that were created on an nsqd and never
// published to.
func checkRealTopics(e *evidence) []*finding {
	gone := newFinding("registry/deleted-is-gone", true,
		"Within 2 s after an nsqd deletes a topic or stops gracefully, no member lists that nsqd for the topic. "+
			"The registration does not reappear, even if a member was down.")

	lookups := make(map[string][]*Op)
	made := make(map[string]string) // the nsqd of each topic
	deleted := make(map[string]*Op)
	for i := range e.run.Ops {
		switch op := &e.run.Ops[i]; {
		case op.Kind == Lookup && op.Outcome == Done && op.Answer != nil:
			lookups[op.Topic] = append(lookups[op.Topic], op)
		case op.Outcome != Done || !slices.Contains(e.run.Header.NSQDs, op.Node):
		case op.Kind == CreateTopic:
			made[op.Topic] = op.Node
		case op.Kind == DeleteTopic:
			deleted[op.Topic] = op
		}
	}

	for topic, nsqd := range made {
		if op := deleted[topic]; op != nil {
			why := "although the topic was deleted at " + seconds(op.Return)
			e.checkNoProducers(gone, topic, why, lookups[topic], interval{op.Return, never})
		}
		for i := range e.run.Faults {
			if f := &e.run.Faults[i]; f.Kind == "stop" && f.hits(nsqd) && f.Began > 0 && f.End > 0 {
				why := "although the nsqd was stopped at " + seconds(f.Began)
				e.checkNoProducers(gone, topic, why, lookups[topic], interval{f.Began, f.End})
			}
		}
	}

	gone.setEvidence("%d topics created on nsqds, %d deleted, %d lookups 2 s or more after the deletion or the nsqd's stop",
		len(made), len(deleted), gone.seen)
	if gone.seen == 0 {
		gone.untested = "no topic was deleted on an nsqd"
	}
	e.setBound(gone, e.ours, "")
	return []*finding{gone}
}

// checkNoProducers checks that lookups of topic list no nsqd if their data is from within span. It
// exempts the first 2 s of span in which commits were possible.
func (e *evidence) checkNoProducers(f *finding, topic, why string, lookups []*Op, span interval) {
	from := e.afterStalls(span.from, sessionEndDeadline)
	span.to = min(span.to, e.nextRollback(span.from))
	var due []*Op
	for _, l := range after(lookups, from) {
		if l.Return >= span.to {
			break
		}
		age := time.Duration(l.Answer.StaleMS) * time.Millisecond
		if !l.Consistent && (age < 0 || l.Call-age-tolerance < from) {
			continue // the response reports that it may predate the change
		}
		due = append(due, l)
	}
	empty := func(l *Op) bool { return len(l.Answer.Producers) == 0 }
	e.expectOnEachMember(f, due, from, empty, func(l *Op) string {
		return fmt.Sprintf("still listed: %s listed %v for topic %s at %s, %s%s",
			l.Node, l.Answer.Producers, topic, seconds(l.Call), why, during(e.run, l.Call, l.Return))
	})
}
