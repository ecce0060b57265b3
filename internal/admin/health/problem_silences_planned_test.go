package health

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestSilenceInAdvanceCoversPlannedWorkOnItsSubject(t *testing.T) {
	const idle = "channel t/c depth=5 consumers=0"
	const stopped = "topic t on=a,b; channel t/c deferred=5; after 1s; nsqd b gone"
	for _, tt := range []struct {
		subject, commands string
		notice            Silence
		open              bool
	}{
		{subject: "t / c", commands: idle},
		{subject: "channel t/c", commands: idle + "; after 3h", open: true},
		{subject: "channel t/c", commands: idle, notice: Silence{MaxMessages: 4}, open: true},
		{subject: "channel t/other", commands: idle, open: true},
		{subject: "topic t", commands: idle, open: true},
		{subject: "nsqd b:4151", commands: stopped},
		{subject: "nsqd a:4151", commands: stopped, open: true},
		{subject: "nsqlookupd n3", commands: "member n3 down"},
		{subject: "nsqlookupd n3:4161", commands: "member n3 down"},
		{subject: "nsqlookupd n2", commands: "member n3 down", open: true},
		{subject: "cluster", commands: "member n3 down"},
	} {
		w := newDeployment()
		w.channel("t", "c", []string{"consumers=1"})
		w.channel("t", "other", []string{"consumers=1"})
		w.evaluate()
		subject, err := FindSubject(w.checker.view, ParseSubject(tt.subject))
		if err != nil {
			t.Fatal(err)
		}
		tt.notice.Until = w.now.Add(2 * time.Hour)
		if err := tt.notice.Plan(&subject); err != nil {
			t.Fatal(err)
		}
		silences := map[string]Silence{subject.ID(): tt.notice}
		if dormant := Dormant(silences, nil, w.now); len(dormant) != 1 || !dormant[0].Planned() {
			t.Errorf("%s: before the work, the silences are listed as %+v", tt.subject, dormant)
		}
		for command := range strings.SplitSeq(tt.commands+"; after 1m; after 5m", "; ") {
			if err := w.run(strings.Fields(command)); err != nil {
				t.Fatal(err)
			}
		}
		open, known := w.last.Aside(silences)
		if (len(open) > 0) != tt.open || (len(known) > 0) == tt.open || (!tt.open && (known[0].Key != subject.ID() || Dormant(silences, known, w.now) != nil)) {
			t.Errorf("%s, then %s: open %+v, silenced %+v", tt.subject, tt.commands, open, known)
		}
	}
}

func TestSilenceInAdvanceDoesNotCoverAnOutage(t *testing.T) {
	silences := map[string]Silence{"planned|t|c||": {Severity: Degraded, MaxMessages: 1}, "planned||||": {Severity: Degraded, MaxMessages: 1}}
	v := &Verdict{Problems: []Problem{{Kind: KindQueueFull, Severity: Down, Topic: "t", Channel: "c"}, {Kind: KindNoLeader, Severity: Down}, {Kind: KindReloadFailed, Severity: Degraded}}}
	if _, known := v.Aside(silences); known != nil {
		t.Errorf("%+v are silenced", known)
	}
	if err := new(Silence).Plan(&Problem{}); !errors.Is(err, ErrEndlessPlan) {
		t.Errorf("a silence without an expiry or a limit: %v, want ErrEndlessPlan", err)
	}
}

func TestUnknownSubjectSuggestsAnExistingOne(t *testing.T) {
	w := newDeployment()
	w.channel("orders", "billing", nil)
	w.evaluate()
	for subject, want := range map[string]string{"channel orders/biling": "channel orders/billing", "orders": "topic orders", "nsqd b:4150": "nsqd b:4151", "topic something-else": ""} {
		_, err := FindSubject(w.checker.view, subject)
		if e, ok := errors.AsType[*UnknownSubjectError](err); !ok || e.Meant != want {
			t.Errorf("%s: %#v, want the suggestion %q", subject, err, want)
		}
	}
}
