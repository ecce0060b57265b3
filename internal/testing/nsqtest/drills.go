package nsqtest

import (
	"cmp"
	"os"
	"strings"
	"testing"
)

// FailedDrills names an environment variable with the parent of the directories of DrillDir. The
// default is the system's temporary directory.
const FailedDrills = "NSQRAFT_FAILED_DRILLS"

// DrillDir returns a new directory for nsqdrill's --out. It is removed only if the test passes, so
// that the history of a failure can be checked again.
func DrillDir(t testing.TB) string {
	t.Helper()
	root := cmp.Or(os.Getenv(FailedDrills), os.TempDir())
	if err := os.MkdirAll(root, 0o755); err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp(root, "nsqdrill-failed-"+strings.ReplaceAll(t.Name(), "/", "_")+"-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the history of nsqdrill is kept in %s", dir)
		} else if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
