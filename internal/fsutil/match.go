package fsutil

import (
	"os"
	"path/filepath"
)

// Match returns the sorted paths of the entries of dir whose names match pattern, which has
// the syntax of filepath.Match. Unlike filepath.Glob, it treats dir literally and returns
// an error if dir cannot be read.
func Match(dir, pattern string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var paths []string
	for _, entry := range entries {
		ok, err := filepath.Match(pattern, entry.Name())
		if err != nil {
			return nil, err
		}
		if ok {
			paths = append(paths, filepath.Join(dir, entry.Name()))
		}
	}
	return paths, nil
}
