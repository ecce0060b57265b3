package history

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// expensiveHistory returns a history that Porcupine needs much longer than a second to check. It
// has many registrations and removals with unknown outcomes, and a last lookup that no order
// explains.
func expensiveHistory() *Run {
	s := quietRun()
	for i := range 40 {
		id := int64(i%20 + 1)
		s.op(10+i, 11+i, Op{Kind: []Kind{Register, Unregister}[i/20], Node: "n1", Topic: "t", Session: id, Producer: fmt.Sprintf("p%d:1", id), Outcome: Unknown})
		s.op(10+i, 11+i, Op{Kind: CreateChannel, Node: "n1", Topic: "t", Channel: fmt.Sprint("c", i%6), Outcome: Unknown})
	}
	s.op(100, 110, Op{Kind: Lookup, Node: "n1", Topic: "t", Consistent: true, Answer: &Answer{Known: true, Channels: []string{"x"}}})
	return s.done()
}

func TestSearchBeyondItsLimitsIsInconclusive(t *testing.T) {
	for _, tt := range []struct {
		name   string
		limits Limits
		want   string
	}{
		{"time", Limits{Time: 50 * time.Millisecond, Memory: 1 << 40}, "exceeded the time limit of 50ms"},
		{"memory", Limits{Time: time.Minute, Memory: 2 << 20}, "exceeded the memory limit of 2 MB"},
		{"total time", Limits{Total: time.Nanosecond}, "the total time limit for linearizability checks was reached"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := claimOf(t, Check(expensiveHistory(), tt.limits), "linear/topic")
			if c.Status != Inconclusive || !strings.Contains(c.Evidence, tt.want) {
				t.Errorf("%s: %s: %s, want it inconclusive with %q", c.ID, c.Status, c.Evidence, tt.want)
			}
		})
	}
}

// A topic with more sessions than the model supports is neither a violation nor a pass.
func TestTopicWithTooManySessionsIsInconclusive(t *testing.T) {
	s := quietRun()
	for i := range maxSessions + 1 {
		s.session(Register, int64(i+1), 10+i, 11+i, Done)
	}
	s.see("n1", true, 5, 6).Ops[maxSessions+1].Answer.Known = false
	c := claimOf(t, Check(s.done(), Limits{}), "linear/topic")
	if c.Status != Inconclusive || !strings.Contains(c.Evidence, "257 sessions") {
		t.Errorf("%s: %s, want it inconclusive with \"257 sessions\"", c.Status, c.Evidence)
	}
}

// If the per-producer searches cannot check such a topic either, the evidence reports it as
// unchecked. The result is inconclusive if the topic has writes other than registrations.
func TestTopicTooLargeForAnySearch(t *testing.T) {
	for _, tt := range []struct {
		name string
		run  func(*script) *script
		want Status // of linear/producer
	}{
		{"only registrations", func(s *script) *script { return s }, NotTested},
		{"with a created channel", func(s *script) *script {
			return s.op(500, 501, Op{Kind: CreateChannel, Node: "n1", Topic: "t", Channel: "c"})
		}, Inconclusive},
	} {
		t.Run(tt.name, func(t *testing.T) {
			// A second topic is searched, so that the check has evidence.
			s := quietRun().op(1, 2, Op{Kind: CreateTopic, Node: "n1", Topic: "u"}).op(3, 4, Op{Kind: Lookup, Node: "n1", Topic: "u", Consistent: true, Answer: &Answer{Known: true}}).
				op(5, 6, Op{Kind: Lookup, Node: "n1", Topic: "t", Consistent: true, Answer: &Answer{}})
			for i := range maxSessions + 1 {
				s.session(Register, int64(i+1), 10+i, 11+i, Done)
			}
			all := claims(tt.run(s).done())
			whole, each := all["linear/topic"], all["linear/producer"]
			if each.Status != tt.want {
				t.Errorf("linear/producer: %s, want %s: %s", each.Status, tt.want, each.Evidence)
			}
			want, wantText := Holds, "1 topic not checked for linearizability, for example: t has 257 sessions"
			if tt.want == Inconclusive {
				want = Inconclusive
			}
			if whole.Status != want || !strings.Contains(whole.Evidence, wantText) {
				t.Errorf("linear/topic: %s, want %s with %q: %s", whole.Status, want, wantText, whole.Evidence)
			}
		})
	}
}

// If the search of a topic exceeds its limits, the per-producer checks suffice, unless the topic
// has channels.
func TestSearchFallsBackToSingleProducers(t *testing.T) {
	for _, tt := range []struct {
		name    string
		channel string
		want    string
	}{
		{"only producers", "", "1 topic checked only per producer"},
		{"with a channel", "x", "exceeded the memory limit"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := quietRun()
			for i := range 40 {
				s.session(Register, int64(i+1), 10, 90, Done)
			}
			if tt.channel != "" {
				s.op(10, 90, Op{Kind: CreateChannel, Node: "n1", Topic: "t", Channel: tt.channel})
			}
			s.see("n1", true, 50, 60)
			c := claimOf(t, Check(s.done(), Limits{Memory: 1}), "linear/topic")
			if c.Status != Inconclusive || !strings.Contains(c.Evidence, tt.want) {
				t.Errorf("%s: %s, want it inconclusive with %q", c.Status, c.Evidence, tt.want)
			}
		})
	}
}

