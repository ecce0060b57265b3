package nsqtest

import (
	"os"
	"path/filepath"
	"testing"
)

// An outcome is a test with a chosen result.
type outcome struct {
	testing.TB
	failed bool
}

func (o outcome) Failed() bool { return o.failed }

func TestDrillDirIsKeptOnlyIfTheTestFails(t *testing.T) {
	root := t.TempDir()
	t.Setenv(FailedDrills, root)
	for name, failed := range map[string]bool{"failed": true, "passed": false} {
		t.Run(name, func(t *testing.T) {
			if err := os.WriteFile(filepath.Join(DrillDir(outcome{t, failed}), "history.jsonl.gz"), nil, 0o644); err != nil {
				t.Fatal(err)
			}
		})
		if kept, _ := filepath.Glob(filepath.Join(root, "*_"+name+"-*", "history.jsonl.gz")); len(kept) == 1 != failed {
			t.Errorf("a test that %s kept %q", name, kept)
		}
	}
}
