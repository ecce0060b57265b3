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

// copied stops proc and copies its data directory. The undo restarts proc with its data unchanged.
func (p *Processes) copied(ctx context.Context, proc *localcluster.Process) (undo, bool, error) {
	undo, verified, err := p.stop(ctx, proc)
	if err != nil {
		return undo, false, err
	}
	if err := os.RemoveAll(copyOf(proc)); err != nil {
		return undo, false, err
	}
	if err := os.CopyFS(copyOf(proc), os.DirFS(proc.Data)); err != nil {
		return undo, false, fmt.Errorf("copy %s: %w", proc.Data, err)
	}
	return undo, verified, nil
}

// restored kills proc and replaces its data with the most recent copy.
func (p *Processes) restored(ctx context.Context, proc *localcluster.Process) (undo, bool, error) {
	if _, err := os.Stat(copyOf(proc)); err != nil {
		return nil, false, fmt.Errorf("find the copy of the data directory: %w", err)
	}
	undo, verified, err := p.wipe(ctx, proc)
	if err != nil {
		return undo, false, err
	}
	if err := os.CopyFS(proc.Data, os.DirFS(copyOf(proc))); err != nil {
		return undo, false, fmt.Errorf("restore %s: %w", proc.Data, err)
	}
	return undo, verified, nil
}
