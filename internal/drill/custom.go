package drill

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/drill/env"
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

// customFault injects the user's fault. It records which nsqds kept running and which lost their data
// directory, because that decides which messages they may lose.
func customFault(inj *injector) {
	before := inj.nsqdLives()
	x := inj.beginOnBacklog(env.Fault{Kind: env.Custom}, inj.customTargets()...)
	over := time.Now().Add(inj.custom.Duration)
	inj.awaitNewLeader(x, min(inj.custom.Duration, electionTimeout))
	inj.hold(time.Until(over))
	inj.end(x)

	after := inj.nsqdLives()
	for _, nsqd := range slices.Sorted(maps.Keys(after)) {
		switch was, is := before[nsqd], after[nsqd]; {
		case is.started != 0 && is.started == was.started:
			x.record.KeptRunning = append(x.record.KeptRunning, nsqd)
		case is.dataID != was.dataID:
			x.record.LostData = append(x.record.LostData, nsqd)
		}
	}
	if !inj.stopped() {
		inj.rec.Fault(x.record)
	}
	inj.awaitRecovery()
}

// An nsqdLife identifies the process and the data directory of an nsqd.
type nsqdLife struct {
	started int64
	dataID  string // "" if the nsqd reports none
}

// nsqdLives waits until every nsqd responds, and returns their lives by name.
func (inj *injector) nsqdLives() map[string]nsqdLife {
	lives := make(map[string]nsqdLife)
	for _, nsqd := range names(inj.env.NSQDs()) {
		inj.do(func(ctx context.Context) (err error) {
			var life nsqdLife
			if await(ctx, recoveryTimeout, func(context.Context) bool {
				life.started, err = inj.load.StartTime(ctx, nsqd)
				if err == nil {
					life.dataID, err = inj.load.DataID(ctx, nsqd)
				}
				return err == nil
			}) {
				lives[nsqd] = life
			}
			return err
		})
	}
	return lives
}
