package report

import (
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/drill/history"
)

func starvedIn(c history.Claim, drills ...string) history.Claim {
	c.Status, c.Starved = history.Inconclusive, drills
	return c
}

func TestVerdictOnABusyMachine(t *testing.T) {
	const busy = "Inconclusive because the machine was busy"
	a := starvedIn(writes("a", "", false), "a")
	b := starvedIn(writes("b", "", false), "b")
	saturated := func(r *Report) *Report {
		h := &r.Run.Header
		h.Length, h.Cores, h.Runnable = time.Minute, 2, 35
		r.Run.Contention = []history.Contention{{To: h.Length, Waited: h.Length, Foreign: h.Length * 8 / 10}}
		return r
	}
	unrecovered := saturated(reportOf(starvedIn(history.Claim{ID: "faults/healed"}, "a")))
	unrecovered.Broken = "the cluster is still unhealthy"
	const overloadFirst = "can cause missed bounds and timeouts. " + busy

	for name, tt := range map[string]struct {
		r, again *Report
		repeat   string
		code     int
		text     string
	}{
		"starved":                {reportOf(a), nil, "a", exitInconclusive, busy},
		"saturated":              {saturated(reportOf(a)), nil, "", exitInconclusive, overloadFirst},
		"saturated, no recovery": {unrecovered, nil, "", exitInconclusive, overloadFirst},
		"several bounds":         {reportOf(a, b), reportOf(a, b), "a b", exitInconclusive, "bounds drill/a/writes, drill/b/writes were missed on a busy machine, and 3 repetitions did not clear them"},
		"met when repeated":      {reportOf(a), reportOf(writes("a", history.Holds, false)), "a", exitHolds, "missed on a busy machine, and then met"},
		"starved again":          {reportOf(a), reportOf(a), "a", exitInconclusive, busy},
		"missed when repeated":   {reportOf(a), reportOf(writes("a", history.Missed, false)), "a", exitMissed, "did not clear it"},
		"unfinished repetition":  {reportOf(a), reportOf(writes("a", history.Missed, false), linearizable(history.Inconclusive)), "a", exitInconclusive, busy},
		"also a narrow miss":     {reportOf(a, writes("b", history.Missed, true)), nil, "b a", exitMissed, "b: Writes"},
		"also a wide miss":       {reportOf(starvedIn(linearizable(""), "a"), writes("b", history.Missed, false)), nil, "", exitMissed, "b: Writes"},
		"also a violation":       {reportOf(a, linearizable(history.Violated)), nil, "", exitViolated, "Safety is violated"},
		"safety is unknown":      {reportOf(a, linearizable(history.Inconclusive)), nil, "", exitInconclusive, "could not be verified"},
		"starved in many drills": {reportOf(starvedIn(a, strings.Split("abcdefghi", "")...)), nil, "", exitInconclusive, busy},
	} {
		if got := tt.r.NarrowMisses(); !slices.Equal(got, strings.Fields(tt.repeat)) {
			t.Errorf("%s: repeats %q, want %q", name, got, tt.repeat)
		}
		if tt.again != nil {
			tt.r.AddRepetition(tt.again)
		}
		if v := tt.r.document().Verdict; v.ExitCode != tt.code || !strings.Contains(v.Sentence, tt.text) {
			t.Errorf("%s: got %+v, want exit code %d and %q", name, v, tt.code, tt.text)
		}
	}
}
