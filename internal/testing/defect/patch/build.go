// Package patch builds nsqlookupd and nsqd with the seeded defects. It passes patched copies of
// source files to go build -overlay, and never modifies the source tree.
//
// patches_*.go have the replacements in existing files. Files to add are in testdata, under their paths in
// the module. runtime.go patches the Go runtime in the same way, so that a simulation can be replayed.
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
	files, err := patchedModule(root)
	if err != nil {
		return err
	}
	return compile(root, files, "build", "-o", dir+string(filepath.Separator), "./cmd/nsqlookupd", "./cmd/nsqd")
}

// BuildTest is like Build for the tests of one package, with the build tag "invariants". program is the
// absolute path of the result.
func BuildTest(root, pkg, program string) error {
	files, err := patchedModule(root)
	if err != nil {
		return err
	}
	return compileTest(root, files, pkg, program)
}

// An overlay has the content of source files, by absolute path.
type overlay map[string]string

// newOverlay returns the overlay of files whose names are relative to dir.
func newOverlay(dir string, files map[string]string) overlay {
	o := make(overlay)
	for name, source := range files {
		o[filepath.Join(dir, name)] = source
	}
	return o
}

func patchedModule(root string) (overlay, error) {
	files, err := apply(os.DirFS(root), patches, addedFiles())
	return newOverlay(root, files), err
}

func compileTest(root string, files overlay, pkg, program string) error {
	return compile(root, files, "test", "-c", "-vet=off", "-tags=invariants", "-o", program, pkg)
}

// compile runs a go command in the module, with the overlay.
func compile(root string, files overlay, command string, args ...string) error {
	temp, err := os.MkdirTemp("", "nsqraft-defects-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)
	index, err := files.write(temp)
	if err != nil {
		return fmt.Errorf("write the overlay: %w", err)
	}
	cmd := exec.Command("go", append([]string{command, "-overlay=" + index}, args...)...)
	cmd.Dir = root
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0")
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build with the patches of internal/testing/defect/patch: %w\n%s", err, text)
	}
	return nil
}

// write writes the files into temp. It returns the path of the JSON file for go build -overlay.
func (o overlay) write(temp string) (string, error) {
	replace := make(map[string]string)
	for name, source := range o {
		patched := filepath.Join(temp, fmt.Sprintf("%d-%s", len(replace), filepath.Base(name)))
		if err := os.WriteFile(patched, []byte(source), 0o644); err != nil {
			return "", err
		}
		replace[name] = patched
	}
	data, err := json.Marshal(struct{ Replace map[string]string }{replace})
	if err != nil {
		return "", err
	}
	index := filepath.Join(temp, "overlay.json")
	return index, os.WriteFile(index, data, 0o644)
}
