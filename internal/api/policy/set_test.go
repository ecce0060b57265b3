package policy

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"nsqraft/internal/testing/seeded"
)

// rule returns the policy "TOPIC[/CHANNEL][>DEAD]". It is an exemption without a dead-letter topic.
func rule(text string) (p Policy) {
	text, p.DeadLetterTopic, _ = strings.Cut(text, ">")
	p.Topic, p.Channel, _ = strings.Cut(text, "/")
	p.Exempt = p.DeadLetterTopic == ""
	if !p.Exempt {
		p.MaxAttempts = 1
	}
	return p
}

func setOf(rules string) (*Set, error) {
	var all []Policy
	for text := range strings.FieldsSeq(rules) {
		all = append(all, rule(text))
	}
	return NewSet(all)
}

func TestPrecedence(t *testing.T) {
	s, err := setOf("* */c logs.* logs.*/d logs.app* logs.app logs.app/c")
	if err != nil {
		t.Fatal(err)
	}
	for queue, want := range map[string]string{
		"logs.app/c":           "logs.app/c logs.app logs.app* logs.* */c *",
		"logs.app/d":           "logs.app logs.app* logs.*/d logs.* *",
		"logs.apple":           "logs.app* logs.* *",
		"logs./d":              "logs.*/d logs.* *",
		"logs/c":               "*/c *",
		"logs.app#ephemeral/c": "",
		"logs.app/c#ephemeral": "",
	} {
		var got []string
		for p := range s.Matching(rule(queue).Topic, rule(queue).Channel) {
			got = append(got, p.String())
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s matches %v, want %s", queue, got, want)
		}
	}
}

func TestCycleErrors(t *testing.T) {
	for rules, want := range map[string]string{
		"a>b b>c a/x>c":        "",
		"a*>a.dead a.dead":     "",
		"a>a":                  "a -> a",
		"a>b b>c c/x>b":        "b -> c -> b",
		"a*>a.dead":            "a.dead -> a.dead; pattern a* also matches a.dead, which therefore needs its own policy: nsqctl policy set a.dead --exempt",
		"*/x>dead dead/y":      "dead -> dead; pattern * also matches dead, which therefore needs its own policy: nsqctl policy set dead --exempt",
		"*/x>dead dead/x":      "",
		"a/x>b a/y>c b>d c>a ": "c -> a -> c",
	} {
		_, err := setOf(rules)
		if _, cycle := errors.AsType[*CycleError](err); (want == "" && err != nil) || (want != "" && (!cycle || err.Error() != "dead letters would form a cycle: "+want)) {
			t.Errorf("%s: got %v, want %q", rules, err, want)
		}
	}
}

func TestSetIsBounded(t *testing.T) {
	all := make([]Policy, MaxPolicies)
	for i := range all {
		all[i] = rule(fmt.Sprintf("t%d>t%d", i, i+1)) // the longest chain
	}
	s, err := NewSet(all)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.With(rule("other")); !errors.Is(err, ErrTooMany) {
		t.Errorf("With beyond the limit = %v, want ErrTooMany", err)
	}
	if replaced, err := s.With(Policy{Selector: Selector{Topic: "t0"}, MaxDepth: 1}); err != nil || replaced.Resolve("t0", "").Overflow != Reject {
		t.Errorf("replace a policy of a full set: %v", err)
	}
}

// A model is a reference implementation that holds policies in a list and tries all names.
type model []Policy

var (
	modelTopics   = []string{"a", "ab", "abc", "b", "ba", "c"}
	modelPatterns = []string{"*", "a*", "ab*", "b*"}
	modelChannels = []string{"", "x", "y", "unnamed"} // no policy names the last
)

func (m model) resolve(topic, channel string) (best *Policy) {
	rank := func(p *Policy) int {
		rank := 2 * len(p.Topic)
		if p.Topic == topic {
			rank += 1000
		}
		return rank + min(1, len(p.Channel))
	}
	for _, p := range m {
		if p.MatchesTopic(topic) && (p.Channel == "" || p.Channel == channel) && (best == nil || rank(&p) > rank(best)) {
			best = &p
		}
	}
	return best
}

// targets returns the dead-letter topics of the topic's queues.
func (m model) targets(topic string) (all []string) {
	for _, channel := range modelChannels {
		if p := m.resolve(topic, channel); p != nil && p.DeadLetterTopic != "" {
			all = append(all, p.DeadLetterTopic)
		}
	}
	return all
}

