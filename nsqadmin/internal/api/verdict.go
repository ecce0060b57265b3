package api

import (
	"slices"
	"time"

	"nsqraft/internal/admin/health"
	"nsqraft/nsqadmin/internal/backend"
)

// A verdictJSON is a verdict in the API.
type verdictJSON struct {
	Level    backend.Level  `json:"level"` // ok, off (no data yet), warn or bad; ignores silenced problems
	Text     string         `json:"text"`
	Do       string         `json:"do"`
	Problems []problemJSON  `json:"problems"` // worst first
	Checks   []health.Check `json:"checks"`
}

type problemJSON struct {
	Kind    health.Kind   `json:"kind"`  // a stable identifier, such as no-consumer
	Level   backend.Level `json:"level"` // info, warn or bad
	Text    string        `json:"text"`
	Why     string        `json:"why"`
	Do      string        `json:"do"`
	Since   time.Time     `json:"since"`
	Topic   string        `json:"topic,omitempty"`
	Channel string        `json:"channel,omitempty"`
	Node    string        `json:"node,omitempty"` // an nsqd
	Lookupd string        `json:"nsqlookupd,omitempty"`
	Client  string        `json:"client,omitempty"`
	Known   bool          `json:"known,omitempty"` // the problem is silenced
	Command string        `json:"command"`         // fixes the problem or shows its details
	Check   string        `json:"check"`
}

func newVerdictJSON(w *backend.Verdict) *verdictJSON {
	out := &verdictJSON{w.Level, w.Text, w.Do, make([]problemJSON, len(w.Ungrouped)), w.Checks}
	if w.Level == backend.Notice {
		out.Level = backend.Good
	}
	for i, p := range w.Ungrouped {
		known := slices.ContainsFunc(w.Known, func(k backend.SilencedProblem) bool { return k.ID() == p.ID() })
		out.Problems[i] = problemJSON{
			p.Kind, p.Level, p.What, p.Why, p.Do, p.Since,
			p.Topic, p.Channel, p.NSQD, p.Lookupd, p.Client,
			known, p.Command, p.Check(),
		}
	}
	return out
}
