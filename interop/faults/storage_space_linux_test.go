package faults

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestSnapshotThatDoesNotFitUsesNoDiskSpace requests a snapshot that does not fit on the member's
// disk. The attempt must leave the free space to registrations. The snapshot succeeds once space is
// freed.
func TestSnapshotThatDoesNotFitUsesNoDiskSpace(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupd stores no data")
	}
	t.Parallel()
	const topics, left = 40000, 2 << 20 // a snapshot of the topics needs about 3 MiB
	v := harness.NewTmpfs(t, "64m")
	n := harness.NewSingleNode(t, filepath.Join(v.Dir, "data"))
	n.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "the member is ready", n.Ready)
	harness.RegisterMany(t, n.TCP, topics)

	free := v.Fill()
	ballast := filepath.Join(v.Dir, "ballast")
	info, err := os.Stat(ballast)
	if err == nil {
		err = os.Truncate(ballast, info.Size()-left)
	}
	if err != nil {
		t.Fatal(err)
	}
	before := v.Free()
	for range 2 {
		a, err := harness.Snapshot(n.HTTP)
		if err != nil || a.Status != 500 || !bytes.Contains(a.Body, []byte("not enough disk space for a snapshot")) {
			t.Errorf("the snapshot request returned %d %s, %v; want 500 and an error about disk space", a.Status, a.Body, err)
		}
	}
	if lost := before - v.Free(); lost > left/4 {
		t.Errorf("the failed snapshots still use %d of %d free bytes, want at most 512 KiB", lost, before)
	}
	for i := range 20 {
		harness.MustSend(t, "POST", n.HTTP, fmt.Sprint("/topic/create?topic=meanwhile-", i), "")
	}
	free()
	harness.MustSnapshot(t, n.HTTP)
	n.Kill()
	n.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "the member is ready after the restart", n.Ready)
	if known, err := harness.Names(n.HTTP, "/topics"); err != nil || len(known) != topics+20 {
		t.Errorf("%d topics after a restart, want %d; %v", len(known), topics+20, err)
	}
}
