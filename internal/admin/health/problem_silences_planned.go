package health

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/cli/suggest"
)

// plannedKind replaces the kind in the key of a silence that was set in advance. Such a silence covers
// problems of every kind.
const plannedKind Kind = "planned"

// ErrEndlessPlan refuses a silence in advance that would hide every future problem of its subject.
var ErrEndlessPlan = errors.New("a silence in advance requires an expiry or a limit")

// An UnknownSubjectError reports that a subject is not in the View.
type UnknownSubjectError struct {
	Subject string
	Meant   string // a similar subject that exists; may be empty
}

func (e *UnknownSubjectError) Error() string { return "there is no " + e.Subject }

// ParseSubject returns text in the spelling of Problem.Subject. It accepts "orders / billing", as problem
// titles spell a channel, and the word "channel" is optional.
func ParseSubject(text string) string {
	subject := strings.ReplaceAll(strings.Join(strings.Fields(text), " "), " / ", "/")
	if strings.Contains(subject, "/") && !strings.Contains(subject, " ") {
		return "channel " + subject
	}
	return subject
}

// FindSubject returns a problem that stands for all future problems of a subject of v. Its ID is the key of
// a silence in advance. Its severity is the worst that planned work causes: Down for an nsqd, because stopping
// it makes its messages unreachable, and otherwise Degraded. The error is an *UnknownSubjectError.
func FindSubject(v *clusterinfo.View, subject string) (Problem, error) {
	all := subjectsOf(v)
	p, ok := all[subject]
	if !ok {
		names := slices.Sorted(maps.Keys(all))
		meant := suggest.Nearest(subject, names)
		for _, kind := range []string{"topic ", "nsqd ", "nsqlookupd "} {
			if _, ok := all[kind+subject]; ok {
				meant = kind + subject
			}
		}
		return p, &UnknownSubjectError{subject, meant}
	}
	p.Kind = plannedKind
	p.Severity = Degraded
	if p.NSQD != "" {
		p.Severity = Down
	}
	return p, nil
}

// subjectsOf returns the subjects of v under each of their names.
func subjectsOf(v *clusterinfo.View) map[string]Problem {
	all := make(map[string]Problem)
	add := func(p Problem) { all[p.Subject()] = p }
	add(Problem{})

	for _, t := range v.Topics {
		add(Problem{Topic: t.Name})
		for _, c := range t.Channels {
			add(Problem{Topic: t.Name, Channel: c.Name})
		}
	}

	for _, n := range v.Nodes {
		add(Problem{NSQD: n.Address})
	}

	for _, u := range v.Lookupds {
		p := Problem{Lookupd: u.Address}
		if c := u.Status(); c != nil && c.Role != "alone" {
			p.Lookupd = c.NodeID
		}
		all["nsqlookupd "+u.Address] = p
	}
	if c, _ := v.Cluster(); c != nil && c.Role != "alone" {
		for _, m := range c.Members {
			add(Problem{Lookupd: m.ID})
		}
	}
	return all
}

// Plan makes s a silence in advance for subject, a result of FindSubject. It returns ErrEndlessPlan if s has
// neither an expiry nor a limit.
func (s *Silence) Plan(subject *Problem) error {
	if s.permanent() {
		return ErrEndlessPlan
	}
	s.Severity = subject.Severity
	return nil
}

// plannedKeys returns the keys of the silences in advance that can cover p.
func (p *Problem) plannedKeys() (keys []string) {
	own := Problem{Kind: plannedKind, Topic: p.Topic, Channel: p.Channel, NSQD: p.NSQD, Lookupd: p.Lookupd}
	if own.Subject() == p.Subject() { // the nsqds as a whole and nsqadmin have no key of their own
		keys = append(keys, own.ID())
	}
	if p.member != "" {
		keys = append(keys, (&Problem{Kind: plannedKind, Lookupd: p.member}).ID())
	}
	return keys
}

// soleMember returns the value of Problem.member for a problem about the members with the given IDs.
func soleMember(ids []string) string {
	if len(ids) != 1 {
		return ""
	}
	return ids[0]
}

// Planned reports whether the silence was set in advance.
func (s *Silenced) Planned() bool { return strings.HasPrefix(s.Key, string(plannedKind)+"|") }
