package main

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"
)

// A churn is a cluster in which consumers with ephemeral channels come and go.
type churn struct {
	members cluster
	conns   []*nsqd // one to each member

	// The totals of all runs.
	mutations      int
	entries        float64
	took           time.Duration
	log, snapshots int64 // the largest seen
}

// measureDay measures the growth of the log and the snapshots while consumers with ephemeral
// channels come and go.
func measureDay(b *bench) error {
	defer b.scope()()
	const what = "Cost per unbatched mutation: "
	churns := perSide(b.startChurn)
	o, ok := b.try(trial{
		figures: []figure{
			{what: "Unbatched mutations"},
			cost(what+"follower, CPU", microseconds), cost(what+"follower, written", byteCount),
			cost(what+"leader, CPU", microseconds), cost(what+"leader, written", byteCount),
			cost("Unbatched mutations: peak log size", size), cost("Unbatched mutations: peak snapshot size", size),
		},
		ours: ourRegistry,
		measure: func(s side) ([]float64, error) {
			c, err := churns(s)
			if err != nil {
				return nil, err
			}
			return c.run(b.perRound(b.day))
		},
	})
	if !ok {
		return nil
	}
	c, err := churns(ourRegistry)
	if err != nil {
		return err
	}
	snapshots, err := c.members[0].metric("nsqlookupd_raft_snapshot_duration_seconds_count")
	if err != nil {
		return err
	}
	sum, err := c.members[0].metric("nsqlookupd_raft_snapshot_duration_seconds_sum")
	if err != nil {
		return err
	}
	m := o.ours
	b.report.add(row{
		Group: "growth", Detail: true, What: what + "follower, leader",
		Ours: fmt.Sprintf("%s CPU, %s bytes written; %s CPU, %s bytes written", milliseconds(m[1]), whole(m[2]), milliseconds(m[3]), whole(m[4])),
	}, row{
		Group: "growth", Detail: true, What: fmt.Sprintf("%d mutations in %s, about one per log entry, with 20,000 existing registrations", c.mutations, short(c.took)),
		Ours: fmt.Sprintf("%.0f entries; %.0f snapshots taking %s each; peak log size %s, peak snapshot size %s",
			c.entries, snapshots, milliseconds(rates{sum / max(snapshots, 1)}), mebibytes(c.log), mebibytes(c.snapshots)),
	})
	return nil
}

func (b *bench) startChurn(s side) (*churn, error) {
	members, err := b.startCluster(s, idle)
	if err != nil {
		return nil, err
	}
	existing, _, err := fill(members[0].tcp, 200, 100, func(_, i int) string {
		return fmt.Sprintf("REGISTER topic-%d channel-%d", i/channelsPerTopic, i%channelsPerTopic)
	})
	if err != nil {
		return nil, err
	}
	b.hold(existing)
	conns, err := dialAll(members.tcpAddrs(), len(members))
	b.hold(conns)
	return &churn{members: members, conns: conns}, err
}

// run makes about n mutations and returns the figures of measureDay. It sends one command at a time
// to each member, so nearly every mutation has its own log entry, which is the worst case.
func (c *churn) run(n int) ([]float64, error) {
	leader, err := c.members.leader()
	if err != nil {
		return nil, err
	}
	nodes := cluster{c.members.without(leader)[0], leader}
	firstEntry, err := c.members[0].metric(appliedIndex)
	if err != nil {
		return nil, err
	}
	before, err := usages(nodes)
	if err != nil {
		return nil, err
	}
	pairs := n / len(c.conns) / 2
	stop := c.watchDisk()
	begun := time.Now()
	err = each(len(c.conns), len(c.conns), func(i int) error {
		for k := range pairs {
			name := fmt.Sprintf("topic-%d consumer-%d-%d#ephemeral", k%10, i, c.mutations+k)
			for _, command := range []string{"REGISTER ", "UNREGISTER "} {
				if _, err := c.conns[i].insist(command + name); err != nil {
					return err
				}
			}
		}
		return nil
	})
	took := time.Since(begun)
	stop()
	if err != nil {
		return nil, err
	}
	after, err := usages(nodes)
	if err != nil {
		return nil, err
	}
	lastEntry, err := c.members[0].metric(appliedIndex)
	if err != nil {
		return nil, err
	}
	mutations, entries := 2*pairs*len(c.conns), lastEntry-firstEntry
	c.mutations, c.entries, c.took = c.mutations+mutations, c.entries+entries, c.took+took
	results := []float64{perSecond(mutations, took)}
	for k := range nodes {
		used := after[k].since(before[k])
		results = append(results, used.cpu.Seconds()/entries, float64(used.written)/entries)
	}
	return append(results, float64(c.log), float64(c.snapshots)), nil
}

// watchDisk records the largest log and snapshots of one member until stop is called.
func (c *churn) watchDisk() (stop func()) {
	quit := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-quit:
				return
			case <-tick.C:
			}
			log, snapshots, _ := c.members[0].diskUse()
			c.log, c.snapshots = max(c.log, log), max(c.snapshots, snapshots)
		}
	})
	return func() {
		close(quit)
		watching.Wait()
	}
}

const appliedIndex = "nsqlookupd_raft_applied_index"

// metric returns one number of /metrics.
func (n *node) metric(name string) (float64, error) {
	a, err := get(n.http, "/metrics")
	if err := wantOK(a, err); err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(a.body)) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			return strconv.ParseFloat(strings.TrimSpace(value), 64)
		}
	}
	return 0, fmt.Errorf("/metrics of %s has no %s", n.id, name)
}
