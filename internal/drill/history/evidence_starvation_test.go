package history

import (
	"slices"
	"testing"
	"time"
)

// contended adds contention records. waited and foreign are percentages of the time.
func (s *script) contended(from, to int, waited, foreign time.Duration) *script {
	s.Header.Starts = []Start{{Drill: "x"}}
	for at := time.Duration(from) * ms; at < time.Duration(to)*ms; at += 100 * ms {
		s.Contention = append(s.Contention, Contention{From: at, To: at + 100*ms, Waited: waited * ms, Foreign: foreign * ms})
	}
	return s
}

// starvedThroughout returns a copy of run in which other programs held the CPUs all the time.
func starvedThroughout(run *Run) *Run {
	starved := *run
	starved.Contention = []Contention{{To: time.Hour, Waited: time.Hour, Foreign: time.Hour}}
	starved.Header.Starts = []Start{{Drill: "x"}}
	return &starved
}

func starvationHistories() []smallHistory {
	const writes, busy = "drill/follower-pause/writes", "on a busy machine: other programs used"
	// outages stops the writes for 600 ms at each of the given seconds. The bound is 250 ms.
	outages := func(at ...time.Duration) *script {
		return &script{*brokenLinkRun("follower-pause", "pause", "n3", func(op *Op, _ time.Duration) bool {
			return slices.Contains(at, op.Call/time.Second) && op.Call%time.Second < 600*ms
		})}
	}
	starved := func() *script {
		return quietRun().fault("pause", "nsqd2", "nsqd-pause", 1, 9_000).contended(0, 5_000, 90, 90)
	}
	elected := func(at int) *script {
		return starved().sample(0, Sample{Node: "n1", Role: "leader", Term: 2}).sample(at, Sample{Node: "n2", Role: "leader", Term: 3})
	}
	lateChannel := func(at int) *script {
		return quietRun().fault("isolate", "n1", "x", 1_000, 9_000).contended(0, 20_000, 70, 80).session(Register, 1, 10, 20, Done).
			op(2_000, 2_010, Op{Kind: Register, Node: "n1", Topic: "t", Channel: "c", Session: 1, Producer: "p1:1", Outcome: Unknown, Pending: true}).
			see("n2", true, at, at+10, "p1:1").
			op(19_000, 19_010, Op{Kind: Lookup, Node: "n2", Topic: "t", Consistent: true, Answer: &Answer{Known: true, Producers: []string{"p1:1"}, Channels: []string{"c"}}})
	}
	stuck := &script{*brokenLinkRun("leader-firewalled", "inbound", "n1", func(op *Op, _ time.Duration) bool { return op.Node == "n2" })}
	lookup := Op{Kind: Lookup, Node: "n2", Topic: "t", Outcome: Unknown}
	unrecovered := func() *script {
		return quietRun().fault("kill", "n1", "x", 1_000, 2_000).with(func(r *Run) {
			r.Header.Ended, r.Faults[0].Healed, r.Faults[0].Note = "unhealthy", 0, NotWell+"1m0s after the fault ended"
		})
	}
	probed := starved()
	probed.Faults[0].Probes = []Probe{{Bound: 2_000 * ms, End: 3_000 * ms}}

	return []smallHistory{
		{"outage while starved", outages(2).contended(2_000, 2_600, 90, 90), writes, Inconclusive, busy + " 90 %"},
		{"outage without contention records", outages(2), writes, Missed, ""},
		{"outage while a daemon spins", outages(2).contended(0, 9_000, 100, 5), writes, Missed, ""},
		{"outage while a daemon and other programs spin", outages(2).contended(0, 9_000, 90, 50), writes, Missed, ""},
		{"outage while a daemon sleeps on a busy machine", outages(2).contended(0, 9_000, 20, 90), writes, Missed, ""},
		{"outage before the starvation", outages(2).contended(2_700, 6_000, 100, 100), writes, Missed, ""},
		{"only one of two outages is starved", outages(2, 4).contended(2_000, 2_600, 90, 90), writes, Missed, ""},
		{"starved member never recovers", stuck.contended(0, 9_000, 90, 90), "drill/leader-firewalled/members", Missed, ""},
		{"election while starved", elected(5_300), "drill/nsqd-pause/leaders", Inconclusive, busy},
		{"election long after the starvation", elected(8_000), "drill/nsqd-pause/leaders", Missed, ""},
		{"lookup times out while starved", starved().op(1_000, 3_000, lookup), "available/lookups", Inconclusive, busy},
		{"lookup of a drill times out while starved", starved().op(1_000, 3_000, lookup), "drill/nsqd-pause/lookups", Inconclusive, busy},
		{"lookup fails at once while starved", starved().op(4_000, 4_001, lookup), "available/lookups", Missed, ""},
		{"late command while starved", starved().session(Ping, 1, 1_000, 2_500, Done), "deadline/commands", Inconclusive, busy},
		{"session lost while starved", starved().pingUnanswered(1, 3_000, 4_000), "deadline/sessions", Inconclusive, busy},
		{"lookup fails at once on a saturated machine", quietRun().contended(0, 20_000, 90, 90).op(9_000, 9_001, lookup), "available/lookups", Inconclusive, busy},
		{"lookup fails at once while a daemon saturates the machine", quietRun().contended(0, 20_000, 100, 50).op(9_000, 9_001, lookup), "available/lookups", Missed, ""},
		{"no recovery on a saturated machine", unrecovered().contended(0, 100_000, 100, 80), "faults/healed", Inconclusive, busy},
		{"no recovery on a machine that is only busy", unrecovered().contended(0, 100_000, 70, 70), "faults/healed", Violated, "unhealthy 1m0s after the fault ended"},
		{"no recovery while a daemon saturates the machine", unrecovered().contended(0, 100_000, 100, 50), "faults/healed", Violated, "no recovery"},
		{"no recovery after the saturation", unrecovered().contended(0, 3_000, 100, 100), "faults/healed", Violated, "no recovery"},
		{"late probe while starved", probed, "available/discovery", Inconclusive, busy},
		{"late commit while starved", lateChannel(12_000), "linear/topic", Inconclusive, busy},
		{"commit later than the starvation explains", lateChannel(18_000), "linear/topic", Missed, "late commit"},
	}
}

