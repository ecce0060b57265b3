package clusterinfo

import (
	"cmp"
	"fmt"
	"math"
	"strings"

	"nsqraft/internal/api/policy"
)

// A PolicyChange is a validated plan to set or delete one policy. Client.ApplyPolicyChange commits it.
type PolicyChange struct {
	policy.Selector
	Old, New *policy.Policy // nil if the selector has no policy before, or after, the change
	Revision uint64         // of the policies that the plan is based on
	User     string         // for the audit log entry, which nsqlookupd writes; set by the caller

	before, after *policy.Set
}

// PlanPolicySet returns the change that adds p to doc, replacing any policy with the same selector.
// For errors, see policy.NewSet and Document.CheckKnown. It also refuses a size limit that no message fits.
func PlanPolicySet(doc *policy.Document, p policy.Policy) (*PolicyChange, error) {
	if err := doc.CheckKnown(p.Selector); err != nil {
		return nil, err
	}
	if p.MaxBytes > 0 && p.MaxBytes <= messageOverhead {
		return nil, fmt.Errorf("%w: no message fits max-bytes %d, because each counts as its body plus %d bytes; "+
			"add a unit, as in %[2]dMiB", policy.ErrInvalid, p.MaxBytes, messageOverhead)
	}
	return planPolicyChange(doc, p.Selector, func(s *policy.Set) (*policy.Set, error) { return s.With(p) })
}

// PlanPolicyDelete returns the change that removes a policy from doc. For errors, see
// policy.Set.Without.
func PlanPolicyDelete(doc *policy.Document, selector policy.Selector) (*PolicyChange, error) {
	return planPolicyChange(doc, selector, func(s *policy.Set) (*policy.Set, error) { return s.Without(selector) })
}

func planPolicyChange(doc *policy.Document, selector policy.Selector, edit func(*policy.Set) (*policy.Set, error)) (*PolicyChange, error) {
	before := policy.StoredSet(doc.Policies)
	after, err := edit(before)
	if err != nil {
		return nil, err
	}
	return &PolicyChange{
		Selector: selector, Old: before.Get(selector), New: after.Get(selector), Revision: doc.Revision,
		before: before, after: after,
	}, nil
}

// Unchanged reports whether the change sets a policy that already has these settings.
func (c *PolicyChange) Unchanged() bool { return samePolicy(c.Old, c.New) }

func samePolicy(a, b *policy.Policy) bool { return a == b || (a != nil && b != nil && *a == *b) }

// Overlaps returns the other policies that match some of the selector's queues. The selector's policy
// overrides the broader ones in those queues, and the narrower ones override it. Policies that have only
// health limits override no other, so they are left out.
func (c *PolicyChange) Overlaps() (broader, narrower []policy.Policy) {
	if !c.Old.Enforces() && !c.New.Enforces() {
		return nil, nil
	}
	for _, other := range c.after.All() {
		switch {
		case other.Selector == c.Selector || !other.Enforces() || !overlap(c.Selector, other.Selector):
		case compareSpecificity(other.Selector, c.Selector) < 0:
			broader = append(broader, other)
		default:
			narrower = append(narrower, other)
		}
	}
	return broader, narrower
}

// overlap reports whether some queue matches both selectors.
func overlap(a, b policy.Selector) bool {
	covers := func(a, b policy.Selector) bool {
		return a.MatchesTopic(strings.TrimSuffix(b.Topic, "*"))
	}
	topicsOverlap := covers(a, b) || covers(b, a)
	channelsOverlap := a.Channel == b.Channel || a.Channel == "" || b.Channel == ""
	return topicsOverlap && channelsOverlap
}

// compareSpecificity orders overlapping selectors by precedence, the least specific first.
func compareSpecificity(a, b policy.Selector) int {
	rank := func(s policy.Selector) int {
		if strings.HasSuffix(s.Topic, "*") {
			return len(s.Topic)
		}
		return math.MaxInt
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(len(a.Channel), len(b.Channel)))
}

// PolicySettings formats the settings of p as the flags of nsqctl policy set. It returns "none" for nil.
func PolicySettings(p *policy.Policy) string {
	if p == nil {
		return "none"
	}
	return policy.Flags(p)
}

// clientMaxAttempts is the default of Config.MaxAttempts in go-nsq, and of max_tries in pynsq.
const clientMaxAttempts = 5

// AttemptsWarning returns a warning if consumers with default settings give up on a message before p
// makes it a dead letter. It returns "" otherwise, and for nil.
func AttemptsWarning(p *policy.Policy) string {
	if p == nil || p.MaxAttempts <= clientMaxAttempts {
		return ""
	}
	return fmt.Sprintf("By default, go-nsq discards a message after %d attempts, before it becomes a dead letter, and so does pynsq. "+
		"Set MaxAttempts in go-nsq, or max_tries in pynsq, to 0 or to at least %d.",
		clientMaxAttempts, p.MaxAttempts)
}
