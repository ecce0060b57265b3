package health

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
)

// A Silence records that an operator has acknowledged a problem as expected or as being handled. The
// nsqlookupd cluster stores it as JSON under the problem's ID, or under the ID from FindSubject if it was
// set in advance.
type Silence struct {
	Severity Severity  `json:"severity"`       // severity when silenced; a worse severity is not covered
	Until    time.Time `json:"until,omitzero"` // zero: never expires
	By       string    `json:"by,omitempty"`
	Why      string    `json:"why,omitempty"`
	Since    time.Time `json:"since,omitzero"` // start of the silenced problem; zero if not recorded

	// The silence does not apply while a problem exceeds one of these limits. 0 means no limit.
	MaxMessages int64         `json:"max_messages,omitempty"` // Problem.Size
	MaxAge      time.Duration `json:"max_age,omitempty"`      // Problem.Age, in nanoseconds
}

// permanent reports whether the silence has neither an expiry nor a limit.
func (s *Silence) permanent() bool { return s.Until.IsZero() && s.MaxMessages == 0 && s.MaxAge == 0 }

// expired reports whether the silence has ended by the given time.
func (s *Silence) expired(at time.Time) bool { return !s.Until.IsZero() && !at.Before(s.Until) }

// Exceeded reports whether p exceeds a limit of the silence. If the age of its messages is unknown, as
// on upstream nsqd, the age of the problem counts.
func (s *Silence) Exceeded(p *Problem, at time.Time) bool {
	age := p.Age
	if age == 0 {
		age = at.Sub(p.Since)
	}
	return (s.MaxMessages > 0 && p.Size > s.MaxMessages) || (s.MaxAge > 0 && age > s.MaxAge)
}

// Limits describes the limits of the silence, such as "up to 5,000 messages". It returns "" if there are none.
func (s Silence) Limits() string {
	var limits []string
	if s.MaxMessages > 0 {
		limits = append(limits, format.Count(s.MaxMessages, "message"))
	}
	if s.MaxAge > 0 {
		limits = append(limits, "an age of "+format.Span(s.MaxAge))
	}
	if limits == nil {
		return ""
	}
	return "up to " + format.List(limits)
}

// covers reports whether the silence applies to p at the given time. It does not apply if the same
// nsqd has disappeared again or lost messages again.
func (s *Silence) covers(p *Problem, at time.Time) bool {
	isIncident := p.Kind == KindNSQDGone || p.Kind == KindNSQDAwaited || p.Kind == KindMessagesLost
	again := isIncident && !s.Since.IsZero() && p.Since.Sub(s.Since) > sameDeparture
	worse := p.Severity.Rank() > s.Severity.Rank()
	return !again && !worse && !s.Exceeded(p, at) && !s.expired(at)
}

// Cover raises the silence's Since and Severity so that it covers the problems in their current state.
func (s *Silence) Cover(problems []Problem) {
	for _, p := range problems {
		if p.Since.After(s.Since) {
			s.Since = p.Since
		}
		if p.Severity.Rank() > s.Severity.Rank() {
			s.Severity = p.Severity
		}
	}
}

// sameDeparture is the tolerated difference between the times at which two observers saw an nsqd
// disappear or return.
const sameDeparture = 10 * time.Second

// Silences decodes stored silences and returns them by problem ID. It skips invalid entries.
func Silences(kept []clusterinfo.Notice) map[string]Silence {
	silences := make(map[string]Silence, len(kept))
	for _, k := range kept {
		var n Silence
		if json.Unmarshal(k.Text, &n) == nil && n.Severity.Rank() > 0 {
			silences[k.Problem] = n
		}
	}
	return silences
}

// A Silenced is a silenced problem with its silence.
type Silenced struct {
	Problem
	Silence Silence
	Key     string // under which the silence is stored
}

// Aside splits the problems of v into open problems and silenced problems.
func (v *Verdict) Aside(silences map[string]Silence) (open []Problem, known []Silenced) {
	open = slices.DeleteFunc(slices.Clone(v.Problems), func(p Problem) bool {
		for _, key := range append([]string{p.ID()}, p.plannedKeys()...) {
			if n, ok := silences[key]; ok && n.covers(&p, v.At) {
				known = append(known, Silenced{p, n, key})
				return true
			}
		}
		return false
	})
	return open, known
}

// Dormant returns the unexpired silences that cover none of the problems in known, sorted by problem ID.
// Such a silence applies again when its problem returns or falls below its limit. Each result has only the
// kind, subject and severity of the problem, and a summary that says so.
func Dormant(silences map[string]Silence, known []Silenced, at time.Time) (dormant []Silenced) {
	for _, id := range slices.Sorted(maps.Keys(silences)) {
		n := silences[id]
		key := strings.SplitN(id, "|", 5)
		if len(key) != 5 || n.expired(at) || slices.ContainsFunc(known, func(k Silenced) bool { return k.Key == id }) {
			continue
		}
		lookupd, client, _ := strings.Cut(key[4], "|")
		kind := Kind(key[0])
		what := "The silence of " + string(kind) + " does not currently apply."
		if kind == plannedKind {
			what = "Future problems are silenced, up to the severity " + string(n.Severity) + "."
		}
		dormant = append(dormant, Silenced{Problem{Kind: kind, Topic: key[1], Channel: key[2], NSQD: key[3],
			Lookupd: lookupd, Client: client,
			Severity: n.Severity, Since: n.Since, What: what}, n, id})
	}
	return dormant
}

// brief returns the summary without details that require having observed the problem begin, so that
// nsqctl and nsqadmin show the same text.
func (g *Group) brief() string {
	switch {
	case len(g.Members) > 0:
	case g.Kind == KindNSQDGone:
		return "nsqd " + g.NSQD + " is down"
	case g.Kind == KindNSQDSilent:
		return "nsqd " + g.NSQD + " does not respond"
	}
	return strings.TrimSuffix(g.What, ".")
}

// quietHeadline returns the overall status line for the case that no open problem needs attention. well is true
// if no silenced problem is worse than a Note; otherwise the text lists the silenced problems. An
// nsqd that is permanently silenced as lost no longer counts.
func quietHeadline(known []Silenced) (text string, well bool) {
	var wrong []Problem
	for _, k := range known {
		if k.Severity != Note && !(k.Kind == KindNSQDGone && k.Silence.permanent()) {
			wrong = append(wrong, k.Problem)
		}
	}
	if wrong == nil {
		return "All is well", true
	}
	var which []string
	for _, g := range Grouped(wrong) {
		which = append(which, g.brief())
	}
	return fmt.Sprintf("Nothing new is wrong, and %s %s silenced: %s",
		format.Count(len(wrong), "problem"), format.Verb(len(wrong), "is", "are"), strings.Join(which, "; ")), false
}
