package policy

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/api/wire"
)

// A Set is an immutable collection of policies. A nil Set is empty.
// The policies that its methods return must not be modified.
type Set struct {
	all      map[Selector]*Policy
	enforced index // the policies for which Enforces is true
	health   index // those with health limits, and the exemptions

	deadLetterTopics map[string]bool
	shortestMaxIdle  time.Duration
}

// An index holds policies by Selector.Topic, then by Selector.Channel.
type index map[string]map[string]*Policy

func (x index) add(p *Policy) {
	if x[p.Topic] == nil {
		x[p.Topic] = make(map[string]*Policy, 1)
	}
	x[p.Topic][p.Channel] = p
}

var (
	// ErrTooMany is returned for more than MaxPolicies policies.
	ErrTooMany = fmt.Errorf("a cluster can have at most %d policies", MaxPolicies)
	// ErrNotFound is returned by Set.Without for a selector that has no policy.
	ErrNotFound = errors.New("no such policy")
)

// A CycleError reports dead-letter topics that lead back to their source.
type CycleError struct {
	Topics []string // the first and the last are the same
	Policy Selector // applies to the first topic
}

func (e *CycleError) Error() string {
	text := "dead letters would form a cycle: " + strings.Join(e.Topics, " -> ")
	if topic := e.Topics[0]; e.Policy.Topic != topic {
		text += fmt.Sprintf("; pattern %s also matches %s, which therefore needs its own policy: nsqctl policy set %s",
			e.Policy.Topic, topic, wire.NameArguments("--exempt", topic))
	}
	return text
}

// NewSet returns the set of the normalized policies. Of two with the same selector, the later one is
// used. The error wraps ErrInvalid, or is ErrTooMany or a *CycleError.
func NewSet(policies []Policy) (*Set, error) {
	for _, p := range policies {
		if err := p.Validate(); err != nil {
			return nil, err
		}
	}
	return new(Set).changedTo(policies)
}

// StoredSet returns the set of the policies that a cluster has accepted. It does not validate them, because
// a newer version may have further settings and values. Use it to show and edit policies, not to enforce them.
func StoredSet(policies []Policy) *Set {
	s := &Set{all: make(map[Selector]*Policy), enforced: make(index), health: make(index), deadLetterTopics: make(map[string]bool)}
	for _, p := range policies {
		s.all[p.Selector] = new(p.Normalized())
	}
	for _, p := range s.all {
		if p.Enforces() {
			s.enforced.add(p)
		}
		if p.HasHealthLimits() || p.Exempt {
			s.health.add(p)
		}
		if p.DeadLetterTopic != "" {
			s.deadLetterTopics[p.DeadLetterTopic] = true
		}
	}
	s.shortestMaxIdle = shortestMaxIdleOf(s)
	return s
}

// changedTo returns the set of the policies that result from a change of s. The error is ErrTooMany or a
// *CycleError. If s seems to have a cycle, an unknown setting breaks it, and only the cluster can check.
func (s *Set) changedTo(policies []Policy) (*Set, error) {
	next := StoredSet(policies)
	if next.Len() > max(MaxPolicies, s.Len()) {
		return nil, ErrTooMany
	}
	if cycle := next.findCycle(); cycle != nil && s.findCycle() == nil {
		return nil, cycle
	}
	return next, nil
}

// With returns a set in which p replaces any policy with the same selector. For errors, see NewSet.
func (s *Set) With(p Policy) (*Set, error) {
	if err := p.Validate(); err != nil {
		return nil, err
	}
	return s.changedTo(append(s.All(), p))
}

// Without returns a set without the selector's policy. The error is ErrNotFound, or a *CycleError if
// the less specific policy that would then apply closes a cycle.
func (s *Set) Without(selector Selector) (*Set, error) {
	if s.Get(selector) == nil {
		return nil, ErrNotFound
	}
	return s.changedTo(slices.DeleteFunc(s.All(), func(p Policy) bool { return p.Selector == selector }))
}

// Len returns the number of policies.
func (s *Set) Len() int {
	if s == nil {
		return 0
	}
	return len(s.all)
}

// All returns a copy of the policies, sorted by selector. It is never nil.
func (s *Set) All() []Policy {
	all := make([]Policy, 0, s.Len())
	if s != nil {
		for _, p := range s.all {
			all = append(all, *p)
		}
	}
	slices.SortFunc(all, func(a, b Policy) int { return a.Compare(b.Selector) })
	return all
}

