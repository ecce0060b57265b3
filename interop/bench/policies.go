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

// measurePolicies measures the cost of queue policies whose limits are never reached. Each side
// registers with its own cluster, and only one of the clusters has policies. The baseline's nsqd
// shares that cluster, because a third one would take CPU time from all sides.
func measurePolicies(b *bench) error {
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	sides := [2]side{{name: enforcing, bin: b.nsqdBinary}, {name: unrestricted, bin: b.nsqdBinary, overhead: true}}
	registries := make(map[string]*node)
	for _, s := range sides {
		c, err := b.startCluster(s)
		if err != nil {
			return err
		}
		registries[s.name] = c[0]
	}
	body := make([]byte, messageSize)
	passing := func(d *daemon) (int, time.Duration, error) { return pass(d.tcp, 8, b.window) }
	type load struct {
		what, flag string
		run        func(*daemon) (int, time.Duration, error)
	}
	policies := 0
	for _, setup := range []struct {
		what             string
		policies, topics int
		loads            []load
	}{
		{"One policy", 1, 0, []load{
			{"MPUB to FIN, memory, 8 publishers and consumers", inMemory, passing},
			{"MPUB to FIN, disk, 8 publishers and consumers", onDisk, passing},
			{"single PUB, memory, 16 publishers", inMemory, func(d *daemon) (int, time.Duration, error) {
				return publish(d.tcp, 16, withBody("PUB t", body), b.window)
			}},
		}},
		{count(manyPolicies) + " policies on " + count(manyTopics) + " topics", manyPolicies, manyTopics, []load{
			{"MPUB to FIN on one topic, memory, 8 publishers and consumers", inMemory, passing},
			{"single PUB to all topics in turn, memory, 16 publishers", inMemory, func(d *daemon) (int, time.Duration, error) {
				commands := make([][]byte, manyTopics)
				for i := range commands {
					commands[i] = withBody(fmt.Sprintf("PUB topic-%d", i), body)
				}
				return publishInTurn(d.tcp, 16, commands, b.window)
			}},
		}},
	} {
		for ; policies < setup.policies; policies++ {
			if err := registries[enforcing].setPolicy(selector(policies)); err != nil {
				return err
			}
		}
		for _, l := range setup.loads {
			b.costly(duel{sides: sides, what: setup.what + ": " + l.what, goal: policyGoal},
				func(s side) (*daemon, error) {
					if s.name == unrestricted {
						return b.startEnforcing(s, registries[s.name], 0, setup.topics, l.flag)
					}
					return b.startEnforcing(s, registries[s.name], policies, setup.topics, l.flag)
				}, l.run)
		}
	}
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

// setPolicy sets a policy with an attempt limit, size limits and an age limit that no run reaches.
func (n *node) setPolicy(topic string) error {
	policy := fmt.Sprintf(`{"topic":%q,"max_attempts":100,"dead_letter_topic":"dead","max_depth":1000000000,"max_bytes":1000000000000,"max_age":"24h"}`, topic)
	return eventually("the policy for "+topic+" is set", func() error { return wantOK(post(n.http, "/policy/set", policy)) })
}

// startEnforcing starts an nsqd with topic t and the given number of other topics, each with one
// channel. It waits until the nsqd has registered them, enforces the given number of policies
// and is idle.
func (b *bench) startEnforcing(s side, registry *node, policies, topics int, flag string) (*daemon, error) {
	data, err := b.dataWithTopics(topics, 1)
	if err != nil {
		return nil, err
	}
	d, err := b.startNSQD(s, data, flag, "--lookupd-tcp-address="+registry.tcp)
	if err != nil {
		return nil, err
	}
	if err := d.topic("t", 1); err != nil {
		return nil, err
	}
	err = eventually("the nsqd is registered and enforces the policies", func() error {
		type producer struct {
			TCPPort int `json:"tcp_port"`
			Topics  []string
		}
		var nodes struct{ Producers []producer }
		if err := getJSON(registry.http, "/nodes", &nodes); err != nil {
			return err
		}
		if !slices.ContainsFunc(nodes.Producers, func(p producer) bool {
			return strings.HasSuffix(d.tcp, ":"+strconv.Itoa(p.TCPPort)) && len(p.Topics) > topics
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
		return nil, err
	}
	return d, d.awaitIdle()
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
