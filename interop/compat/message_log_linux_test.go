package compat

import (
	"path/filepath"
	"syscall"
	"testing"

	"nsqraft/interop/internal/harness"
)

func TestCrashDuringTheRemovalOfTheMessageLogLeavesNoBadFile(t *testing.T) {
	data, flags := killedWithMessageLog(t)
	d := harness.StartNSQDWith(t, "ours", flags)
	d.Inject("unlinkat", "error=EIO") // the files remain as after a crash at that step
	d.MustSignal(syscall.SIGTERM)
	d.WantExit(1)
	if left, _ := filepath.Glob(filepath.Join(data, "nsqd.messages.*")); len(left) != 2 {
		t.Fatalf("the log consists of %q, want two files", left)
	}

	wantDeliveredOnce(t, harness.StartNSQDWith(t, "ours", flags), "other", "c", []string{"logged"})
	harness.NoBadFiles(t, data)
}