// A violation is reduced to the fewest calls, and reported as text and as an HTML page.
func TestViolationIsShrunkAndVisualized(t *testing.T) {
	dir := t.TempDir()
	s := registered().session(Unregister, 1, 50, 60, Done).see("n1", true, 70, 80, "p1:1")
	for i := range 50 {
		s.op(1_000+i, 1_001+i, Op{Kind: CreateChannel, Node: "n1", Topic: "t", Channel: "c"})
	}
	s.op(10, 11, Op{Kind: CreateTopic, Node: "n1", Topic: "../../good"}).
		op(20, 21, Op{Kind: Lookup, Node: "n1", Topic: "../../good", Consistent: true, Answer: &Answer{Known: true}})
	c := claimOf(t, Check(s.done(), Limits{Dir: dir}), "linear/topic")
	if len(c.Violations) != 1 || !strings.Contains(c.Violations[0], "3 of 4 calls can be ordered") {
		t.Errorf("violations %q, want one of 4 calls", c.Violations)
	}
	page, err := os.ReadFile(filepath.Join(dir, c.Picture))
	if err != nil || !strings.Contains(string(page), "unregister at n1") {
		t.Errorf("visualization %s: %d bytes, %v; want it to contain \"unregister at n1\"", c.Picture, len(page), err)
	}

	right := quietRun().op(10, 11, Op{Kind: CreateTopic, Node: "n1", Topic: "../../good"}).
		op(20, 21, Op{Kind: Lookup, Node: "n1", Topic: "../../good", Consistent: true, Answer: &Answer{Known: true}})
	c = claimOf(t, Check(right.done(), Limits{Dir: dir}), "linear/topic")
	if c.Picture != "porcupine-topic-.._.._good.html" {
		t.Errorf("visualization %q, want porcupine-topic-.._.._good.html", c.Picture)
	}
	if found, _ := filepath.Glob(filepath.Join(dir, "*")); len(found) != 2 {
		t.Errorf("visualizations %q, want 2", found)
	}
}

func TestTombstoneLinearizability(t *testing.T) {
	tomb := Op{Kind: Tombstone, Node: "n1", Topic: "t", Producer: "p1:1", Status: 200}
	tests := []struct {
		name string
		run  *script
		want Status
	}{
		{"hidden, then listed after the expiry", quietRun().session(Register, 1, 10, 20, Done).op(30, 31, tomb).see("n1", true, 40, 41).see("n1", true, 46_100, 46_101, "p1:1"), Holds},
		{"listed on one member, then hidden on another", quietRun().session(Register, 1, 10, 20, Done).op(30, 31, tomb).see("n1", true, 40, 41).see("n1", true, 45_040, 45_041, "p1:1").see("n2", true, 45_050, 45_051).see("n2", true, 46_100, 46_101, "p1:1"), Holds},
		{"hidden for too long, which registry/tombstone-ends reports", quietRun().session(Register, 1, 10, 20, Done).op(30, 31, tomb).see("n1", true, 46_100, 46_101), Holds},
		{"listed before the expiry", quietRun().session(Register, 1, 10, 20, Done).op(30, 31, tomb).see("n1", true, 40, 41).see("n1", true, 43_000, 43_001, "p1:1"), Violated},
		{"registered again and still hidden", quietRun().session(Register, 1, 10, 20, Done).op(30, 31, tomb).session(Register, 1, 40, 41, Done).see("n1", true, 50, 51), Holds},
		{"unregistered, registered and listed", quietRun().session(Register, 1, 10, 20, Done).op(30, 31, tomb).session(Unregister, 1, 35, 36, Done).session(Register, 1, 40, 41, Done).see("n1", true, 50, 51, "p1:1"), Holds},
		{"unregistered, registered and hidden", quietRun().session(Register, 1, 10, 20, Done).op(30, 31, tomb).session(Unregister, 1, 35, 36, Done).session(Register, 1, 40, 41, Done).see("n1", true, 50, 51), Violated},
		{"tombstone before the registration", quietRun().op(5, 6, tomb).session(Register, 1, 10, 20, Done).see("n1", true, 50, 51, "p1:1"), Holds},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := claims(tt.run.done())["linear/topic"]
			if c.Status != tt.want {
				t.Errorf("%s, want %s: %v", c.Status, tt.want, c.Violations)
			}
		})
	}
}

// Thinning drops repeated lookups, but keeps every lookup that is adjacent to a change.
func TestThinningKeepsLookupsNextToChanges(t *testing.T) {
	s := quietRun().session(Register, 1, 10, 20, Done)
	for i := range 100 {
		s.see("n1", true, 30+2*i, 31+2*i, "p1:1")
	}
	s.session(Unregister, 1, 300, 310, Done).session(Register, 1, 320, 330, Done)
	s.see("n1", true, 312, 313)
	for i := range 100 {
		at := 400 + 2*i
		if i == 50 {
			s.see("n1", true, at, at+1) // incorrect response
			continue
		}
		s.see("n1", true, at, at+1, "p1:1")
	}
	e := newEvidence(s.done(), Limits{})
	h := e.linearHistory(e.topics[0])
	if calls := h.of(0); len(calls) > 20 || len(calls) < 10 {
		t.Errorf("%d of %d calls remain, want 10 to 20", len(calls), len(h.calls))
	}
	if c := claims(s.done())["linear/producer"]; c.Status != Violated {
		t.Errorf("%s, want violated", c.Status)
	}
}

func TestAtOnceCountsConcurrentCalls(t *testing.T) {
	call := func(from, to int64) porcupine.Operation { return porcupine.Operation{Call: from, Return: to} }
	for _, tt := range []struct {
		want  int
		calls []porcupine.Operation
	}{
		{0, nil},
		{1, []porcupine.Operation{call(1, 2), call(3, 4)}},
		{2, []porcupine.Operation{call(1, 3), call(3, 4)}},
		{3, []porcupine.Operation{call(5, 6), call(1, int64(never)), call(2, int64(never)), call(3, 4)}},
	} {
		if got := atOnce(tt.calls); got != tt.want {
			t.Errorf("%v: %d, want %d", tt.calls, got, tt.want)
		}
	}
}
