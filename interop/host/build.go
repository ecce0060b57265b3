package host

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
)

// Build builds packages of the module in dir into out, with the settings of a release. args holds
// additional build flags, followed by the packages.
func Build(dir, out string, args ...string) error {
	cmd := exec.Command("go", append([]string{"build", "-C", dir, "-trimpath", "-o", out}, args...)...)
	cgo := "CGO_ENABLED=0"
	if slices.Contains(args, "-race") { // the race detector requires cgo
		cgo = "CGO_ENABLED=1"
	}
	cmd.Env = append(os.Environ(), cgo)
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build %v: %w\n%s", args, err, text)
	}
	return nil
}
