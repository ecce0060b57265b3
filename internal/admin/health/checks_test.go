package health

import (
	"strings"
	"testing"
)

func TestNoCheckCallsAWorkingFunctionDown(t *testing.T) {
	const refusing = ` reports {"refusals":{},"copies":{"state":"no_replica","refusing":true}}`
	for script, want := range map[string]string{
		"member n2 down; member n3 down; cluster leaderless":                     "Registry partly-down",
		"lookupd n1:4161 silent; lookupd n2:4161 silent; lookupd n3:4161 silent": "Registry down",

		"nsqd a ill NOK":                    "Publishing partly-down",
		"nsqd a" + refusing:                 "Publishing partly-down",
		"nsqd b ill NOK; nsqd a" + refusing: "Publishing down",
		"nsqd a ill NOK; nsqd b drains":     "Publishing down",
		"nsqd a drains; nsqd b drains":      "Publishing down",
	} {
		w := newDeployment()
		for command := range strings.SplitSeq(script, ";") {
			if err := w.run(strings.Fields(command)); err != nil {
				t.Fatal(err)
			}
		}
		w.evaluate()

		var failing []string
		for _, c := range w.last.Checks {
			if c.Answer == Failing {
				failing = append(failing, c.Heading()+" "+c.Label())
			}
		}
		if got := strings.Join(failing, ", "); got != want {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}

func TestChecksKeepTheirReleasedJSONTitles(t *testing.T) {
	w := newDeployment()
	w.evaluate()

	var titles []string
	for _, c := range w.last.Checks {
		titles = append(titles, c.Title)
	}
	const want = "Publishing, Discovery, Channel progress, Data safety, Resources"
	if got := strings.Join(titles, ", "); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