// cyclic reports whether a message can move more often than there are topics.
func (m model) cyclic() bool {
	reached := modelTopics
	for range modelTopics {
		var next []string
		for _, topic := range reached {
			next = append(next, m.targets(topic)...)
		}
		slices.Sort(next)
		reached = slices.Compact(next)
	}
	return len(reached) > 0
}

func TestSetMatchesModel(t *testing.T) {
	refused := make(map[bool]int) // by whether the change was a deletion
	for seed := range uint64(150) {
		random := seeded.Rand(t, seed, 0)
		pick := func(from ...[]string) string {
			all := slices.Concat(from...)
			return all[random.IntN(len(all))]
		}
		var set *Set
		var m model
		for range 40 {
			p := rule(pick(modelTopics, modelPatterns) + "/" + pick([]string{""}, modelChannels[:3]) + ">" + pick(modelTopics, []string{"", "", ""}))
			deletion := random.IntN(3) == 0
			if deletion && len(m) > 0 && random.IntN(5) > 0 {
				p = m[random.IntN(len(m))]
			}
			want := slices.DeleteFunc(slices.Clone(m), func(q Policy) bool { return q.Selector == p.Selector })
			next, err := set.Without(p.Selector)
			if !deletion {
				want = append(want, p)
				next, err = set.With(p)
			}
			cycle, _ := errors.AsType[*CycleError](err)
			if missing := deletion && len(want) == len(m); (cycle != nil) != want.cyclic() || errors.Is(err, ErrNotFound) != missing {
				t.Fatalf("seed %d: changing %+v to %+v: %v", seed, m, want, err)
			}
			if cycle != nil {
				refused[deletion]++
				for i, topic := range cycle.Topics[1:] {
					if !slices.Contains(want.targets(cycle.Topics[i]), topic) || cycle.Topics[0] != cycle.Topics[len(cycle.Topics)-1] {
						t.Fatalf("seed %d: %v is not a cycle of %+v", seed, cycle.Topics, want)
					}
				}
			}
			if err == nil {
				set, m = next, want
			}
			slices.SortFunc(m, func(a, b Policy) int { return a.Compare(b.Selector) })
			if !slices.Equal(set.All(), m) || set.Len() != len(m) {
				t.Fatalf("seed %d: the set has %+v, want %+v", seed, set.All(), m)
			}
			for _, topic := range modelTopics {
				for _, channel := range modelChannels {
					if got, want := set.Resolve(topic, channel), m.resolve(topic, channel); (got == nil) != (want == nil) || (got != nil && *got != *want) {
						t.Fatalf("seed %d: %s/%s resolves to %+v, want %+v among %+v", seed, topic, channel, got, want, m)
					}
				}
			}
		}
	}
	if refused[false] == 0 || refused[true] == 0 {
		t.Errorf("cycles refused %d sets and %d deletions; the test must reach both", refused[false], refused[true])
	}
}

func BenchmarkResolve(b *testing.B) {
	var all []Policy
	for i := range 500 {
		all = append(all, rule(fmt.Sprintf("team%d.orders/billing>dead", i)), rule(fmt.Sprintf("team%d.*", i)))
	}
	s, err := NewSet(all)
	if err != nil {
		b.Fatal(err)
	}
	for _, bb := range []struct{ name, topic string }{{"name", "team250.orders"}, {"pattern", "team250.invoices.eu"}, {"none", "other.invoices.eu"}} {
		b.Run(bb.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				s.Resolve(bb.topic, "billing")
			}
		})
	}
}

// BenchmarkNewSet measures the largest set, with a dead-letter topic for every policy of a topic. In
// the second case, half of the policies are for channels of all topics.
func BenchmarkNewSet(b *testing.B) {
	for _, channels := range []int{0, MaxPolicies / 2} {
		all := make([]Policy, MaxPolicies)
		for i := range all {
			all[i] = rule(fmt.Sprintf("t%d>t%d.dead", i, i))
			if i < channels {
				all[i] = rule(fmt.Sprintf("*/c%d", i))
			}
		}
		b.Run(fmt.Sprint("channels=", channels), func(b *testing.B) {
			for b.Loop() {
				if _, err := NewSet(all); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