// IsDeadLetterTopic reports whether any policy names the topic as its dead-letter topic.
func (s *Set) IsDeadLetterTopic(topic string) bool { return s != nil && s.deadLetterTopics[topic] }

// HasDeadLetterTopics reports whether any policy has a dead-letter topic.
func (s *Set) HasDeadLetterTopics() bool { return s != nil && len(s.deadLetterTopics) > 0 }

// Get returns the policy with exactly this selector, or nil.
func (s *Set) Get(selector Selector) *Policy {
	if s == nil {
		return nil
	}
	return s.all[selector]
}

// Resolve returns the policy that applies to a channel, or to the topic's own queue if channel is
// empty. It skips policies that have only health limits, and returns nil if no other matches. Its cost
// depends only on the length of the topic's name.
func (s *Set) Resolve(topic, channel string) *Policy {
	for p := range s.Matching(topic, channel) {
		return p
	}
	return nil
}

// Matching yields the policies that match a queue, the most specific first. See Resolve.
func (s *Set) Matching(topic, channel string) iter.Seq[*Policy] {
	var x index
	if s != nil {
		x = s.enforced
	}
	return x.matching(topic, channel)
}

func (x index) matching(topic, channel string) iter.Seq[*Policy] {
	return func(yield func(*Policy) bool) {
		if wire.Ephemeral(channel) {
			return
		}
		for _, byChannel := range x.matchingTopic(topic) {
			if p := byChannel[channel]; p != nil && channel != "" && !yield(p) {
				return
			}
			if p := byChannel[""]; p != nil && !yield(p) {
				return
			}
		}
	}
}

// matchingTopic yields each name or pattern that matches the topic, with its policies by channel, the
// most specific first.
func (x index) matchingTopic(topic string) iter.Seq2[string, map[string]*Policy] {
	return func(yield func(string, map[string]*Policy) bool) {
		if len(x) == 0 || wire.Ephemeral(topic) {
			return
		}
		if byChannel := x[topic]; byChannel != nil && !yield(topic, byChannel) {
			return
		}
		pattern := append(append(make([]byte, 0, 72), topic...), 0)
		for n := len(topic); n >= 0; n-- {
			pattern[n] = '*'
			if byChannel := x[string(pattern[:n+1])]; byChannel != nil && !yield(string(pattern[:n+1]), byChannel) {
				return
			}
		}
	}
}

// deadLettering returns the policies with a dead-letter topic that apply to the topic or to any channel
// that it could have. candidates holds all policies with a dead-letter topic, by Selector.Topic.
func (s *Set) deadLettering(topic string, candidates map[string][]*Policy) (policies []*Policy) {
	var moreSpecific []map[string]*Policy
	for name, byChannel := range s.enforced.matchingTopic(topic) {
		for _, p := range candidates[name] {
			if !slices.ContainsFunc(moreSpecific, func(other map[string]*Policy) bool { return other[p.Channel] != nil }) {
				policies = append(policies, p)
			}
		}
		if byChannel[""] != nil {
			break
		}
		moreSpecific = append(moreSpecific, byChannel)
	}
	return policies
}

// findCycle returns a cycle of dead-letter topics, or nil. Every topic in a cycle is the dead-letter
// topic of some policy, so the search is finite although patterns match topics without limit.
func (s *Set) findCycle() *CycleError {
	all := s.All()
	candidates := make(map[string][]*Policy)
	for i, p := range all {
		if p.DeadLetterTopic != "" {
			candidates[p.Topic] = append(candidates[p.Topic], &all[i])
		}
	}
	var path []string
	var via []Selector
	position := make(map[string]int) // in path
	acyclic := make(map[string]bool)
	var visit func(topic string) *CycleError
	visit = func(topic string) *CycleError {
		if topic == "" || acyclic[topic] {
			return nil
		}
		if i, ok := position[topic]; ok {
			return &CycleError{Topics: append(path[i:], topic), Policy: via[i]}
		}
		position[topic] = len(path)
		for _, p := range s.deadLettering(topic, candidates) {
			path, via = append(path, topic), append(via, p.Selector)
			if cycle := visit(p.DeadLetterTopic); cycle != nil {
				return cycle
			}
			path, via = path[:len(path)-1], via[:len(via)-1]
		}
		acyclic[topic] = true
		return nil
	}
	for _, p := range all {
		if cycle := visit(p.DeadLetterTopic); cycle != nil {
			return cycle
		}
	}
	return nil
}
