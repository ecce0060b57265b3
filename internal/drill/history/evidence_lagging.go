package history

import (
	"net/http"
	"strings"
	"time"
)

const (
	// maxLag is the data age from which a member with a leader returns 503 instead of 404 for a
	// topic that it does not know.
	maxLag = 2 * time.Second
	// laggingFor is how long before and after a response with that age the member may be lagging.
	laggingFor = time.Second
)

// lagEvidence identifies the 503 responses that a lagging member must return.
type lagEvidence struct {
	lagging map[string]intervals // by member: when it served lookups, had a leader and was behind
	known   map[memberTopic]*Op  // the first response that shows the topic in the member's committed state
	deleted map[string]*Op       // by topic: the first deletion that may have taken effect
}

type memberTopic struct{ member, topic string }

func newLagEvidence(run *Run) *lagEvidence {
	lag := &lagEvidence{known: make(map[memberTopic]*Op), deleted: make(map[string]*Op)}
	lagging := make(map[string][]interval)
	for i := range run.Ops {
		op := &run.Ops[i]
		if op.Kind == DeleteTopic && op.Outcome != Refused && lag.deleted[op.Topic] == nil {
			lag.deleted[op.Topic] = op
		}
		a := op.Answer
		if a == nil || op.Consistent {
			continue
		}
		if a.KnownLeader && (a.StaleMS < 0 || a.StaleMS >= maxLag.Milliseconds()) {
			lagging[op.Node] = append(lagging[op.Node], interval{op.Call - laggingFor, op.Return + laggingFor})
		}
		if key := (memberTopic{op.Node, op.Topic}); a.Known && !a.Uncommitted && lag.known[key] == nil {
			lag.known[key] = op
		}
	}
	lag.lagging = mergeEach(lagging)
	return lag
}

// explains reports whether the failed default lookup l is a lagging member's 503 for a topic
// that the member may not know.
func (lag *lagEvidence) explains(l *Op) bool {
	if l.Status != http.StatusServiceUnavailable || !strings.Contains(l.Error, "NOT_READY") ||
		!lag.lagging[l.Node].overlap(l.Call, l.Return) {
		return false
	}
	known, deleted := lag.known[memberTopic{l.Node, l.Topic}], lag.deleted[l.Topic]
	knewTopic := known != nil && known.Return < l.Call
	mayBeRemoved := ephemeral(l.Topic) || (deleted != nil && deleted.Call <= l.Return)
	return !knewTopic || mayBeRemoved
}
