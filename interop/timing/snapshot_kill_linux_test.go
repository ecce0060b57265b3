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

// TestMemberKilledDuringSnapshotsRecovers repeatedly kills a member just after a snapshot gets its
// final name. The log has been compacted, so the member needs a valid snapshot to start.
func TestMemberKilledDuringSnapshotsRecovers(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupd stores no data")
	}
	n := harness.NewSingleNode(t, filepath.Join(harness.MemoryDir(t), "data"))
	n.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "the member is ready", n.Ready)
	harness.MustSend(t, "POST", n.HTTP, "/topic/create?topic=first", "")
	const kept = 10240 // entries that Raft keeps before a snapshot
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

// snapshotsIn returns the names of n's snapshots, except the temporary ones.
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
