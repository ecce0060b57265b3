package backend

import (
	"context"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
)

// queueAction returns a for the planner. a must create, pause, unpause, empty or delete a topic or channel.
func (a *Action) queueAction() clusterinfo.Action {
	verb, _, _ := strings.Cut(a.Name, "_")
	return clusterinfo.Action{Verb: clusterinfo.Verb(verb), Topic: a.Topic, Channel: a.Channel, Only: a.Nodes}
}

// Plan returns the plans of actions for the current state of the daemons. It changes nothing.
func (x *executor) Plan(ctx context.Context, actions ...clusterinfo.Action) []*clusterinfo.Plan {
	topic, wait := "", x.requestTimeout
	if len(actions) == 1 {
		topic, wait = actions[0].Topic, holdersWait
	}
	v := x.client.Reread(ctx, x.monitor.View(), topic, wait)
	ctx, cancel := context.WithTimeout(ctx, holdersWait+wait)
	defer cancel()
	return x.client.Plan(ctx, v, actions...)
}

// changeQueue plans and performs an action on a topic or channel.
func (x *executor) changeQueue(ctx context.Context, a *Action) Outcome {
	plan := x.Plan(ctx, a.queueAction())[0]
	if plan.Verb == clusterinfo.Empty && a.Channel != "" {
		// Record the time before and after, because the nsqds may be polled in between.
		mark := func() { x.history.MarkEmptied(a.Topic, a.Channel, time.Now()) }
		mark()
		defer mark()
	}
	results := x.client.Apply(ctx, x.monitor.Lookupds(), plan)
	return Outcome{Results: results, Caveats: append(plan.Caveats, clusterinfo.ResultCaveats(results)...)}
}

// onDaemons reports whether an nsqd has the topic or channel of a now, or a copy that a reaches.
func (x *executor) onDaemons(ctx context.Context, a *Action) bool {
	if actions[a.Name].act == nil {
		return x.Plan(ctx, a.queueAction())[0].Found()
	}
	return x.Plan(ctx, clusterinfo.Action{Topic: a.Topic, Channel: a.Channel})[0].Found()
}
