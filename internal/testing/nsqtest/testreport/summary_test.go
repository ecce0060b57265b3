package main

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
)

func TestSummaryShowsFailuresAndUnexpectedSkips(t *testing.T) {
	allowed, err := parseSkips("# comment\n\ntest,race p.TestRoot # reason\ninterop p.TestSlow\nunprivileged p.TestMount\n", "race", "unprivileged")
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name   string
		events string // "ACTION TEST OUTPUT; ..."; the test "-" is the package
		want   error
		shown  string
	}{
		{"pass", "output TestA noise; pass TestA; pass -", nil, "1 passed, 0 failed, 0 skipped\n"},
		{"failure", "output TestA reason; fail TestA; fail -", errFailed, "--- FAIL: TestA (0.00s)\nreason\n"},
		{"panic", "pass TestA; output TestB stack; fail -", errFailed, "p.TestB\nstack\n"},
		{"allowed skip", "pass TestA; output TestRoot noise; skip TestRoot", nil, "1 skipped"},
		{"allowed in the second group", "pass TestA; skip TestMount", nil, "1 skipped"},
		{"allowed only in another group", "pass TestA; output TestSlow reason; skip TestSlow", errSkipped, "p.TestSlow was skipped unexpectedly\nreason\n"},
		{"pattern matches only a prefix", "pass TestA; skip TestRootless", errSkipped, "p.TestRootless"},
		{"no tests", "skip -", errNoTests, "0 passed"},
	} {
		var in, out strings.Builder
		for step := range strings.SplitSeq(tt.events, ";") {
			words := strings.Fields(step)
			e := event{Action: words[0], Package: "p", Test: strings.TrimPrefix(words[1], "-")}
			if len(words) > 2 {
				e.Output = words[2] + "\n"
			}
			json.NewEncoder(&in).Encode(e)
		}
		err := summarize(strings.NewReader(in.String()), &out, allowed)
		if !errors.Is(err, tt.want) || !strings.Contains(out.String(), tt.shown) || strings.Contains(out.String(), "noise") {
			t.Errorf("%s: error %v, want %v and %q in:\n%s", tt.name, err, tt.want, tt.shown, &out)
		}
	}
}

func TestInvalidSkipListsAreRejected(t *testing.T) {
	for _, list := range []string{"test", "test a b", "other ("} {
		if _, err := parseSkips(list, "test"); err == nil {
			t.Errorf("parseSkips(%q) succeeded, want an error", list)
		}
	}
}
