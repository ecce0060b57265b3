package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"nsqraft/interop/host"
)

// Unpack extracts testdata/stored/<name>.tar.gz into a temporary directory and returns the
// directory.
func Unpack(t *testing.T, name string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if out, code := RunToExit(t, "tar", "-C", dir, "-xzf", "testdata/stored/"+name+".tar.gz"); code != 0 {
		t.Fatalf("%s", out)
	}
	return dir
}

// ReleasedBin returns the path of the program app as of the given commit, and builds it unless it
// is cached. It skips the test if git cannot provide the commit, as in a shallow clone.
func ReleasedBin(t *testing.T, commit, app string) string {
	t.Helper()
	lock, err := lockBinDir("released-" + commit)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	bin, err := filepath.Abs(filepath.Join(binDir, "released-"+commit, app))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(bin); err == nil {
		return bin
	}
	source := t.TempDir()
	if out, err := exec.Command("git", "-C", "..", "archive", "--output="+source+".tar", commit).CombinedOutput(); err != nil {
		t.Skipf("the source of the older version is unavailable; the test requires a full clone: %v: %s", err, out)
	}
	defer os.Remove(source + ".tar")
	if out, code := RunToExit(t, "tar", "-C", source, "-xf", source+".tar"); code != 0 {
		t.Fatalf("%s", out)
	}
	if err := host.Build(source, filepath.Dir(bin)+"/", "./cmd/"+app); err != nil {
		t.Fatal(err)
	}
	return bin
}
