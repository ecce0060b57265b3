package report

import (
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/drill/history"
)

func TestVerdictStatesTheEffectOfACustomFault(t *testing.T) {
	for outcome, want := range map[history.Outcome]string{
		history.Done:    "no effect was observed in 1 of 1 custom fault",
		history.Unknown: "The custom fault had an effect: requests to n1 failed.",
	} {
		r := reportOf()
		(&runBuilder{run: r.Run}).fault("custom", "custom", "n1", time.Second, 3*time.Second, 4*time.Second, "", "")
		r.Run.Ops = []history.Op{{Kind: history.TimedWrite, Node: "n1", Call: 2_000 * ms, Return: 2_001 * ms, Outcome: outcome}}
		r.Claims = history.Check(r.Run, history.Limits{})
		if got := ruling(r, r.document()); !strings.Contains(got, want) {
			t.Errorf("the verdict lacks %q: %s", want, got)
		}
	}
}

func TestVerdictOfAViolationDoesNotDenyTheEffectOfACustomFault(t *testing.T) {
	r := reportOf(
		history.Claim{ID: "faults/effective", Status: history.NotTested, Evidence: "no effect was observed in 1 of 1 custom fault"},
		history.Claim{ID: "messages/delivered", Safety: true, Status: history.Violated},
	)
	(&runBuilder{run: r.Run}).fault("custom", "custom", "nsqd1", time.Second, 3*time.Second, 4*time.Second, "", "")
	if got := ruling(r, r.document()); !strings.Contains(got, "Safety is violated") || strings.Contains(got, "no effect") {
		t.Errorf("got %q, want the violation without a warning about the fault's effect", got)
	}
}

func TestVerdictNamesALateCommit(t *testing.T) {
	late := linearizable(history.Missed)
	late.Violations = []string{"late commit: topic t"}
	if got := ruling(reportOf(late), new(JSON)); !strings.Contains(got, "late commit") || strings.Contains(got, "are linearizable") {
		t.Errorf("got %q, want the late commit instead of the invariant's title", got)
	}
}

func TestLostMessagesCardCountsToleratedLosses(t *testing.T) {
	r := reportOf(history.Claim{ID: "messages/delivered", Status: history.Holds, Stated: 7, Losses: []history.Loss{{From: history.LostMemory, Deliveries: 7}}})
	r.Run.Ops = []history.Op{{Kind: history.Publish, Node: "nsqd1", Outcome: history.Done}}
	all := cards(r.document(), nil)
	if !slices.ContainsFunc(all, func(c card) bool { return c.Label == "Messages lost" && c.Value == "7" }) {
		t.Errorf("got %+v, want 7 lost messages", all)
	}
}
