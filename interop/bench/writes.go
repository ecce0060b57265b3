package main

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// A layout determines the names that the simulated nsqds register.
type layout struct {
	about    string
	line     func(turn, nsqd, channel int) string // each turn uses new names
	one, all float64                              // goals: through one member each, and through all three
	withEtcd bool
}

var (
	// With ownTopics, every registration creates a channel, and every second one a topic.
	ownTopics = layout{
		about: "on topics of their own, 2 channels per topic", one: 1.2, all: 0.75,
		line: func(turn, nsqd, channel int) string {
			return fmt.Sprintf("REGISTER topic-%d-%d-%d channel-%d", turn, nsqd, channel/2, channel%2)
		},
	}
	sharedTopics = layout{
		about: "on shared topics, 10 channels per topic", one: 2, all: 0.8, withEtcd: true,
		line: func(turn, _, channel int) string {
			return fmt.Sprintf("REGISTER topic-%d-%d channel-%d", turn, channel/10, channel%10)
		},
	}
)

func measureOwnTopics(b *bench) error    { return b.registrations("topics", ownTopics) }
func measureSharedTopics(b *bench) error { return b.registrations("register", sharedTopics) }

// registrations measures registration throughput with one command in flight per nsqd,
// as upstream nsqd has. Each nsqd registers with one member, with all three members, or with
// three upstream nsqlookupds, which is how upstream keeps them consistent. If the layout asks for
// it and etcd is available, the same number of clients put the same number of keys.
func (b *bench) registrations(group string, l layout) error {
	ours, err := b.startCluster()
	if err != nil {
		return err
	}
	stock, err := b.startStock(3)
	if err != nil {
		return err
	}
	var etcd cluster
	if l.withEtcd {
		if etcd, err = b.startEtcd(); err != nil {
			return err
		}
	}
	leader, err := ours.leader()
	if err != nil {
		return err
	}
	var spread [][]string
	for _, addr := range ours.tcpAddrs() {
		spread = append(spread, []string{addr})
	}
	turns := 0
	line := func() func(nsqd, channel int) string {
		turns++
		turn := turns
		return func(nsqd, channel int) string { return l.line(turn, nsqd, channel) }
	}
	one := &registering{bench: b, nodes: ours, sets: spread, newLines: line}
	all := &registering{bench: b, nodes: ours, sets: [][]string{ours.tcpAddrs()}, newLines: line}
	peer := &registering{bench: b, nodes: stock, sets: [][]string{stock.tcpAddrs()}, newLines: line}
	sides := []func() (float64, error){one.measure, all.measure, peer.measure}
	puts := []*putting{{bench: b, nodes: etcd, conns: b.nsqds}, {bench: b, nodes: etcd, conns: len(etcd)}}
	if etcd != nil {
		sides = append(sides, puts[0].measure, puts[1].measure)
	}
	var measured []rates
	err = b.profile(group, ours, leader, func() (err error) {
		measured, err = b.takeTurns(sides...)
		return err
	})
	if err != nil {
		return err
	}
	what := fmt.Sprintf("%d nsqds register %d channels each, %s", b.nsqds, b.channels, l.about)
	for k, side := range []struct {
		*registering
		with string
		goal float64
	}{{one, "one member each", l.one}, {all, "all three members", l.all}} {
		ratios := measured[k].over(measured[2])
		b.report.add(row{
			Group: group, What: what + ", through " + side.with,
			Ours: measured[k].String(), Peer: "three upstream nsqlookupds " + measured[2].String(),
			Ratio: ratios.ratioText(), Goal: fmt.Sprintf("≥ %v", side.goal), Verdict: verdict(ratios.median() >= side.goal), Worse: worse(ratios.median(), false),
			Note: fmt.Sprintf("each nsqd registers with all upstream nsqlookupds; %.1f commands per log entry; total CPU per channel and nsqd: %s, upstream %s; commands retried after the 1 s timeout: %d, upstream %d",
				float64(side.turn*b.nsqds*b.channels*len(side.sets[0]))/side.entries, short(side.each()), short(peer.each()), side.failed.Load(), peer.failed.Load()),
		})
	}
	if !l.withEtcd {
		return nil
	}
	if etcd == nil {
		b.report.add(row{Group: group, What: "The same, compared with etcd", Goal: "≥ 4", Verdict: notMeasured, Note: "etcd is not installed"})
		return nil
	}
	for k, with := range []string{"a connection per client", "a connection per member"} {
		ratios := measured[0].over(measured[3+k])
		b.report.add(row{
			Group: group, What: "The same through one member each, compared with etcd puts over " + with,
			Ours: measured[0].String(), Peer: "three etcd members " + measured[3+k].String(),
			Ratio: ratios.ratioText(), Goal: "≥ 4", Verdict: verdict(ratios.median() >= 4), Worse: worse(ratios.median(), false),
			Note: fmt.Sprintf("total CPU per channel and nsqd: %s; total etcd CPU per key: %s", short(one.each()), short(puts[k].each())),
		})
	}
	return nil
}

