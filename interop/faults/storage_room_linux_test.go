package faults

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestSnapshotWithoutRoom asks a node for a snapshot that does not fit on its disk. It takes
// no room for it, so that registrations go on, and writes it when there is room.
func TestSnapshotWithoutRoom(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock nsqlookupd has no disk")
	}
	t.Parallel()
	const topics, left = 40000, 2 << 20 // of which a snapshot takes some 3 MiB
	v := harness.NewTmpfs(t, "64m")
	n := harness.NewSingleNode(t, filepath.Join(v.Dir, "data"))
	n.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "ready", n.Ready)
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
			t.Errorf("a snapshot without room: %d %s %v, want 500 that says so", a.Status, a.Body, err)
		}
	}
	if lost := before - v.Free(); lost > left/4 {
		t.Errorf("a snapshot that did not fit keeps %d of %d bytes", lost, before)
	}
	for i := range 20 {
		harness.MustSend(t, "POST", n.HTTP, fmt.Sprint("/topic/create?topic=meanwhile-", i), "")
	}
	free()
	harness.MustSnapshot(t, n.HTTP)
	n.Kill()
	n.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "ready again", n.Ready)
	if known, err := harness.Names(n.HTTP, "/topics"); err != nil || len(known) != topics+20 {
		t.Errorf("%d topics after a restart, want %d; %v", len(known), topics+20, err)
	}
}
