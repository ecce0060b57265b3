package env

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"nsqraft/internal/localcluster"
)

// copyOf is where a process's data is copied to, beside its folder.
func copyOf(p *localcluster.Process) string {
	return filepath.Join(filepath.Dir(p.Data), p.Name+".copy")
}

// copied stops p and copies its data. At the end it goes on with what it has.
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

// restored kills p and puts the copy that was made last in the place of its data.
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
