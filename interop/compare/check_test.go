package compare

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// A symptom classifies a failure. Shrinking preserves it.
type symptom string

const (
	upstreamFailed    symptom = "the test could not drive upstream"
	operationFailed   symptom = "an operation failed"
	differentResponse symptom = "different responses"
	differentState    symptom = "different states"
	missingMessages   symptom = "a consumer misses messages"
	staleCopy         symptom = "a copied channel outlives its deletion"
	unsettled         symptom = "an operation is incomplete"
)

// A failure is the reason why a run failed.
type failure struct {
	symptom symptom
	detail  string
}

func (f *failure) Error() string { return string(f.symptom) + ": " + f.detail }

// A check is a relation between upstream and nsqraft that must hold after every operation.
type check struct {
	name          string
	flags         []string // of nsqraft's nsqds
	sameResponses bool
	// verify compares upstream's state want with got. before is upstream's previous state.
	verify func(before, want, got state) *failure
}

var (
	atLeast = check{name: "at-least", verify: verifyAtLeast}
	equal   = check{name: "equal", flags: []string{"--follow-channels=none"}, sameResponses: true, verify: verifyEqual}
	checks  = []check{atLeast, equal}
)

func verifyEqual(_, want, got state) *failure {
	if !slices.Equal(want.lines(), got.lines()) {
		return &failure{differentState, difference(want, got)}
	}
	return nil
}

// difference returns the lines that only one of the states has.
func difference(want, got state) string {
	var b strings.Builder
	only := func(system string, lines, others []string) {
		for _, line := range lines {
			if !slices.Contains(others, line) {
				fmt.Fprintf(&b, "\n%-9s %s", system+":", line)
			}
		}
	}
	only("upstream", want.lines(), got.lines())
	only("nsqraft", got.lines(), want.lines())
	return b.String()
}

// verifyAtLeast requires that each consumer has received every message at least as often as from
// upstream, and that no copy remains of a channel that was just deleted from the registry.
func verifyAtLeast(before, want, got state) *failure {
	for _, q := range sortedQueues(want.consumers) {
		if bodies := missing(want.consumers[q].received, got.consumers[q].received); len(bodies) > 0 {
			return &failure{missingMessages, fmt.Sprintf("%v has not received %v%s", q, bodies, difference(want, got))}
		}
	}
	for _, q := range sortedQueues(got.queues) {
		entry := queue{lookupd, q.Topic, q.Channel}
		if got.queues[q].Copied && before.listed[entry] && !want.listed[entry] && len(want.listings) > 0 {
			return &failure{staleCopy, q.String() + difference(want, got)}
		}
	}
	if reason := pending(want, got); reason != "" {
		return &failure{unsettled, reason + difference(want, got)}
	}
	return nil
}

// missing returns the bodies of the deliveries in want that got lacks.
func missing(want, got []delivery) (bodies []string) {
	counts := make(map[string]int)
	for _, d := range got {
		counts[d.body]++
	}
	for _, d := range want {
		counts[d.body]--
		if counts[d.body] < 0 {
			bodies = append(bodies, d.body)
		}
	}
	slices.Sort(bodies)
	return bodies
}

// pending describes background work that upstream has completed and nsqraft has not, or returns "".
// The next operation would race with that work.
func pending(want, got state) string {
	for _, q := range sortedQueues(want.consumers) {
		if want.consumers[q].connected != got.consumers[q].connected {
			return fmt.Sprintf("the consumer of %v is connected in only one system", q)
		}
	}
	for _, q := range sortedQueues(want.queues) {
		switch g, ok := got.queues[q]; {
		case !ok:
			return fmt.Sprintf("%v does not exist", q)
		case g.Clients != want.queues[q].Clients:
			return fmt.Sprintf("%v has %d clients", q, g.Clients)
		case g.Deferred > 0 && q.Channel != "" && want.delaysExpire:
			return fmt.Sprintf("%v has deferred messages", q)
		case q.Channel != "" && got.queues[q.topic()].Depth > 0 && !got.queues[q.topic()].Paused:
			return fmt.Sprintf("%v has not passed its messages to its channels", q.topic())
		}
	}
	for _, q := range sortedQueues(got.queues) {
		if _, ok := want.queues[q]; !ok && (ephemeral(q.Channel) || (q.Channel == "" && ephemeral(q.Topic))) {
			return fmt.Sprintf("%v is not deleted", q)
		}
	}
	return ""
}

func TestChecksReportTheirSymptoms(t *testing.T) {
	channel, other := queue{nsqdA, "t", "a"}, queue{nsqdA, "t", "b"}
	base := func() state {
		return state{
			queues:    map[queue]queueState{channel.topic(): {}, channel: {Clients: 1}},
			consumers: map[queue]consumerState{channel: {true, []delivery{{"m1", 1}, {"m1", 2}}}},
			listings:  []string{"lookupd /topics: [t]"},
		}
	}
	before := base()
	before.listed = map[queue]bool{{lookupd, "t", "b"}: true}
	for name, tt := range map[string]struct {
		change  func(got *state)
		atLeast symptom
	}{
		"extra message": {change: func(got *state) {
			got.consumers[channel] = consumerState{true, []delivery{{"m2", 1}, {"m1", 1}, {"m1", 2}}}
		}},
		"copy":               {change: func(got *state) { got.queues[queue{nsqdA, "t", "c"}] = queueState{Copied: true} }},
		"listing":            {change: func(got *state) { got.listings = nil }},
		"missing redelivery": {func(got *state) { got.consumers[channel] = consumerState{true, []delivery{{"m1", 1}}} }, missingMessages},
		"deleted copy":       {func(got *state) { got.queues[other] = queueState{Copied: true} }, staleCopy},
		"missing channel":    {func(got *state) { delete(got.queues, channel) }, unsettled},
		"held backlog":       {func(got *state) { got.queues[channel.topic()] = queueState{Depth: 1} }, unsettled},
		"ephemeral topic":    {func(got *state) { got.queues[queue{nsqdB, "u#ephemeral", ""}] = queueState{} }, unsettled},
	} {
		got := base()
		if f := verifyEqual(before, base(), got); f != nil {
			t.Fatalf("equal states: %v", f)
		}
		tt.change(&got)
		if verifyEqual(before, base(), got) == nil {
			t.Errorf("%s: equal passes", name)
		}
		if f := verifyAtLeast(before, base(), got); (f == nil) != (tt.atLeast == "") || (f != nil && f.symptom != tt.atLeast) {
			t.Errorf("%s: at-least reports %v, want %q", name, f, tt.atLeast)
		}
	}
}
