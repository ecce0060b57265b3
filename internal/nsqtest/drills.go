package nsqtest

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// FailedDrills names an environment variable with the directory in which KeepDrills stores runs.
// The default is nsqdrill-failed in the system's temporary directory.
const FailedDrills = "NSQRAFT_FAILED_DRILLS"

// DrillDir returns a temporary directory for nsqdrill's --out, which is kept if the test fails.
func DrillDir(t testing.TB) string {
	dir := t.TempDir()
	KeepDrills(t, dir)
	return dir
}

// KeepDrills copies the histories, reports and logs of the nsqdrill runs below dir if the test
// fails, and logs where they are. dir must exist until then, so call KeepDrills after t.TempDir.
func KeepDrills(t testing.TB, dir string) {
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		kept, err := copyDrills(dir, strings.ReplaceAll(t.Name(), "/", "_"))
		if err != nil {
			t.Logf("keep the histories of nsqdrill: %v", err)
		}
		if kept != "" {
			t.Logf("the histories of nsqdrill are kept in %s; to check one again, run: nsqdrill check DIRECTORY", kept)
		}
	})
}

// copyDrills copies the evidence below dir to a new directory whose name starts with name, and
// returns that directory. It returns "" if dir contains no history.
func copyDrills(dir, name string) (kept string, err error) {
	var files []string
	recorded := false
	err = fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return nil // keep what is readable
		}
		base := entry.Name()
		history := strings.HasPrefix(base, "history.jsonl")
		recorded = recorded || history
		if history || strings.HasPrefix(base, "report.") || strings.HasPrefix(base, "porcupine-") || strings.HasSuffix(base, ".log") {
			files = append(files, path)
		}
		return nil
	})
	if err != nil || !recorded {
		return "", err
	}
	root := os.Getenv(FailedDrills)
	if root == "" {
		root = filepath.Join(os.TempDir(), "nsqdrill-failed")
	}
	if err := os.MkdirAll(root, 0o755); err != nil {
		return "", err
	}
	if kept, err = os.MkdirTemp(root, name+"-"); err != nil {
		return "", err
	}
	for _, path := range files {
		if err := copyFile(filepath.Join(dir, path), filepath.Join(kept, path)); err != nil {
			return kept, fmt.Errorf("copy %s: %w", path, err)
		}
	}
	return kept, nil
}

func copyFile(from, to string) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	return os.WriteFile(to, data, 0o644)
}
