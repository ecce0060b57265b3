package judge

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/phrase"
)

// A Notice says that somebody knows of a problem: it is to be, or is being dealt with. The
// cluster of nsqlookupds keeps it as JSON, by the problem's ID.
type Notice struct {
	Severity Severity  `json:"severity"`       // that the problem had; if it gets worse, the notice does not cover it
	Until    time.Time `json:"until,omitzero"` // zero: for good
	By       string    `json:"by,omitempty"`
	Why      string    `json:"why,omitempty"`
	Since    time.Time `json:"since,omitzero"` // when the problem had begun; zero: not kept
}

// covers reports whether who left the notice knew of p. An nsqd that has gone, or lost messages, once more is news.
func (n *Notice) covers(p *Problem, at time.Time) bool {
	again := (p.Kind == "nsqd-gone" || p.Kind == "messages-lost") && !n.Since.IsZero() && p.Since.Sub(n.Since) > sameDeparture
	return !again && p.Severity.Rank() <= n.Severity.Rank() && (n.Until.IsZero() || at.Before(n.Until))
}

// Cover has the notice be of problems as they are now.
func (n *Notice) Cover(problems []Problem) {
	for _, p := range problems {
		if p.Since.After(n.Since) {
			n.Since = p.Since
		}
		if p.Severity.Rank() > n.Severity.Rank() {
			n.Severity = p.Severity
		}
	}
}

// sameDeparture is by how much those who saw an nsqd go, or come back, may differ about the time.
const sameDeparture = 10 * time.Second

// Notices returns those that are kept, by the ID of the problem. What is none is left out.
func Notices(kept []clusterinfo.Notice) map[string]Notice {
	notices := make(map[string]Notice, len(kept))
	for _, k := range kept {
		var n Notice
		if json.Unmarshal(k.Text, &n) == nil && n.Severity.Rank() > 0 {
			notices[k.Problem] = n
		}
	}
	return notices
}

// A Known problem has a notice.
type Known struct {
	Problem
	Notice Notice
}

// Aside splits the problems of v into those that want somebody, and those that are known.
func (v *Verdict) Aside(notices map[string]Notice) (open []Problem, known []Known) {
	open = slices.DeleteFunc(slices.Clone(v.Problems), func(p Problem) bool {
		n, ok := notices[p.ID()]
		if !ok || !n.covers(&p, v.At) {
			return false
		}
		known = append(known, Known{p, n})
		return true
	})
	return open, known
}

// brief is what is the matter, without what only those know who saw it begin: so nsqctl and nsqadmin
// say the same.
func (g *Group) brief() string {
	switch {
	case len(g.Members) > 0:
	case g.Kind == "nsqd-gone":
		return "nsqd " + g.NSQD + " is down"
	case g.Kind == "nsqd-silent":
		return "nsqd " + g.NSQD + " does not respond"
	}
	return strings.TrimSuffix(g.What, ".")
}

// Calm says how all is while no problem wants somebody: that all is well, or if it is not, what is
// known to be wrong. The text is a sentence without its full stop.
func Calm(known []Known) (text string, well bool) {
	var wrong []Problem
	for _, k := range known {
		if k.Severity != Note {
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
	return fmt.Sprintf("Nothing new is wrong, and %s %s silenced: %s", phrase.Count(len(wrong), "problem"), phrase.Verb(len(wrong), "is", "are"), strings.Join(which, "; ")), false
}
