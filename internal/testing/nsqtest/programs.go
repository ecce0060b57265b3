package nsqtest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// BuiltPrograms names an environment variable that overrides the directory returned by
// Programs, for tests that run where nothing can be built.
const BuiltPrograms = "NSQRAFT_BUILT_PROGRAMS"

// buildDirVariable names an environment variable with the directory in which Programs builds. 'make
// test' sets it to a temporary directory, which its packages share. The default is the module's
// bin/test.
const buildDirVariable = "NSQRAFT_BUILD_DIR"

// programs caches the builds of Programs. It maps the joined names to a func() (dir string,
// err error).
var programs sync.Map

// Programs returns a directory with the named programs, such as "nsqd", built from the current
// source. A test binary builds them at most once, and reuses up-to-date binaries from another
// test.
func Programs(t testing.TB, names ...string) string {
	t.Helper()
	if dir := os.Getenv(BuiltPrograms); dir != "" {
		return dir
	}
	build, _ := programs.LoadOrStore(strings.Join(names, " "), sync.OnceValues(func() (string, error) { return buildPrograms(names) }))
	dir, err := build.(func() (string, error))()
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// buildPrograms builds the named programs and returns their directory.
func buildPrograms(names []string) (dir string, err error) {
	// The test may belong to another module, but the programs need the main module's dependencies.
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "nsqraft").Output()
	if err != nil {
		return "", fmt.Errorf("find the main module: %w", err)
	}
	root := strings.TrimSpace(string(out))
	dir = cmp.Or(os.Getenv(buildDirVariable), filepath.Join(root, "bin", "test"))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}

	// Omitting the debug information halves the link time. Stack traces do not need it.
	args := []string{"build", "-ldflags=-s -w", "-o", dir + string(filepath.Separator)}
	for _, name := range names {
		args = append(args, "nsqraft/cmd/"+name)
	}
	cmd := exec.Command("go", args...)
	cmd.Dir = root
	// With the temporary directory on the same file system, a binary is installed by an atomic
	// rename, so that a concurrent test never starts a partial file.
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOTMPDIR="+dir)
	if text, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, text)
	}
	return dir, nil
}
