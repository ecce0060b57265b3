package replication

import (
	"encoding/json"
	"maps"
	"slices"
	"time"
)

// A holder's auth server may refuse some of a primary's topics. The link then carries the others, and
// stays in the phase verifying. Each verification finds out whether the refusal still matters.

// reverifyInterval is the interval between those verifications.
const reverifyInterval = 5 * time.Second

// refusals maps the topics that a holder has refused to its reasons.
type refusals map[string]string

// authorize returns the records that the client may store, and the topics whose messages it may not. The
// client needs no permission for a topic without messages, whose other records are dropped.
func (s *Session) authorize(records []record) (kept []record, refused refusals, err error) {
	var allowed string // the last topic that was allowed
	kept = slices.DeleteFunc(slices.Clone(records), func(r record) bool {
		for _, queue := range r.queues {
			topic := topicOf(queue)
			if topic == allowed {
				continue
			}

			switch denied := s.allow(topic); {
			case denied == nil:
				allowed = topic
				continue
			case r.kind != recordPut && r.kind != recordUnfinished:
			case !hasCode(denied, codeUnauthorized), s.hello.ReadOnly:
				err = denied
			case refused == nil:
				refused = refusals{topic: denied.Error()}
			default:
				refused[topic] = denied.Error()
			}
			return true
		}
		return false
	})
	return kept, refused, err
}

// codeUnauthorized is the error code with which an auth server's permissions refuse a topic.
const codeUnauthorized = "E_UNAUTHORIZED"

// noteRefusals handles a response with flagRefused. p.mu is held.
func (l *Link) noteRefusals(req *request, payload []byte) {
	if len(payload) > 0 && json.Unmarshal(payload, &req.refused) != nil {
		req.replicated = false
		l.end(errRecord)
		return
	}
	if l.refused == nil {
		l.refused = make(refusals)
	}
	maps.Copy(l.refused, req.refused)
	if req.kind == requestSync {
		l.covering, l.syncSize = nil, 0
	}
	if l.phase == synced || req.kind == requestSync {
		l.phase = verifying
		l.reverifyAt = l.p.o.Now().Add(reverifyInterval)
		signal(l.p.wakeConfig)
	}
	if len(l.refused) > 0 {
		l.p.explain(l.refusalProblem())
	}
}

// refusalProblem describes the first refused topic. p.mu is held.
func (l *Link) refusalProblem() string {
	topic := slices.Min(slices.Collect(maps.Keys(l.refused)))
	return "cannot replicate topic " + topic + " to " + l.node.TCP + ": " + l.refused[topic]
}

// reverificationDue reports whether a link with refusals is to be verified again. p.mu is held.
func (l *Link) reverificationDue() bool {
	refused := l.phase == verifying && l.covering == nil && !l.readOnly // only noteRefusals leaves a link in this state
	return refused && !l.p.o.Now().Before(l.reverifyAt)
}
