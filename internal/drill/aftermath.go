package drill

import (
	"context"
	"errors"
	"fmt"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/progress"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/workload"
)

// refusalsExpire is the timeout for an nsqd to stop reporting the publishes that it refused in a fault.
const refusalsExpire = progress.Window + 5*time.Second

// nsqdProblems returns the problems of each nsqd, by name.
func (inj *injector) nsqdProblems(ctx context.Context) map[string]workload.Problems {
	all := make(map[string]workload.Problems)
	for _, nsqd := range names(inj.env.NSQDs()) {
		all[nsqd] = inj.load.Problems(ctx, nsqd)
	}
	return all
}

// clearAftermath ends the problems that nsqctl status reports only because of the injected faults, and
// names those that it cannot end. It leaves the problems that the nsqds had before the run. Canceling
// ctx does not end its waits.
func (inj *injector) clearAftermath(ctx context.Context, before map[string]workload.Problems) error {
	for _, nsqd := range names(inj.env.NSQDs()) {
		if !before[nsqd].CrashLoop && inj.load.Problems(ctx, nsqd).CrashLoop {
			if err := inj.resetCrashCount(ctx, nsqd); err != nil {
				return err
			}
		}
	}

	deadline := time.Now().Add(refusalsExpire)
	for _, nsqd := range names(inj.env.NSQDs()) {
		refused := func() bool { return !before[nsqd].RefusedPublishes && inj.load.Problems(ctx, nsqd).RefusedPublishes }
		if refused() {
			inj.screen.say("waiting up to a minute until %s stops reporting the publishes that it refused during the faults", nsqd)
		}
		for refused() && time.Now().Before(deadline) {
			time.Sleep(time.Second)
		}
	}

	if inj.health.recentElections(ctx) >= manyElections {
		inj.screen.say("nsqctl status will report the elections of this run as a problem for up to %.0f minutes", cluster.ElectionSpan.Minutes())
	}
	return nil
}

// resetCrashCount restarts nsqd gracefully, which makes it forget the injected crashes.
func (inj *injector) resetCrashCount(ctx context.Context, nsqd string) error {
	if inj.env.Missing(env.Stop) != "" {
		inj.screen.say("nsqctl status will report that %s keeps crashing for up to 5 minutes, or until you restart it", nsqd)
		return nil
	}
	inj.screen.say("restarting %s gracefully, so that nsqctl status stops reporting the injected crashes", nsqd)
	_, err := inj.env.Begin(ctx, env.Fault{Kind: env.Stop, Targets: []string{nsqd}})
	if err := errors.Join(err, inj.env.Heal(ctx)); err != nil {
		return fmt.Errorf("restart %s: %w", nsqd, err)
	}
	await(ctx, settleWithin, inj.health.healthy)
	return nil
}

// manyElections is the number of recent elections from which nsqctl status reports the problem elections.
const manyElections = 5

// recentElections returns the highest number of recent elections that a member has counted.
func (h *health) recentElections(ctx context.Context) (most int) {
	for _, c := range h.ask(ctx) {
		if c != nil {
			most = max(most, c.UnplannedElections)
		}
	}
	return most
}
