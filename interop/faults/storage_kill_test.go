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

// TestMemberKilledDuringItsFirstStartRecovers kills members while they write their first term and
// configuration, each a little later than the previous one. After a restart, each must form its
// cluster.
func TestMemberKilledDuringItsFirstStartRecovers(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupd stores no data")
	}
	t.Parallel()
	const starts, later = 12, 200 * time.Microsecond
	for i := range starts {
		n := harness.NewSingleNode(t, filepath.Join(t.TempDir(), "data"))
		n.MustStart()
		harness.Eventually(t, harness.StartTimeout, "the member creates its log", func() error {
			for n.Alive() == nil { // poll without a pause, because the window is short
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
		harness.Eventually(t, harness.ReadyTimeout, fmt.Sprintf("the member is ready after a kill %v after it created its log", time.Duration(i)*later), n.Ready)
		n.Kill()
	}
}
