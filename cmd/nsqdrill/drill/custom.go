package drill

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/cmd/nsqdrill/drill/env"
)

// Custom is the drill that injects Options.Custom. It is in no profile, and must be the only drill
// of its run.
var Custom = &Drill{Name: "custom", Needs: kinds(env.Custom), Stock: true,
	Explain: "run your own --exec-begin and --exec-end commands on --fault-target; the safety invariants hold, and the cluster recovers",
	script:  customFault}

// A CustomFault is a fault that the user defines.
type CustomFault struct {
	env.Commands
	Duration time.Duration // from the return of the begin command to the start of the end command
	Targets  []string      // node names, or the roles leader, follower, members and nsqd
}

// targetRoles selects targets by role. A node with the same name takes precedence.
var targetRoles = map[string]func(*injector) []string{
	"leader":   func(inj *injector) []string { return []string{inj.leader()} },
	"follower": func(inj *injector) []string { return []string{inj.follower()} },
	"members":  (*injector).nodes,
	"nsqd":     func(inj *injector) []string { return []string{inj.nsqd()} },
}

// open checks the targets of c, and returns an environment that injects c into the cluster of e.
func (c *CustomFault) open(e env.Env, dir string) (*env.CustomEnv, error) {
	known := names(slices.Concat(e.Nodes(), e.NSQDs()))
	for _, target := range c.Targets {
		switch {
		case slices.Contains(known, target):
		case targetRoles[target] == nil:
			return nil, fmt.Errorf("--fault-target=%s: must be leader, follower, members, nsqd or one of %s",
				target, strings.Join(known, ", "))
		case target == "nsqd" && len(e.NSQDs()) == 0:
			return nil, fmt.Errorf("--fault-target=%s: the cluster has no nsqd", target)
		}
	}
	return env.OpenCustom(e, c.Commands, dir)
}

// customTargets returns the sorted names of the custom fault's targets.
func (inj *injector) customTargets() (targets []string) {
	known := names(slices.Concat(inj.env.Nodes(), inj.env.NSQDs()))
	for _, target := range inj.custom.Targets {
		if slices.Contains(known, target) {
			targets = append(targets, target)
		} else {
			targets = append(targets, targetRoles[target](inj)...)
		}
	}
	slices.Sort(targets)
	return slices.Compact(targets)
}

// customFault injects the user's fault, and records which nsqds were not restarted by it. Those must
// lose no message.
func customFault(inj *injector) {
	before := inj.nsqdStartTimes()
	x := inj.begin(env.Fault{Kind: env.Custom}, inj.customTargets()...)
	over := time.Now().Add(inj.custom.Duration)
	inj.awaitNewLeader(x, min(inj.custom.Duration, electionTimeout))
	inj.hold(time.Until(over))
	inj.end(x)
	for nsqd, started := range inj.nsqdStartTimes() {
		if started != 0 && started == before[nsqd] {
			x.record.KeptRunning = append(x.record.KeptRunning, nsqd)
		}
	}
	slices.Sort(x.record.KeptRunning)
	inj.awaitRecovery()
}

// nsqdStartTimes waits until every nsqd responds, and returns their start times by name.
func (inj *injector) nsqdStartTimes() map[string]int64 {
	times := make(map[string]int64)
	for _, nsqd := range names(inj.env.NSQDs()) {
		inj.do(func(ctx context.Context) (err error) {
			await(ctx, recoveryTimeout, func(context.Context) bool {
				times[nsqd], err = inj.load.StartTime(ctx, nsqd)
				return err == nil
			})
			return err
		})
	}
	return times
}