// A registering measures the channels registered per second by many nsqds. The nsqds are
// spread evenly over sets, and each registers with every address in its set.
type registering struct {
	*bench
	nodes cluster
	sets  [][]string
	// newLines returns the commands of one run, with names that no earlier run has used.
	newLines func() func(nsqd, channel int) string

	turn    int           // number of runs
	cpu     time.Duration // of all nodes
	entries float64       // Raft log entries written; 0 for upstream
	failed  atomic.Int64  // commands that were tried again
}

// each returns the CPU time that one channel of one nsqd took.
func (r *registering) each() time.Duration {
	return r.cpu / time.Duration(r.turn*r.nsqds*r.channels)
}

// presenceTopic is registered by every nsqd before a run. Its lookup shows which nsqds are left;
// upstream's /nodes would take minutes on a large registry.
const presenceTopic = "presence"

// measure does one run. It then waits until the nodes have removed the nsqds, so that the next run
// does not pay for that.
func (r *registering) measure() (float64, error) {
	rate, err := r.run()
	if err != nil {
		return 0, err
	}
	return rate, eventually("the nsqds are removed", func() error {
		for _, n := range r.nodes {
			if left, err := producers(n.http, "/lookup?topic="+presenceTopic); err != nil || left > 0 {
				return fmt.Errorf("%s lists %d nsqds: %v", n.id, left, err)
			}
		}
		return nil
	})
}

