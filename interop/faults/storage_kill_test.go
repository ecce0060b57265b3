package faults

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestFirstStartKilled kills first starts while they write their first term and members,
// each a little later than the one before. Started again, each forms its cluster.
func TestFirstStartKilled(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock nsqlookupd keeps nothing")
	}
	t.Parallel()
	const starts, later = 12, 200 * time.Microsecond
	for i := range starts {
		n := harness.NewSingleNode(t, filepath.Join(t.TempDir(), "data"))
		n.MustStart()
		harness.Eventually(t, harness.StartTimeout, "its log begins", func() error {
			for n.Alive() == nil { // a moment is what counts
				if log, err := os.ReadFile(filepath.Join(n.Data, "raft.db")); err == nil && bytes.Contains(log, []byte("CurrentTerm")) {
					break
				}
			}
			return n.Alive()
		})
		for begun := time.Now(); time.Since(begun) < time.Duration(i)*later; {
		}
		n.Kill()
		n.MustStart()
		harness.Eventually(t, harness.ReadyTimeout, fmt.Sprintf("ready after its first start was killed, %v after it had begun its log", time.Duration(i)*later), n.Ready)
		n.Kill()
	}
}
