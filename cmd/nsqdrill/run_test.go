package main

import (
	"fmt"
	"strings"
	"testing"

	"nsqraft/internal/drill"
	"nsqraft/internal/drill/history"
)

func TestVerdictOfAnInterruptedRunNamesAFailedCleanup(t *testing.T) {
	run := &history.Run{Header: history.Header{Interrupted: true}}
	left := fmt.Errorf("%w: run: sh nodes/heal.sh", drill.ErrLeft)

	r := checkRun(t.Context(), run, t.TempDir(), history.Limits{}, left)
	if !strings.Contains(r.Broken, "interrupted") || !strings.Contains(r.Broken, left.Error()) {
		t.Errorf("the report says %q, want the interrupt and %q", r.Broken, left)
	}
}