func (r *registering) run() (float64, error) {
	r.turn++
	lineOf := r.newLines()
	conns := make([][]*nsqd, r.nsqds)
	defer func() {
		for _, c := range conns {
			closeAll(c)
		}
	}()
	err := each(r.nsqds, 16, func(i int) error {
		for _, addr := range r.sets[i%len(r.sets)] {
			d, err := dialNSQD(addr, i)
			if err != nil {
				return err
			}
			conns[i] = append(conns[i], d)
			if _, err := d.insist("REGISTER " + presenceTopic); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	before, err := usages(r.nodes)
	if err != nil {
		return 0, err
	}
	firstEntry, _ := r.nodes[0].metric(appliedIndex)
	begun := time.Now()
	err = each(r.nsqds, r.nsqds, func(i int) error {
		for channel := range r.channels {
			line := lineOf(i, channel)
			for _, d := range conns[i] {
				n, err := d.insist(line)
				r.failed.Add(int64(n))
				if err != nil {
					return err
				}
			}
		}
		return nil
	})
	took := time.Since(begun)
	if err != nil {
		return 0, err
	}
	lastEntry, _ := r.nodes[0].metric(appliedIndex)
	r.entries += lastEntry - firstEntry
	after, err := usages(r.nodes)
	for k := range after {
		r.cpu += after[k].since(before[k]).cpu
	}
	return perSecond(r.nsqds*r.channels, took), err
}

// latencyCommands is how many commands each latency is measured with.
const latencyCommands = 1000

// measureLatency sends one command at a time, alternating between the leader, a follower and
// upstream.
func measureLatency(b *bench) error {
	ours, err := b.startCluster()
	if err != nil {
		return err
	}
	stock, err := b.startStock(1)
	if err != nil {
		return err
	}
	leader, err := ours.leader()
	if err != nil {
		return err
	}
	nodes := cluster{leader, ours.without(leader)[0], stock[0]}
	conns, err := dialAll(nodes.tcpAddrs(), len(nodes))
	if err != nil {
		return err
	}
	defer closeAll(conns)
	took := make([]samples, len(nodes))
	for i := range latencyCommands {
		for k, d := range conns {
			begun := time.Now()
			if _, err := d.insist(fmt.Sprintf("REGISTER topic-%d channel-%d", k, i)); err != nil {
				return err
			}
			took[k] = append(took[k], time.Since(begun))
		}
	}
	for k, through := range []string{"the leader", "a follower"} {
		p50, p99 := took[k].quantile(.5), took[k].quantile(.99)
		b.report.add(row{
			Group: "latency", What: fmt.Sprintf("One REGISTER on an idle cluster, through %s, %d commands", through, latencyCommands),
			Ours: took[k].String(), Peer: "upstream " + took[2].String(),
			Ratio: fmt.Sprintf("%.1f at p50", float64(p50)/float64(took[2].quantile(.5))), Worse: worse(float64(p50)/float64(took[2].quantile(.5)), true),
			Goal: "p50 ≤ 3 ms, p99 ≤ 10 ms", Verdict: verdict(p50 <= 3*time.Millisecond && p99 <= 10*time.Millisecond),
		})
	}
	return nil
}

// stormTopics is how many topics each nsqd of the storm registers.
const stormTopics = 20

// measureStorm disconnects many nsqds and reconnects them all at once, each to one of three
// nodes.
func measureStorm(b *bench) error {
	ours, err := b.startCluster(idle)
	if err != nil {
		return err
	}
	stock, err := b.startStock(3, idle)
	if err != nil {
		return err
	}
	var late [2]int
	var slowest, until [2]samples
	for range 3 {
		for side, c := range []cluster{ours, stock} {
			s, err := b.reconnect(c, side == 1)
			if err != nil {
				return err
			}
			late[side] += s.late
			slowest[side] = append(slowest[side], s.slowest)
			until[side] = append(until[side], s.until)
		}
	}
	text := func(side int) string {
		return fmt.Sprintf("%d late, slowest %s; all listed after %s", late[side], short(slowest[side].quantile(1)), short(until[side].quantile(.5)))
	}
	b.report.add(row{
		Group: "storm", What: fmt.Sprintf("%d nsqds × %d topics reconnect at once, 3 runs; a command is late after 1 s", b.storm, stormTopics),
		Ours: text(0), Peer: "three upstream nsqlookupds, each with a third of the nsqds: " + text(1),
		Ratio: fmt.Sprintf("%.1f (time until all are listed)", float64(until[0].quantile(.5))/float64(until[1].quantile(.5))),
		Worse: worse(float64(until[0].quantile(.5))/float64(until[1].quantile(.5)), true),
		Goal:  "no late command", Verdict: verdict(late[0] == 0),
		Note: "after a late command, an upstream nsqd disconnects and reconnects up to 30 s later; the simulated nsqds retry immediately",
	})
	return nil
}

// A storm holds the results of one reconnect storm.
type storm struct {
	late    int           // commands that were not answered with OK within 1 s
	slowest time.Duration // longest latency of a successful command
	until   time.Duration // from the first dial to all nsqds listed with all topics
}

// reconnect connects the nsqds, closes all connections and measures the reconnection. apart is
// true if the nodes do not share registrations.
func (b *bench) reconnect(c cluster, apart bool) (storm, error) {
	addrs := c.tcpAddrs()
	before, err := dialAll(addrs, b.storm)
	if err != nil {
		return storm{}, err
	}
	err = each(b.storm, 32, func(i int) error {
		return before[i].pipeline(stormTopics, stormLine)
	})
	closeAll(before)
	if err != nil {
		return storm{}, err
	}

	var late atomic.Int64
	var mu sync.Mutex
	var s storm
	after := make([]*nsqd, b.storm)
	defer func() { closeAll(after) }()
	begun := time.Now()
	err = each(b.storm, b.storm, func(i int) error {
		for {
			d, slowest, err := replay(addrs[i%len(addrs)], i)
			if err == nil {
				after[i] = d
				mu.Lock()
				s.slowest = max(s.slowest, slowest)
				mu.Unlock()
				return nil
			}
			late.Add(1)
			if time.Since(begun) > readyTimeout {
				return fmt.Errorf("nsqd %d did not reconnect within %v: %w", i, readyTimeout, err)
			}
		}
	})
	if err != nil {
		return s, err
	}
	s.late = int(late.Load())
	err = eventually("all nsqds listed", func() error { return listed(c, b.storm, apart) })
	s.until = time.Since(begun)
	return s, err
}

func stormLine(i int) string { return fmt.Sprintf("REGISTER storm-%d", i) }

// replay sends the commands of a connecting nsqd, up to its first PING, and returns the
// longest latency.
func replay(addr string, number int) (d *nsqd, slowest time.Duration, err error) {
	begun := time.Now()
	if d, err = dialNSQD(addr, number); err != nil {
		return nil, 0, err
	}
	slowest = time.Since(begun)
	for i := range stormTopics + 1 {
		line := "PING"
		if i < stormTopics {
			line = stormLine(i)
		}
		begun := time.Now()
		if err := d.command(line); err != nil {
			d.close()
			return nil, 0, err
		}
		slowest = max(slowest, time.Since(begun))
	}
	return d, slowest, nil
}

// listed returns an error unless the storm's last topic has n producers on each node or, if
// apart is set, on all nodes together.
func listed(c cluster, n int, apart bool) error {
	total := 0
	for _, node := range c {
		got, err := producers(node.http, fmt.Sprintf("/lookup?topic=storm-%d", stormTopics-1))
		if err != nil {
			return err
		}
		if !apart && got != n {
			return fmt.Errorf("%s lists %d of %d", node.id, got, n)
		}
		total += got
	}
	if apart && total != n {
		return fmt.Errorf("%d of %d are listed", total, n)
	}
	return nil
}
