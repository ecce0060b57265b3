package env

import (
	"context"
	"errors"
	"fmt"

	"nsqraft/internal/admin/localcluster"
)

// fillDisk fills p's disk. If p has no volume, it makes p's log writes fail with ENOSPC
// instead.
func fillDisk(ctx context.Context, p *localcluster.Process, disk *volume) (undo, bool, error) {
	if disk == nil {
		return injectLogFault(ctx, p, logFull)
	}
	free := func(context.Context) error { return disk.free() }
	if err := disk.fill(); err != nil {
		return free, false, err
	}
	return free, disk.full(), nil
}

// hangDisk blocks all writes to p's disk. If p has no volume, it blocks only p's log writes.
func hangDisk(ctx context.Context, p *localcluster.Process, disk *volume) (undo, bool, error) {
	if disk == nil {
		return injectLogFault(ctx, p, logHung)
	}
	thaw := func(context.Context) error { return disk.thaw() }
	if err := disk.freeze(); err != nil {
		return thaw, false, err
	}
	return thaw, disk.frozen(), nil
}

func injectLogFault(ctx context.Context, p *localcluster.Process, m syscallFault) (undo, bool, error) {
	if p.Role != localcluster.Lookupd {
		return nil, false, fmt.Errorf("this fault requires a separate file system for %s, which requires root", p.Name)
	}
	return injectSyscallFault(ctx, p.PID(), m)
}

// cutPower discards the unsynced data on disk and then kills proc. Killing proc first would give the
// kernel time to sync its writes. proc is paused meanwhile, because ext4 reports an interrupted
// sync as successful, and proc must not act on that result.
func (p *Processes) cutPower(proc *localcluster.Process, disk *volume) (undo, bool, error) {
	if err := proc.Pause(); err != nil && !errors.Is(err, localcluster.ErrDown) {
		return nil, false, err
	}
	if err := disk.cutPower(); err != nil {
		return nil, false, errors.Join(err, proc.Resume())
	}
	on := func(ctx context.Context) error {
		if err := disk.restorePower(); err != nil {
			return err
		}
		return start(proc)(ctx)
	}
	off := !disk.writable()
	_, verified, err := p.kill(context.Background(), proc)
	if err != nil {
		return on, false, err
	}
	return on, verified && off, disk.detach()
}