func TestOneSlowLookupIsNotReportedAsAnOutage(t *testing.T) {
	c := claims(quietRun().op(1_000, 4_000, Op{Kind: Lookup, Node: "n2", Topic: "t", Outcome: Unknown}).done())["available/serves"]
	if want := "0 outages of more than 1.000s"; c.Status != Holds || c.Observed != want {
		t.Errorf("%s with %q, want %s with %q", c.Status, c.Observed, Holds, want)
	}
}

// checkSaturatedLiveDrill checks how the result idle of run changes if run is a live drill on a saturated host.
func checkSaturatedLiveDrill(t *testing.T, run *Run, idle Claim) {
	t.Helper()
	live := starvedThroughout(run)
	live.Header.Env = "hooks"
	got := claims(live)[idle.ID].Status
	switch {
	case got == Missed, got == Violated && !idle.Safety:
		t.Errorf("%s is %s in a live drill on a saturated host", idle.ID, got)
	case idle.Status == Holds && got == Inconclusive:
		t.Errorf("%s holds, but is %s in a live drill on a saturated host", idle.ID, got)
	case idle.Status == Violated && got != Violated && idle.Safety:
		t.Errorf("the saturated host of a live drill excuses the violation of %s", idle.ID)
	case idle.Status == Violated && got == Holds:
		t.Errorf("%s is violated, but holds in a live drill on a saturated host", idle.ID)
	}
}

func TestShortSaturationExcusesOnlyTheLiveFailuresNearIt(t *testing.T) {
	failures := func(env string, from int) *Run {
		s := quietRun().contended(20_000, 50_000, 90, 90)
		s.Header.Env = env
		for at := from; at < from+7_000; at += 500 {
			s.op(at, at+1, Op{Kind: Lookup, Node: "n2", Topic: "t", Outcome: Refused})
			s.session(Connect, int64(at), at, at+1, Refused)
		}
		return s.done()
	}
	for _, tt := range []struct {
		env  string
		from int
		want Status
	}{
		{"hooks", 30_000, Inconclusive},
		{"compose", 30_000, Inconclusive},
		{"hooks", 70_000, Violated},
		{"processes", 30_000, Violated},
	} {
		all := claims(failures(tt.env, tt.from))
		for _, id := range []string{"available/serves", "available/no-refusals", "available/registrations"} {
			if got := all[id].Status; got != tt.want {
				t.Errorf("%s with failures from %d ms: %s is %s, want %s", tt.env, tt.from, id, got, tt.want)
			}
		}
	}
}

func TestOverloadedHostOfALiveDrillExcusesAMissedBound(t *testing.T) {
	for name, tt := range map[string]struct {
		env      string
		foreign  time.Duration // percent
		runnable float64
		cores    int
		want     Status
	}{
		"overloaded":        {"hooks", 60, 11, 2, Inconclusive},
		"local cluster":     {"processes", 60, 11, 2, Missed},
		"its own threads":   {"hooks", 10, 11, 2, Missed},
		"no queue":          {"hooks", 60, 4, 2, Missed},
		"unknown CPU count": {"hooks", 60, 11, 0, Missed},
	} {
		s := &script{*brokenLinkRun("follower-pause", "pause", "n3", func(op *Op, _ time.Duration) bool {
			return op.Call/time.Second == 2 && op.Call%time.Second < 600*ms
		})}
		s.contended(0, 9_000, 20, tt.foreign)
		s.Header.Env, s.Header.Runnable, s.Header.Cores = tt.env, tt.runnable, tt.cores
		got := claims(s.done())["drill/follower-pause/writes"]
		if got.Status != tt.want || (tt.want == Inconclusive && !slices.Equal(got.Starved, []string{"follower-pause"})) {
			t.Errorf("%s: the bound is %s for the drills %q, want %s", name, got.Status, got.Starved, tt.want)
		}
	}
}
