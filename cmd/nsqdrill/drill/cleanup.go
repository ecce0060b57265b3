package drill

import (
	"context"
	"errors"
	"fmt"
	"time"

	"nsqraft/cmd/nsqdrill/drill/workload"
	"nsqraft/cmd/nsqdrill/internal/timelimit"
)

const (
	// settleWithin is how long the cleanup waits for the cluster to recover before it deletes anything.
	settleWithin = 30 * time.Second
	// removeWithin is the timeout for deleting the workload's topics. A one-hour run creates
	// several thousand.
	removeWithin = 2 * time.Minute
)

// An exemption is the subset of workload.Exemption that drills use.
type exemption interface {
	Set(context.Context) error
	Remove(context.Context) error
	RemoveCommand() string
}

// errTopicsLeft reports that the cleanup could not delete the workload's topics.
var errTopicsLeft = errors.New("the workload's topics remain")

// removeExemption deletes the workload's policy, even if ctx is canceled. If runErr reports that topics
// remain, it keeps the policy, because their messages could otherwise become the applications' dead letters.
func removeExemption(ctx context.Context, x exemption, runErr error) error {
	if command := x.RemoveCommand(); command != "" && errors.Is(runErr, errTopicsLeft) {
		return fmt.Errorf("the policy that exempts those topics was kept; after you have deleted them, run: %s", command)
	}

	ctx, cancel := timelimit.Context(context.WithoutCancel(ctx), removeWithin)
	defer cancel()
	if err := x.Remove(ctx); err != nil {
		return fmt.Errorf("%w: delete the workload's policy: %w", ErrLeft, err)
	}
	return nil
}

// cleanUp deletes the topics of a stopped workload from a cluster that stays running, even if ctx is
// canceled. before has the problems that the nsqds had before the first fault.
func (inj *injector) cleanUp(ctx context.Context, before map[string]workload.Problems) error {
	ctx = context.WithoutCancel(ctx)
	inj.screen.say("deleting the workload's topics")

	var errs []error
	if inj.undoFailed { // a daemon that is still down would keep its topics
		limited, cancel := timelimit.Context(ctx, cleanWithin)
		errs = append(errs, inj.env.Heal(limited))
		cancel()
	}

	// An interrupted run has not waited for the recovery. The deletions report a daemon that stays down.
	await(ctx, settleWithin, func(ctx context.Context) bool {
		return inj.health.healthy(ctx) && inj.health.noSimulatedNSQDs(ctx)
	})

	limited, cancel := timelimit.Context(ctx, removeWithin)
	defer cancel()
	if err := inj.load.Remove(limited); err != nil {
		errs = append(errs, fmt.Errorf("%w: %w", errTopicsLeft, err))
	}
	errs = append(errs, inj.clearAftermath(ctx, before))
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", ErrLeft, err)
	}
	return nil
}
