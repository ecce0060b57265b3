package main

import (
	"fmt"
	"slices"
	"time"
)

const (
	// idleConnections is the number of connections used to measure the cost of one.
	idleConnections = 5000
	// The cost of a PING is averaged over pings commands, sent one at a time on each of
	// talking connections.
	pings   = 100_000
	talking = 100

	// idleGoal is the highest acceptable share of one core for three idle members.
	idleGoal = 0.10
)

// measureConnections measures the cost of an idle cluster, of an idle connection and of a
// PING.
func measureConnections(b *bench) error {
	const total = "Idle cluster: CPU of all three members, as a share of one core"
	figures := []figure{cost(total, percent)}
	for _, f := range []figure{cost("Idle cluster: CPU", percent), cost("Idle cluster: memory", size), cost("Memory per idle connection", kibibytes), cost("CPU per PING", microseconds)} {
		figures = append(figures, cost(f.what+", follower", f.show), cost(f.what+", leader", f.show))
	}
	o, ok := b.try(trial{figures: figures, ours: ourRegistry, rounds: usualRounds, measure: func(s side) ([]float64, error) {
		defer b.scope()()
		c, err := b.startCluster(s, idle)
		if err != nil {
			return nil, err
		}
		leader, err := c.leader()
		if err != nil {
			return nil, err
		}
		nodes := slices.Insert(c.without(leader), 1, leader)
		idling, err := b.idleCosts(nodes)
		if err != nil {
			return nil, err
		}
		connected, err := connectionCosts(nodes[:2])
		return append(idling, connected...), err
	}})
	if !ok {
		return nil
	}
	m := o.ours
	b.report.add(row{
		Group: "connections", What: total, Ours: percent(m[0]), Goal: "≤ " + percent(rates{idleGoal}), Verdict: verdict(m[0].median() <= idleGoal),
	}, row{
		Group: "connections", What: "Idle cluster: follower, leader",
		Ours: fmt.Sprintf("%s, %s of a core; %s, %s of memory", percent(m[1]), percent(m[2]), size(m[3]), size(m[4])),
	}, row{
		Group: "connections", What: "Memory per idle connection: connected member, leader", Ours: kibibytes(m[5]) + ", " + kibibytes(m[6]),
	}, row{
		Group: "connections", What: "CPU per PING: connected member, leader", Ours: microseconds(m[7]) + ", " + microseconds(m[8]),
	})
	return nil
}

// idleCosts returns the share of a core that all three nodes use, the shares of the first two, and
// the resident memory of the first two.
func (b *bench) idleCosts(nodes cluster) ([]float64, error) {
	time.Sleep(b.window) // the work after the first election is not idle cost
	begun := time.Now()
	before, err := usages(nodes)
	if err != nil {
		return nil, err
	}
	time.Sleep(3 * b.window)
	after, err := usages(nodes)
	if err != nil {
		return nil, err
	}
	elapsed := time.Since(begun)
	share := func(k int) float64 { return after[k].since(before[k]).cpu.Seconds() / elapsed.Seconds() }
	return []float64{share(0) + share(1) + share(2), share(0), share(1), float64(after[0].resident), float64(after[1].resident)}, nil
}

// connectionCosts connects to the first node. It returns each node's bytes per idle connection,
// followed by each node's CPU seconds per PING.
func connectionCosts(nodes cluster) ([]float64, error) {
	before, err := usages(nodes)
	if err != nil {
		return nil, err
	}
	conns, err := dialAll([]string{nodes[0].tcp}, idleConnections)
	if err != nil {
		return nil, err
	}
	defer closeAll(conns)
	after, err := usages(nodes)
	if err != nil {
		return nil, err
	}
	var costs []float64
	for k := range nodes {
		costs = append(costs, float64(after[k].since(before[k]).resident)/idleConnections)
	}

	// The first PING of a connection ends its replay and writes a log entry, so it is not
	// measured.
	for _, times := range []int{1, pings / talking} {
		if before, err = usages(nodes); err != nil {
			return nil, err
		}
		err = each(talking, talking, func(i int) error {
			for range times {
				if _, err := conns[i].insist("PING"); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	if after, err = usages(nodes); err != nil {
		return nil, err
	}
	for k := range nodes {
		costs = append(costs, after[k].since(before[k]).cpu.Seconds()/pings)
	}
	return costs, nil
}
