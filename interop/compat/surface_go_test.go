package compat

import (
	"path/filepath"
	"testing"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/harness"
)

// The program is compiled in the main module, which has the dependencies of the daemons.
func TestSurfaceOfTheGoPackagesCompiles(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	if err := host.Build("..", filepath.Join(t.TempDir(), "embedding"), "interop/testdata/surface/embedding.go"); err != nil {
		t.Error(err)
	}
}
