package drill

import (
	"context"
	"errors"
	"fmt"
	"time"

	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/workload"
)

const (
	// removeEarlyWithin is the timeout of the first attempt of an interrupted run to delete its topics.
	removeEarlyWithin = 10 * time.Second
	// settleWithin is how long the cleanup waits for the cluster to recover before its final deletions.
	settleWithin = 30 * time.Second
	// graceMargin is how long after its grace period a session may still be registered.
	graceMargin = 10 * time.Second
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

// removeExemption deletes the workload's policy, even if ctx is canceled. The workload must have no topics.
func removeExemption(ctx context.Context, e env.Env, x exemption) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit(e, removeWithin))
	defer cancel()
	if err := x.Remove(ctx); err != nil {
		return fmt.Errorf("delete the workload's policy: %w", err)
	}
	return nil
}

// leftBy returns ErrLeft with the errors of a cleanup's steps, or nil if all of them are nil.
func leftBy(errs ...error) error {
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", ErrLeft, err)
	}
	return nil
}

// cleanUp deletes the topics and the policy of a stopped workload from a cluster that stays running, even
// if ctx is canceled. before has the problems that the nsqds had before the first fault. grace is the
// members' --session-grace.
func (inj *injector) cleanUp(ctx context.Context, x exemption, before map[string]workload.Problems, grace time.Duration) error {
	begun := time.Now()
	interrupted := ctx.Err() != nil
	ctx = context.WithoutCancel(ctx)
	inj.screen.say("deleting the workload's topics")

	var errs []error
	if inj.undoFailed { // a daemon that is still down would keep its topics
		limited, cancel := context.WithTimeout(ctx, limit(inj.env, cleanWithin))
		errs = append(errs, inj.env.Heal(limited))
		cancel()
	}

	if interrupted { // a supervisor may kill the process before the cluster has recovered
		limited, cancel := context.WithTimeout(ctx, limit(inj.env, removeEarlyWithin))
		_ = inj.load.Remove(limited) // removeWorkload repeats the deletions, and reports their errors
		cancel()
	}

	// An interrupted run has not waited for the recovery. The deletions report a daemon that stays down.
	await(ctx, settleWithin, func(ctx context.Context) bool {
		return inj.health.healthy(ctx) && inj.health.noSimulatedNSQDs(ctx)
	})
	errs = append(errs, inj.removeWorkload(ctx, x))

	// These steps can take a minute. They are the last ones, because a supervisor may kill the process meanwhile.
	errs = append(errs, inj.clearAftermath(ctx, before))

	// A member that was paused keeps the sessions that timed out on it for the grace period. The next run would
	// take them for another nsqdrill, and refuse to start.
	await(ctx, time.Until(begun.Add(grace+graceMargin)), inj.health.noSimulatedNSQDs)
	return leftBy(errs...)
}

// removeWorkload deletes the workload's topics, and then its policy. If a topic remains, it keeps the
// policy, because the topic's messages could otherwise become the applications' dead letters.
func (inj *injector) removeWorkload(ctx context.Context, x exemption) error {
	limited, cancel := context.WithTimeout(ctx, limit(inj.env, removeWithin))
	defer cancel()
	err := inj.load.Remove(limited)
	if err == nil {
		return removeExemption(ctx, inj.env, x)
	}

	err = fmt.Errorf("the workload's topics remain: %w", err)
	if command := x.RemoveCommand(); command != "" {
		return fmt.Errorf("%w\nthe policy that exempts those topics was kept; after you have deleted them, run: %s", err, command)
	}
	return err
}
