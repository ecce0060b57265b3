package env

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"nsqraft/internal/admin/localcluster"
	"nsqraft/internal/ctxtime"
)

// throttle suspends p, and resumes it for f.Percent of every f.Amount. The pauses vary by a tenth,
// so that several processes do not keep running at the same moments.
func throttle(ctx context.Context, p *localcluster.Process, f Fault, seed uint64) (undo, bool, error) {
	resume, verified, err := pauseProcess(ctx, p)
	if err != nil {
		return nil, false, err
	}
	rng := rand.New(rand.NewPCG(seed, 0))
	running := f.Amount * time.Duration(f.Percent) / 100
	paused := float64(f.Amount - running)

	active, stop := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	var failed error // read only after wg.Wait
	wg.Go(func() {
		pause := paused * rng.Float64()
		for failed == nil && ctxtime.Sleep(active, time.Duration(pause)) {
			failed = runFor(p, running)
			pause = paused * (0.9 + 0.2*rng.Float64())
		}
	})
	return func(ctx context.Context) error {
		stop()
		wg.Wait()
		err := errors.Join(failed, resume(ctx))
		failed = nil // a repeated undo must be able to succeed
		return err
	}, verified, nil
}

// runFor resumes the suspended process p for d.
func runFor(p *localcluster.Process, d time.Duration) error {
	err := p.Resume()
	if err != nil {
		return err
	}
	time.Sleep(d)
	return p.Pause()
}
