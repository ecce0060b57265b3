package lookup

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"nsqraft/internal/testing/seeded"
)

func TestInheritedChannelIsWithheldUntilTheRegistryConfirmsIt(t *testing.T) {
	for _, tt := range []struct {
		name, steps string
		withheld    bool
	}{
		{"in use", "ask x 1 a", false},
		{"upstream nsqlookupd", "poll a", false},
		{"upstream's rule", "mode none; ask x 1 a~", false},
		{"abandoned and expired", "ask x 1 a~; restart; ask x 2", true},
		{"abandonment is cancelled", "ask x 1 a~~; ask x 2 a", false},
		{"a partitioned member lists a deleted channel", "hear x 1 a; hear x 1 a; ask x 5", true},
		{"a partitioned member lists a used channel", "hear x 1 a; ask x 5 a", false},
		{"lagging member", "ask x 5 a~; l2+ x 4 a", true},
		{"abandoned in two registries", "ask x 5 a~; ask y 1 a~", true},
		{"registry has lost its data", "ask x 5 a~; ask y 1", false},
		{"cluster is rolled back", "ask x 5 a~; ask x 2", false},
	} {
		m := newModel()
		for step := range strings.SplitSeq(tt.steps, ";") {
			m.doCopies(step)
		}
		if got := m.withheld["a"] != 0; got != tt.withheld || m.kinds() != "a" {
			t.Errorf("%s: %s: channels %q, withheld: %t; want the ordinary channel, %t", tt.name, tt.steps, m.kinds(), got, tt.withheld)
		}
	}
}

func TestRestartWithholdsAChannelThatWasNotUsedAfterItsDeletion(t *testing.T) {
	for _, tt := range []struct {
		name, before, after string // the steps before and after the restart
		withheld            bool
	}{
		{"used after the deletion", "ask x 6 a", "ask x 9 a~~/5", false},
		{"the first answer is not consistent", "ask x 6 a", "hear x 9 a~~/5; ask x 9 a~~/5", false},
		{"another nsqd has stopped first", "ask x 6 a; hear x 7 a~~/5", "ask x 9 a~~/5", false},
		{"used before the deletion", "ask x 4 a", "ask x 9 a~~/5; ask x 10 a~~/5", true},
		{"deleted again", "ask x 6 a", "hear x 7 a~~/5; ask x 9 a~~/8", true},
		{"abandoned since", "ask x 6 a", "ask x 9 a~~", true},
		{"inherited after the deletion", "ask x 6 a~~/5", "ask x 9 a~~/5", true},
		{"used in another cluster", "ask y 6 a", "ask x 9 a~~/5", true},
	} {
		m := newModel()
		for step := range strings.SplitSeq(tt.before+"; restart", ";") {
			m.do(step)
		}
		if m.wasInUse("a") { // as in Subscription.ChannelLoadedEmpty
			m.withhold("a")
		}
		for step := range strings.SplitSeq(tt.after, ";") {
			m.do(step)
		}
		if got := m.withheld["a"] != 0; got != tt.withheld {
			t.Errorf("%s: %s; restart; %s: withheld: %t, want %t", tt.name, tt.before, tt.after, got, tt.withheld)
		}
	}
}

// Members answer late and out of order. Only a consistent answer that lists the channel as in use releases it.
func TestLateAnswersReleaseNoChannel(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		m := newModel()
		m.do("hear x 1 c")
		log, confirmed := []string{"", "c"}, false // the registry's channel by index
		t.Repeat(map[string]func(*rapid.T){
			"change registry": func(t *rapid.T) {
				log = append(log, rapid.SampledFrom([]string{"", "c", "c~", "c~~"}).Draw(t, "channel"))
			},
			"restart": func(*rapid.T) { m.do("restart") },
			"push": func(t *rapid.T) {
				index := rapid.IntRange(1, len(log)-1).Draw(t, "index")
				m.do(fmt.Sprint("hear x ", index, " ", log[index]))
			},
			"ask": func(*rapid.T) {
				index := len(log) - 1
				m.do(fmt.Sprint("ask x ", index, " ", log[index]))
				confirmed = confirmed || log[index] == "c"
			},
			"": func(t *rapid.T) {
				if registered := m.withheld["c"] == 0; registered != confirmed || !m.local["c"] {
					t.Fatalf("exists: %t, registered: %t, confirmed: %t", m.local["c"], registered, confirmed)
				}
			},
		})
	})
}
