package report

import (
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/drill/history"
)

// reportOf returns the report of an empty run with the given claims and a safety claim that holds.
func reportOf(claims ...history.Claim) *Report {
	if !slices.ContainsFunc(claims, func(c history.Claim) bool { return c.ID == "linear/topic" }) {
		claims = append(claims, linearizable(history.Holds))
	}
	return &Report{Run: &history.Run{Header: history.Header{Against: "ours"}}, Claims: claims}
}

func linearizable(s history.Status) history.Claim {
	return history.Claim{ID: "linear/topic", Title: "Reads are linearizable.", Safety: true, Status: s}
}

func writes(drill string, s history.Status, narrow bool) history.Claim {
	return history.Claim{ID: "drill/" + drill + "/writes", Title: "Writes continue.", Status: s, Narrow: narrow}
}

func TestOnlyNarrowMissesAreRepeated(t *testing.T) {
	narrow := func(drill string) history.Claim { return writes(drill, history.Missed, true) }
	for name, tt := range map[string]struct {
		r    *Report
		want []string
	}{
		"no miss":           {reportOf(), nil},
		"narrow misses":     {reportOf(narrow("a"), narrow("b")), []string{"a", "b"}},
		"also a wide miss":  {reportOf(narrow("a"), writes("b", history.Missed, false)), nil},
		"also a violation":  {reportOf(narrow("a"), linearizable(history.Violated)), nil},
		"safety is unknown": {reportOf(narrow("a"), linearizable(history.Inconclusive)), nil},
		"too many drills":   {reportOf(narrow("a"), narrow("b"), narrow("c"), narrow("d")), nil},
	} {
		if got := tt.r.NarrowMisses(); !slices.Equal(got, tt.want) {
			t.Errorf("%s: repeats %q, want %q", name, got, tt.want)
		}
	}
}

func TestRepetitionDecidesANarrowMissAndAppearsInTheVerdict(t *testing.T) {
	met := writes("a", history.Holds, false)
	interrupted := reportOf(met)
	interrupted.Run.Header.Interrupted = true
	for name, tt := range map[string]struct {
		again    *Report
		code     int
		wantText string
	}{
		"met":               {reportOf(met), exitHolds, "drill/a/writes was narrowly missed once, and then met in 3 repetitions"},
		"missed again":      {reportOf(writes("a", history.Missed, true)), exitMissed, "3 repetitions did not clear it"},
		"safety is unknown": {reportOf(met, linearizable(history.Inconclusive)), exitMissed, "3 repetitions did not clear it"},
		"interrupted":       {interrupted, exitMissed, "narrowly missed once, and the repetition was interrupted"},
		"violation":         {reportOf(met, linearizable(history.Violated)), exitViolated, "Safety is violated"},
	} {
		r := reportOf(writes("a", history.Missed, true))
		r.AddRepetition(tt.again)
		if v := r.document().Verdict; v.ExitCode != tt.code || !strings.Contains(v.Sentence, tt.wantText) {
			t.Errorf("%s: got %+v, want exit code %d and %q", name, v, tt.code, tt.wantText)
		}
	}
}

func TestSeriesShowsItsWorstRun(t *testing.T) {
	var s Series
	for i, r := range []*Report{reportOf(), reportOf(linearizable(history.Violated)), reportOf(writes("a", history.Missed, false)), reportOf()} {
		r.Dir = "out/upgrade-" + string(rune('1'+i))
		s.Add(r)
	}
	const want = "4 upgrades from the older version, each of a new cluster: 2 passed, 1 missed (upgrade-3), 1 violated (upgrade-2). This report shows upgrade-2. Safety is violated"
	if j := s.Summary().document(); j.Verdict.ExitCode != exitViolated || !strings.HasPrefix(j.Verdict.Sentence, want) || len(j.Series) != 4 {
		t.Errorf("got %+v with %d runs, want exit code 1, 4 runs and %q", j.Verdict, len(j.Series), want)
	}
}

func TestVerdictBlamesOnlyOtherProgramsForAnOverload(t *testing.T) {
	for _, tt := range []struct {
		runnable float64
		foreign  time.Duration // per CPU, in a run of 100 s; 0: not measured
		want     bool
	}{
		{0, 80 * time.Second, false},
		{3.5, 80 * time.Second, false},
		{100, 80 * time.Second, true},
		{4.2, 2 * time.Second, false},
		{100, 2 * time.Second, false},
		{100, 0, false},
	} {
		r := reportOf(writes("a", history.Missed, false))
		h := &r.Run.Header
		h.Length, h.Cores, h.Runnable = 100*time.Second, 2, tt.runnable
		if tt.foreign > 0 {
			r.Run.Contention = []history.Contention{{To: h.Length, Foreign: tt.foreign}}
		}
		if text := r.document().Verdict.Sentence; strings.Contains(text, "overloaded") != tt.want {
			t.Errorf("with %+v on 2 cores: %s", tt, text)
		}
	}
}

func TestOmissionsAfterARollbackBelongToItsDrill(t *testing.T) {
	const s = time.Second
	r := reportOf()
	r.Run.Header.Nodes, r.Run.Header.Length = []string{"n1", "n2"}, 30*s
	m := &runBuilder{run: r.Run}
	m.fault("rebuilt", "rebuild", "n1,n2", 5*s, 6*s, 7*s, "", "")
	m.fault("disk-full", "disk_full", "n2", 10*s, 15*s, 16*s, "", "")
	r.Run.Ops = []history.Op{{Kind: history.Register, Node: "n1", Topic: "t", Producer: "p:1", Session: 1, Call: s, Return: s, Outcome: history.Done}}
	for at := 8 * s; at < 14*s; at += s {
		r.Run.Ops = append(r.Run.Ops, history.Op{Kind: history.Lookup, Node: "n1", Topic: "t", Call: at, Return: at + ms, Outcome: history.Done, Answer: &history.Answer{Known: true, KnownLeader: true}})
	}
	j := r.document()
	if rebuilt, full := j.Episodes[0].LookupsLacking, j.Episodes[1].LookupsLacking; rebuilt != 6 || full != 0 {
		t.Errorf("%d omissions belong to rebuilt and %d to disk-full, want 6 and 0", rebuilt, full)
	}
	if want := "(all while nsqds reconnected after a rollback of the registry in rebuilt)"; !strings.Contains(j.Verdict.Sentence, want) {
		t.Errorf("the verdict lacks %q: %s", want, j.Verdict.Sentence)
	}
}
