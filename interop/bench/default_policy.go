package main

import (
	"cmp"
	"encoding/json"
	"time"

	"nsqraft/internal/testing/shipped"
)

// lightFsyncsGoal is the highest acceptable number of fsyncs per publish at lightRate.
const lightFsyncsGoal = 2

// measureDefaultPolicy runs the services workload on one nsqd, with and without the policies of
// deploy/production.
func measureDefaultPolicy(b *bench) error {
	settings, err := shipped.Read(shipped.Production)
	if err := cmp.Or(err, b.buildNSQDs()); err != nil {
		return err
	}
	policies := map[string][]shipped.Policy{enforcing: settings.Policies}

	for _, c := range []configuration{defaultFlags, durableFlags} {
		b.duel(duel{sides: b.policySides(), what: "Saturated, " + c.name + ": throughput", goal: policyGoal, measure: func(s side) (float64, error) {
			r, err := b.runWithPolicies(s, c, policies[s.name], func(app *application, nsqd processes) (workloadResult, error) {
				app.startPublishers()
				time.Sleep(b.window)
				r, err := nsqd.measure(app, time.Duration(app.windows)*b.window)
				return r, cmp.Or(app.finish(), err)
			})
			return throughputMetric.of(r), err
		}})
	}

	m := fsyncsPerPublishMetric
	what := lightLoad + ", " + durableFlags.name + ": " + m.what
	if _, err := fsyncTracepoint(b.temp); err != nil {
		b.report.add(row{Group: b.group, What: what, Verdict: notMeasured, Note: err.Error()})
		return nil
	}
	// A count varies little, but one long run includes more periodic fsyncs than several short ones.
	b.duel(duel{sides: b.policySides(), what: what, limit: lightFsyncsGoal, smaller: true, show: m.show, rounds: 1, measure: func(s side) (float64, error) {
		r, err := b.runWithPolicies(s, durableFlags, policies[s.name], func(app *application, nsqd processes) (workloadResult, error) {
			return nsqd.measureLightLoad(app, 3*b.window, 20*b.window)
		})
		return m.of(r), err
	}})
	return nil
}

// runWithPolicies starts a cluster with the policies, one nsqd and the consumers of the services
// workload, and then calls load.
func (b *bench) runWithPolicies(s side, c configuration, policies []shipped.Policy, load func(*application, processes) (workloadResult, error)) (r workloadResult, err error) {
	defer b.scope()()
	registry, err := b.startCluster(s)
	if err != nil {
		return r, err
	}
	for _, p := range policies {
		encoded, err := json.Marshal(p.Value)
		if err != nil {
			return r, err
		}
		if err := registry[0].setPolicy(string(encoded)); err != nil {
			return r, err
		}
	}

	c.ours = append(registry.lookupdFlags(), c.ours...)
	d, err := b.startConfigured(services, c, s)
	if err != nil {
		return r, err
	}
	defer d.end()
	if err := d.awaitEnforcing(registry[0], len(policies), services.topics); err != nil {
		return r, err
	}

	app := newApplication(services, "topic-", []*daemon{d})
	defer app.stop()
	if err := app.subscribe(); err != nil {
		return r, err
	}
	return load(app, processes{[]int{d.PID()}, d.data})
}
