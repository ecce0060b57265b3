package main

import (
	"fmt"
	"strings"
	"testing"

	"nsqraft/internal/drill"
	"nsqraft/internal/drill/history"
)

func TestRepeatCommandOmitsSecretsAndTheFlagsOfAWrapper(t *testing.T) {
	const args = "--nsqd-http-address=a:1 --exec-end=kill=own run leader-kill --exec-end=custom=typed --lookupd-token=secret --out=x"
	for wrapper, want := range map[string]string{
		"":                      "nsqdrill run leader-kill --exec-end=kill=own --exec-end=custom=typed --nsqd-http-address=a:1 --seed=7",
		"drill.sh '/a b/i.yml'": "drill.sh '/a b/i.yml' run leader-kill --exec-end=custom=typed --seed=7",
	} {
		p := &program{args: strings.Fields(args), wrapper: wrapper}
		if got, err := p.repeatCommand(7); err != nil || got != want {
			t.Errorf("wrapper %q: %q, %v; want %q", wrapper, got, err, want)
		}
	}
}

func TestVerdictOfAnInterruptedRunNamesAFailedCleanup(t *testing.T) {
	run := &history.Run{Header: history.Header{Interrupted: true}}
	left := fmt.Errorf("%w: run: sh nodes/heal.sh", drill.ErrLeft)

	r := checkRun(t.Context(), run, t.TempDir(), history.Limits{}, left)
	if !strings.Contains(r.Broken, "interrupted") || !strings.Contains(r.Broken, left.Error()) {
		t.Errorf("the report says %q, want the interrupt and %q", r.Broken, left)
	}
}
