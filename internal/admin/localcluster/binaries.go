package localcluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Find returns the absolute path of program. If dir is set, it searches only there. Otherwise
// it searches the directory of the running executable, then PATH.
func Find(program, dir string) (string, error) {
	if dir != "" {
		path, err := exec.LookPath(filepath.Join(dir, program))
		if err != nil {
			return "", fmt.Errorf("executable %s not found in %s", program, dir)
		}
		return filepath.Abs(path)
	}
	beside := "the directory of nsqctl"
	if self, err := os.Executable(); err == nil {
		if self, err = filepath.EvalSymlinks(self); err == nil {
			beside = filepath.Dir(self)
			if path, err := exec.LookPath(filepath.Join(beside, program)); err == nil {
				return path, nil
			}
		}
	}
	path, err := exec.LookPath(program)
	if err != nil && !errors.Is(err, exec.ErrDot) {
		return "", fmt.Errorf("executable %s not found in %s or in PATH", program, beside)
	}
	return filepath.Abs(path)
}
