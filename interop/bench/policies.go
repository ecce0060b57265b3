package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	manyPolicies = 1000
	manyTopics   = 10_000

	// policyGoal is the lowest acceptable throughput, relative to an nsqd without policies.
	policyGoal = 0.9
)

// enforcing and unrestricted name the sides with and without policies.
const enforcing, unrestricted = "with policies", "no policies"

func (b *bench) policySides() [2]side {
	return [2]side{{name: enforcing, bin: b.nsqdBinary}, {name: unrestricted, bin: b.nsqdBinary, overhead: true}}
}

// measurePolicies measures the cost of many policies whose limits are never reached. Each side
// registers with its own cluster, and only one of the clusters has policies. The baseline's nsqd
// shares that cluster, because a third one would take CPU time from all sides.
func measurePolicies(b *bench) error {
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	sides := b.policySides()
	registries := make(map[string]*node)
	for _, s := range sides {
		c, err := b.startCluster(s)
		if err != nil {
			return err
		}
		registries[s.name] = c[0]
	}
	for i := range manyPolicies {
		if err := registries[enforcing].setPolicy(fmt.Sprintf(unreachedPolicy, selector(i))); err != nil {
			return err
		}
	}
	policies := map[string]int{enforcing: manyPolicies}
	start := func(s side) (*daemon, error) { return b.startWithManyTopics(s, registries[s.name], policies[s.name]) }

	what := count(manyPolicies) + " policies on " + count(manyTopics) + " topics: "
	b.costly(duel{sides: sides, what: what + "MPUB to FIN on one topic, memory, 8 publishers and consumers", goal: policyGoal}, start,
		func(d *daemon) (int, time.Duration, error) { return pass(d.tcp, 8, b.window) })

	commands := make([][]byte, manyTopics)
	for i := range commands {
		commands[i] = withBody(fmt.Sprintf("PUB topic-%d", i), make([]byte, messageSize))
	}
	b.costly(duel{sides: sides, what: what + "single PUB to all topics in turn, memory, 16 publishers", goal: policyGoal}, start,
		func(d *daemon) (int, time.Duration, error) { return publishInTurn(d.tcp, 16, commands, b.window) })
	return nil
}

// selector returns the topic or pattern of policy i. Together, the first manyPolicies match topic t
// and the topics from topic-1 to topic-9999.
func selector(i int) string {
	switch {
	case i == 0:
		return "t"
	case i < 100:
		return fmt.Sprintf("topic-%d", i)
	}
	return fmt.Sprintf("topic-%d*", i)
}

// unreachedPolicy takes a topic. It has an attempt limit, size limits and an age limit that no run reaches.
const unreachedPolicy = `{"topic":%q,"max_attempts":100,"dead_letter_topic":"dead","max_depth":1000000000,"max_bytes":1000000000000,"max_age":"24h"}`

// setPolicy sets a policy, which is given as JSON.
func (n *node) setPolicy(policy string) error {
	return eventually("the policy "+policy+" is set", func() error { return wantOK(post(n.http, "/policy/set", policy)) })
}

// startWithManyTopics starts an nsqd with topic t and manyTopics others, each with one channel, and
// calls awaitEnforcing.
func (b *bench) startWithManyTopics(s side, registry *node, policies int) (*daemon, error) {
	data, err := b.dataWithTopics(manyTopics, 1)
	if err != nil {
		return nil, err
	}
	d, err := b.startNSQD(s, data, inMemory, "--lookupd-tcp-address="+registry.tcp)
	if err != nil {
		return nil, err
	}
	if err := d.topic("t", 1); err != nil {
		return nil, err
	}
	return d, d.awaitEnforcing(registry, policies, manyTopics+1)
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
