package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/testing/shipped"
)

// lightFsyncsGoal is the highest acceptable number of fsyncs per publish at lightRate.
const lightFsyncsGoal = 2

// policyGoal is the lowest acceptable throughput, relative to an nsqd without policies.
const policyGoal = 0.9

// enforcing and unrestricted name the sides with and without policies.
const enforcing, unrestricted = "with policies", "no policies"

func (b *bench) policySides() [2]side {
	return [2]side{{name: enforcing, bin: b.nsqdBinary}, {name: unrestricted, bin: b.nsqdBinary, overhead: true}}
}

// measureDefaultPolicy runs the services workload on one nsqd, with and without the policies of
// deploy/production.
func measureDefaultPolicy(b *bench) error {
	settings, err := shipped.Read(shipped.Production)
	if err := cmp.Or(err, b.buildNSQDs()); err != nil {
		return err
	}
	policies := map[string][]shipped.Policy{enforcing: settings.Policies}

	for _, c := range []configuration{unsyncedFlags, durableFlags} {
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
	return load(app, processes{pids: []int{d.PID()}, dir: d.data})
}

// setPolicy sets a policy, which is given as JSON.
func (n *node) setPolicy(policy string) error {
	return eventually("the policy "+policy+" is set", func() error { return wantOK(post(n.http, "/policy/set", policy)) })
}

// awaitEnforcing waits until the nsqd enforces that many policies, has registered that many topics,
// and is idle.
func (d *daemon) awaitEnforcing(registry *node, policies, topics int) error {
	err := eventually("the nsqd is registered and enforces the policies", func() error {
		type producer struct {
			TCPPort int `json:"tcp_port"`
			Topics  []string
		}
		var nodes struct{ Producers []producer }
		if err := getJSON(registry.http, "/nodes", &nodes); err != nil {
			return err
		}
		if !slices.ContainsFunc(nodes.Producers, func(p producer) bool {
			return strings.HasSuffix(d.tcp, ":"+strconv.Itoa(p.TCPPort)) && len(p.Topics) >= topics
		}) {
			return fmt.Errorf("%s does not list all topics of %s", registry.id, d.tcp)
		}
		var enforced struct{ Policies []json.RawMessage }
		if err := getJSON(d.http, "/policies", &enforced); err != nil {
			return err
		}
		if len(enforced.Policies) != policies {
			return fmt.Errorf("it enforces %d of %d policies", len(enforced.Policies), policies)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return d.awaitIdle()
}

// awaitIdle waits until the nsqd uses almost no CPU time. With many topics, it applies the
// registry's settings and saves its metadata for some time after it has registered.
func (d *daemon) awaitIdle() error {
	const interval, allowed = 400 * time.Millisecond, 15 * time.Millisecond
	return eventually("the nsqd is idle", func() error {
		before, err := d.cpu()
		if err != nil {
			return err
		}
		time.Sleep(interval)
		after, err := d.cpu()
		if err == nil && after-before > allowed {
			err = fmt.Errorf("it used %v of CPU time in %v", after-before, interval)
		}
		return err
	})
}
