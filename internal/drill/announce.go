package drill

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

// announce prints the skipped drills, and warnings about the custom fault and policies. For a cluster in use, it also
// prints what the drills destroy, and any topics left by earlier runs. planned are the drills that run,
// or that would run with consent.
func announce(ctx context.Context, o Options, p *plan, planned []*Drill, h *health, scr *screen) {
	for _, name := range Skipped(p.skipped) {
		scr.step("", "skipping "+name+": "+p.skipped[name])
	}
	if o.Custom != nil {
		if warning := o.Custom.NetworkWarning(h.env); warning != "" {
			scr.say("warning: %s", warning)
		}
	}
	if o.notExempt != nil {
		scr.say("warning: a policy may discard the workload's messages or make them dead letters, "+
			"because the workload is not exempt: %v", o.notExempt)
	}
	if o.GoesOn {
		for _, line := range dangers(o, planned, names(h.env.NSQDs())) {
			scr.say("%s", line)
		}
		if mayReachManyElections(o, planned, h.recentElections(ctx)) {
			scr.say("the elections of these drills may make nsqctl status report a degraded cluster for up to %.0f minutes",
				cluster.ElectionSpan.Minutes())
		}
		for _, tag := range h.earlierRuns(ctx) {
			scr.say("an earlier run has left topics, which this run keeps; to delete them and any policy of that run, use: "+
				"nsqctl topic delete --match '%s.*'; nsqctl policy rm '%s*'", tag, tag)
		}
	}
	if o.Watch {
		scr.say("observing the cluster for %s without injecting faults, registering or publishing", watchFor)
	}
}

// A damage is something that a drill destroys. It completes the phrase "this run will".
type damage string

const (
	killsMember     damage = "kill one member"
	killsQuorum     damage = "kill a quorum of the members"
	killsAllMembers damage = "kill all members at once"
	killsNSQD       damage = "kill an nsqd"
	stopsNSQD       damage = "stop an nsqd"
	destroysData    damage = "destroy data on the members' disks"
)

// dataKinds are the fault kinds that destroy data on their targets' disks.
var dataKinds = kinds(env.Wipe, env.Replace, env.Remove, env.Restore, env.Recover, env.Rebuild, env.TornLog, env.FlipBit, env.PowerCut)

// damages returns what d destroys on a cluster that is in use.
func (d *Drill) damages() []damage {
	all := slices.Clone(d.kills)
	if len(all) == 0 && slices.Contains(d.Needs, env.Kill) {
		all = append(all, killsMember)
	}
	if slices.ContainsFunc(d.Needs, func(k env.Kind) bool { return slices.Contains(dataKinds, k) }) {
		all = append(all, destroysData)
	}
	return all
}

// dangers returns the lines that tell the user what drills destroy, and which messages of the
// applications on nsqds are at risk.
func dangers(o Options, drills []*Drill, nsqds []string) (lines []string) {
	if len(drills) == 0 {
		return nil
	}
	subject := "this run will"
	if o.Watch {
		subject = "with --yes-break-it, this run would"
	}

	by := make(map[damage][]string)
	for _, d := range drills {
		for _, what := range d.damages() {
			if !slices.Contains(by[what], d.Name) {
				by[what] = append(by[what], d.Name)
			}
		}
	}
	for _, what := range []damage{killsMember, killsQuorum, killsAllMembers, killsNSQD, stopsNSQD, destroysData} {
		if len(by[what]) > 0 {
			lines = append(lines, fmt.Sprintf("%s %s: %s", subject, what, strings.Join(by[what], ", ")))
		}
	}

	if len(by[stopsNSQD]) > 0 {
		lines = append(lines, "the applications' messages in ephemeral topics and channels are at risk, because a stop destroys them")
	}

	switch {
	case o.Custom != nil:
		lines = append(lines, fmt.Sprintf("%s run your commands on: %s", subject, strings.Join(o.Custom.Targets, ", ")))
	case len(by[killsNSQD]) == 0 && len(by[stopsNSQD]) == 0:
		return append(lines, "no drill of this run kills or stops an nsqd, so no application's messages are at risk")
	case len(by[killsNSQD]) == 0:
		return lines
	}

	byRisk := make(map[string][]string)
	for _, nsqd := range nsqds {
		risk := riskOf(o.Header.Durability[nsqd])
		byRisk[risk] = append(byRisk[risk], nsqd)
	}
	for _, risk := range slices.Sorted(maps.Keys(byRisk)) {
		lines = append(lines, format.FullList(byRisk[risk])+": "+risk)
	}
	return lines
}

// riskOf states what the kill of an nsqd with the guarantee d does to the applications' messages.
func riskOf(d history.Durability) string {
	const ephemeral = ", so only those of ephemeral topics and channels are at risk in a kill"
	switch {
	case !d.Known:
		return "the settings are unknown, so the applications' messages in memory may be at risk"
	case !d.Written:
		return "the applications' messages in memory are at risk, because a kill destroys them; " +
			"the default --sync-every=1 prevents that"
	case d.Synced && d.ReplicaRequired:
		return "messages are synced and replicated" + ephemeral
	}
	return "messages are written to disk" + ephemeral
}

// mayReachManyElections reports whether drills can raise the number of recent elections to manyElections.
func mayReachManyElections(o Options, drills []*Drill, recent int) bool {
	each := 0
	for _, d := range drills {
		each += d.elections()
	}
	repeatsAtRandom := len(o.Drills) == 0 && o.Profile == "long"
	return each > 0 && (repeatsAtRandom || recent+each*max(1, o.Times) >= manyElections)
}

// elections estimates the number of elections that d causes, apart from leadership transfers.
func (d *Drill) elections() int {
	b, bounded := history.BoundOf(d.Name)
	switch {
	case slices.Equal(d.Needs, kinds(env.Stop)): // a leader transfers its leadership before it stops
		return 0
	case bounded && b.LeaderChanges >= 0:
		return b.LeaderChanges
	case slices.Contains(d.kills, killsAllMembers):
		return 1
	}
	return 2 // one when the fault begins, and one when it ends
}
