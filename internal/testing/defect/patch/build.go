// Package patch builds nsqlookupd and nsqd with the seeded defects. It passes patched copies of
// source files to go build -overlay, and never modifies the source tree.
//
// patches.go has the replacements in existing files. Files to add are in testdata, under their paths in
// the module.
package patch

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// ModuleRoot returns the root of the Go module that contains the working directory.
func ModuleRoot() (string, error) {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}").Output()
	if err != nil {
		return "", fmt.Errorf("find the module: %w", err)
	}
	root := strings.TrimSpace(string(out))
	if root == "" {
		return "", errors.New("find the module: the working directory is outside the repository")
	}
	return root, nil
}

// Build builds nsqlookupd and nsqd with all seeded defects into dir, which it creates if needed.
// root is the result of ModuleRoot. Build fails if a patch is stale.
func Build(root, dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	return compile(root, "build", "-o", dir+string(filepath.Separator), "./cmd/nsqlookupd", "./cmd/nsqd")
}

// BuildTest is like Build for the tests of one package, with the build tag "invariants". program is the
// absolute path of the result.
func BuildTest(root, pkg, program string) error {
	return compile(root, "test", "-c", "-vet=off", "-tags=invariants", "-o", program, pkg)
}

// compile runs a go command on the patched module.
func compile(root, command string, args ...string) error {
	files, err := apply(os.DirFS(root), patches, addedFiles())
	if err != nil {
		return err
	}
	temp, err := os.MkdirTemp("", "nsqraft-defects-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)
	overlay, err := writeOverlay(temp, root, files)
	if err != nil {
		return fmt.Errorf("write the overlay: %w", err)
	}
	cmd := exec.Command("go", append([]string{command, "-overlay=" + overlay}, args...)...)
	cmd.Dir = root
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0")
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build with the patches of internal/testing/defect/patch: %w\n%s", err, text)
	}
	return nil
}

// writeOverlay writes files, whose names are relative to root, into temp. It returns the path of
// the JSON file for go build -overlay.
func writeOverlay(temp, root string, files map[string]string) (string, error) {
	replace := make(map[string]string)
	for name, source := range files {
		patched := filepath.Join(temp, name)
		if err := os.MkdirAll(filepath.Dir(patched), 0o755); err != nil {
			return "", err
		}
		if err := os.WriteFile(patched, []byte(source), 0o644); err != nil {
			return "", err
		}
		replace[filepath.Join(root, name)] = patched
	}
	data, err := json.Marshal(struct{ Replace map[string]string }{replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(temp, "overlay.json")
	return overlay, os.WriteFile(overlay, data, 0o644)
}
