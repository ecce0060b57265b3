package health

import (
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
)

// A silence applies until it expires, and only while the problem does not get worse.
func TestSilenceAppliesWithinItsLimits(t *testing.T) {
	at := time.Date(2026, 3, 14, 15, 0, 0, 0, time.UTC)
	p := Problem{Kind: KindNoConsumer, Severity: Degraded, Topic: "t", Channel: "c"}
	large := Problem{Kind: KindNoConsumer, Severity: Degraded, Topic: "t", Channel: "c", Size: 5001, Age: 2 * time.Hour}
	worse := p
	worse.Severity = Down
	gone := Problem{Kind: KindNSQDGone, Severity: Down, NSQD: "a:4151", Since: at}
	lost := Problem{Kind: KindMessagesLost, Severity: Degraded, NSQD: "a:4151", Since: at}
	tests := map[string]struct {
		notice  string
		problem Problem
		known   bool
	}{
		"permanent":                            {`{"severity":"degraded"}`, p, true},
		"not expired":                          {`{"severity":"degraded","until":"2026-03-14T16:00:00Z"}`, p, true},
		"expired":                              {`{"severity":"degraded","until":"2026-03-14T15:00:00Z"}`, p, false},
		"higher severity":                      {`{"severity":"degraded"}`, worse, false},
		"within its limits":                    {`{"severity":"degraded","max_messages":5001,"max_age":7200000000000}`, large, true},
		"too many messages":                    {`{"severity":"degraded","max_messages":5000}`, large, false},
		"too old":                              {`{"severity":"degraded","max_age":3600000000000}`, large, false},
		"lower severity":                       {`{"severity":"down"}`, p, true},
		"unknown severity":                     {`{"severity":"grave"}`, p, false},
		"the nsqd is still gone":               {`{"severity":"down","since":"2026-03-14T14:59:58Z"}`, gone, true},
		"the nsqd returned and was lost again": {`{"severity":"down","since":"2026-03-14T14:00:00Z"}`, gone, false},
		"a later loss of messages":             {`{"severity":"degraded","since":"2026-03-14T14:00:00Z"}`, lost, false},
		"invalid JSON":                         {`x`, p, false},
	}
	for name, tt := range tests {
		silences := Silences([]clusterinfo.Notice{{Problem: tt.problem.ID(), Text: []byte(tt.notice)}})
		open, known := (&Verdict{At: at, Problems: []Problem{tt.problem, {Kind: KindGrows, Severity: Degraded, Topic: "t"}}}).Aside(silences)
		if (len(known) == 1) != tt.known || len(open)+len(known) != 2 {
			t.Errorf("%s: open %v, silenced %v; want silenced = %v", name, open, known, tt.known)
		}
	}
}

func TestHeadlineMentionsSilencedProblems(t *testing.T) {
	gone := func(nsqd string) Silenced {
		return Silenced{Problem: Problem{Kind: KindNSQDGone, Severity: Down, NSQD: nsqd, What: "nsqd " + nsqd + " is down and holds undelivered messages."}, Silence: Silence{Until: time.Unix(1, 0)}}
	}
	hint := Silenced{Problem: Problem{Kind: KindVersions, Severity: Note, What: "The nsqds run different versions."}}
	tests := []struct {
		known []Silenced
		want  string
	}{
		{nil, "All is well"},
		{[]Silenced{hint}, "All is well"},
		{[]Silenced{{Problem: gone("a").Problem}}, "All is well"},
		{[]Silenced{gone("a"), hint}, "Nothing new is wrong, and 1 problem is silenced: nsqd a is down"},
		{[]Silenced{gone("a"), gone("b")}, "Nothing new is wrong, and 2 problems are silenced: nsqd a is down; nsqd b is down"},
		{[]Silenced{gone("a"), gone("b"), gone("c"), gone("d")}, "Nothing new is wrong, and 4 problems are silenced: 4 nsqds are down and may hold undelivered messages"},
	}
	for _, tt := range tests {
		if got, healthy := quietHeadline(tt.known); got != tt.want || healthy != (tt.want == "All is well") {
			t.Errorf("got %q, healthy %v; want %q", got, healthy, tt.want)
		}
	}
}

func TestDormantSilences(t *testing.T) {
	now := time.Date(2026, 3, 14, 15, 0, 0, 0, time.UTC)
	problem := func(channel string, size int64) Problem {
		return Problem{Kind: KindNoConsumer, Severity: Degraded, Topic: "t", Channel: channel, Size: size}
	}
	v := &Verdict{At: now, Problems: []Problem{problem("applies", 100), problem("exceeded", 300)}}
	limited := Silence{Severity: Degraded, MaxMessages: 200}
	silences := map[string]Silence{
		"no-consumer|t|applies||": limited, "no-consumer|t|exceeded||": limited, "no-consumer|t|resolved||": limited,
		"no-consumer|t|expired||": {Severity: Degraded, Until: now}, "malformed": limited,
	}
	_, known := v.Aside(silences)
	got := Dormant(silences, known, now)
	if len(got) != 2 || got[0].ID() != "no-consumer|t|exceeded||" || got[1].Subject() != "channel t/resolved" || got[1].Silence != limited {
		t.Errorf("got %+v, want the silences of the channels exceeded and resolved", got)
	}
}
