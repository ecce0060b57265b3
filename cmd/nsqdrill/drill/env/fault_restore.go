package env

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"nsqraft/internal/admin/localcluster"
)

// copyOf returns the path of the copy of p's data directory, next to the original.
func copyOf(p *localcluster.Process) string {
	return filepath.Join(filepath.Dir(p.Data), p.Name+".copy")
}

// copied stops p and copies its data directory. The undo restarts p with its data unchanged.
func (e *Processes) copied(ctx context.Context, p *localcluster.Process) (undo, bool, error) {
	undo, verified, err := e.stop(ctx, p)
	if err != nil {
		return undo, false, err
	}
	if err := os.RemoveAll(copyOf(p)); err != nil {
		return undo, false, err
	}
	if err := os.CopyFS(copyOf(p), os.DirFS(p.Data)); err != nil {
		return undo, false, fmt.Errorf("copy %s: %w", p.Data, err)
	}
	return undo, verified, nil
}

// restored kills p and replaces its data with the most recent copy.
func (e *Processes) restored(ctx context.Context, p *localcluster.Process) (undo, bool, error) {
	if _, err := os.Stat(copyOf(p)); err != nil {
		return nil, false, fmt.Errorf("find the copy of the data directory: %w", err)
	}
	undo, verified, err := e.wipe(ctx, p)
	if err != nil {
		return undo, false, err
	}
	if err := os.CopyFS(p.Data, os.DirFS(copyOf(p))); err != nil {
		return undo, false, fmt.Errorf("restore %s: %w", p.Data, err)
	}
	return undo, verified, nil
}
