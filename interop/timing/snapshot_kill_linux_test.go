package timing

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestSnapshotsKilled kills a node each time that a snapshot gets its name, several times in
// a row. Its log does not reach back to the beginning: one snapshot has to count.
func TestSnapshotsKilled(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock nsqlookupd keeps nothing")
	}
	n := harness.NewSingleNode(t, filepath.Join(harness.MemoryDir(t), "data"))
	n.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "ready", n.Ready)
	harness.MustSend(t, "POST", n.HTTP, "/topic/create?topic=first", "")
	const kept = 10240 // entries that Raft keeps behind a snapshot
	r := &harness.Registrar{Addr: n.TCP, Name: "busy"}
	defer r.Close()
	for i := range kept + 500 {
		if err := r.Register(fmt.Sprint("entry-", i)); err != nil {
			t.Fatalf("registration %d: %v", i, err)
		}
	}
	harness.MustSnapshot(t, n.HTTP)
	known := []string{"first"}
	for round := range 5 {
		topic := fmt.Sprint("round-", round)
		harness.MustSend(t, "POST", n.HTTP, "/topic/create?topic="+topic, "")
		known = append(known, topic)
		before := snapshotsIn(t, n)
		answered := make(chan struct{})
		go func() {
			defer close(answered)
			harness.Request("POST", n.HTTP, "/cluster/snapshot", "")
		}()
		for begun := time.Now(); time.Since(begun) < harness.RequestTimeout; {
			if slices.ContainsFunc(snapshotsIn(t, n), func(name string) bool { return !slices.Contains(before, name) }) {
				break
			}
		}
		n.Kill()
		<-answered
		n.MustStart()
		harness.Eventually(t, harness.ReadyTimeout, fmt.Sprintf("ready after %d snapshots were interrupted", round+1), n.Ready)
	}
	if err := harness.NothingLost([]*harness.Node{n}, known)(); err != nil {
		t.Error(err)
	}
}

// snapshotsIn returns the names of the snapshots that have got theirs.
func snapshotsIn(t *testing.T, n *harness.Node) []string {
	entries, err := os.ReadDir(filepath.Join(n.Data, "snapshots"))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), ".tmp") {
			names = append(names, e.Name())
		}
	}
	return names
}
