package main

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A layout determines the names that the simulated nsqds register.
type layout struct {
	about    string
	line     func(turn, nsqd, channel int) string // each turn uses new names
	withEtcd bool
}

var (
	// With ownTopics, every registration creates a channel, and every second one a topic.
	ownTopics = layout{
		about: "on topics of their own, 2 channels per topic",
		line: func(turn, nsqd, channel int) string {
			return fmt.Sprintf("REGISTER topic-%d-%d-%d channel-%d", turn, nsqd, channel/2, channel%2)
		},
	}
	sharedTopics = layout{
		about: "on shared topics, 10 channels per topic", withEtcd: true,
		line: func(turn, _, channel int) string {
			return fmt.Sprintf("REGISTER topic-%d-%d channel-%d", turn, channel/10, channel%10)
		},
	}
)

func measureOwnTopics(b *bench) error    { return b.registrations(ownTopics) }
func measureSharedTopics(b *bench) error { return b.registrations(sharedTopics) }

// registrations measures registration throughput with one command in flight per nsqd,
// as upstream nsqd has. Each nsqd registers with one member, with all three members, or with
// three upstream nsqlookupds, which is how upstream keeps them consistent. If the layout asks for
// it and etcd is available, the same number of clients put the same number of keys.
func (b *bench) registrations(l layout) error {
	turns := 0
	lines := func() func(nsqd, channel int) string {
		turns++
		turn := turns
		return func(nsqd, channel int) string { return l.line(turn, nsqd, channel) }
	}
	loads := make(map[side][]meter)
	ours, err := b.startCluster(ourRegistry)
	if err != nil {
		return err
	}
	one, all := b.throughOneAndAll(ours, lines)
	loads[ourRegistry] = []meter{one, all}
	stock, err := b.startStock(3)
	if err != nil {
		return err
	}
	_, peer := b.throughOneAndAll(stock, lines)
	loads[stockRegistry] = []meter{peer}
	peers := []side{stockRegistry}
	var etcd cluster
	if l.withEtcd && !b.recheck {
		if etcd, err = b.startEtcd(); err != nil {
			return err
		}
	}
	puts := []*putting{{bench: b, nodes: etcd, conns: b.nsqds}, {bench: b, nodes: etcd, conns: len(etcd)}}
	if etcd != nil {
		s := side{name: "etcd"}
		loads[s], peers = []meter{puts[0], puts[1]}, append(peers, s)
	}
	what := fmt.Sprintf("%d nsqds register %d channels each, %s, through ", b.nsqds, b.channels, l.about)
	t := trial{
		figures: []figure{{what: what + "one member each"}, {what: what + "all three members"}}, ours: ourRegistry, peers: peers, warmUp: true,
		measure: func(s side) ([]float64, error) {
			if loads[s] == nil { // the baseline
				c, err := b.startCluster(s)
				if err != nil {
					return nil, err
				}
				one, all := b.throughOneAndAll(c, lines)
				loads[s] = []meter{one, all}
			}
			return measureAll(loads[s])
		},
	}
	leader, err := ours.leader()
	if err != nil {
		return err
	}
	var o outcome
	var ok bool
	err = b.profile(b.group, ours, leader, func() error {
		o, ok = b.try(t)
		return nil
	})
	if !ok {
		return err
	}
	for k, r := range []*registering{one, all} {
		b.addRate(t.figures[k].what, o.ours[k], side{name: "three upstream nsqlookupds"}, o.peers[0][0], 0,
			fmt.Sprintf("each nsqd registers with all upstream nsqlookupds; %.1f commands per log entry; total CPU per channel and nsqd: %s, upstream %s; commands retried after the 1 s timeout: %d, upstream %d",
				float64(r.turn*b.nsqds*b.channels*len(r.sets[0]))/r.entries, short(r.each()), short(peer.each()), r.failed.Load(), peer.failed.Load()))
	}
	switch {
	case etcd != nil:
		for k, with := range []string{"a connection per client", "a connection per member"} {
			b.addRate("The same through one member each, compared with etcd puts over "+with, o.ours[0], side{name: "three etcd members"}, o.peers[1][k], 0,
				fmt.Sprintf("total CPU per channel and nsqd: %s; total etcd CPU per key: %s", short(one.each()), short(puts[k].each())))
		}
	case l.withEtcd:
		b.report.add(row{Group: b.group, What: "The same, compared with etcd", Goal: "≥ 4", Verdict: notMeasured, Note: "etcd is not installed"})
	}
	return err
}

// A meter measures the rate of one run of a load.
type meter interface{ measure() (float64, error) }

func measureAll(meters []meter) ([]float64, error) {
	var results []float64
	for _, m := range meters {
		rate, err := m.measure()
		if err != nil {
			return nil, err
		}
		results = append(results, rate)
	}
	return results, nil
}

// throughOneAndAll returns the loads in which each nsqd registers with one node of c, and with all.
func (b *bench) throughOneAndAll(c cluster, lines func() func(nsqd, channel int) string) (one, all *registering) {
	var spread [][]string
	for _, addr := range c.tcpAddrs() {
		spread = append(spread, []string{addr})
	}
	return &registering{bench: b, nodes: c, sets: spread, newLines: lines},
		&registering{bench: b, nodes: c, sets: [][]string{c.tcpAddrs()}, newLines: lines}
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
	type run struct {
		conns []*nsqd // to the leader, a follower and upstream
		took  [3]samples
	}
	runs := perSide(func(s side) (*run, error) {
		c, err := b.startCluster(s)
		if err != nil {
			return nil, err
		}
		stock, err := b.startStock(1)
		if err != nil {
			return nil, err
		}
		leader, err := c.leader()
		if err != nil {
			return nil, err
		}
		conns, err := dialAll(cluster{leader, c.without(leader)[0], stock[0]}.tcpAddrs(), 3)
		b.hold(conns)
		return &run{conns: conns}, err
	})
	const what = "One REGISTER on an idle cluster, through "
	members := []string{"the leader", "a follower"}
	t := trial{ours: ourRegistry, measure: func(s side) ([]float64, error) {
		r, err := runs(s)
		if err != nil {
			return nil, err
		}
		first := len(r.took[0])
		for i := range b.perRound(latencyCommands) {
			for k, d := range r.conns {
				begun := time.Now()
				if _, err := d.insist(fmt.Sprintf("REGISTER topic-%d channel-%d", k, first+i)); err != nil {
					return nil, err
				}
				r.took[k] = append(r.took[k], time.Since(begun))
			}
		}
		return append(r.took[0][first:].medianAndTail(), r.took[1][first:].medianAndTail()...), nil
	}}
	for _, through := range members {
		t.figures = append(t.figures, duration(what+through+", p50"), duration(what+through+", p99"))
	}
	if _, ok := b.try(t); !ok {
		return nil
	}
	r, err := runs(ourRegistry)
	if err != nil {
		return err
	}
	for k, through := range members {
		took, stock := r.took[k], r.took[2]
		p50, p99 := took.quantile(.5), took.quantile(.99)
		ratio := float64(p50) / float64(stock.quantile(.5))
		b.report.add(row{
			Group: "latency", What: fmt.Sprintf("%s%s, %d commands", what, through, len(took)),
			Ours: took.String(), Peer: "upstream " + stock.String(), Ratio: fmt.Sprintf("%.1f at p50", ratio), Worse: worse(ratio, true),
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
	registry := perSide(func(s side) (cluster, error) { return b.startRegistry(s, 3, idle) })
	what := fmt.Sprintf("%d nsqds × %d topics reconnect at once", b.storm, stormTopics)
	o, ok := b.try(trial{
		figures: []figure{duration(what + ": time until all are listed"), duration(what + ": slowest command"), incidents(what + ": late commands")},
		ours:    ourRegistry, peers: []side{stockRegistry}, rounds: usualRounds,
		measure: func(s side) ([]float64, error) {
			c, err := registry(s)
			if err != nil {
				return nil, err
			}
			r, err := b.reconnect(c, s == stockRegistry)
			return []float64{r.until.Seconds(), r.slowest.Seconds(), float64(r.late)}, err
		},
	})
	if !ok {
		return nil
	}
	ratio := ratioOf(o.ours[0], o.peers[0][0], true)
	text := func(m []rates) string {
		return fmt.Sprintf("%.0f late, slowest %s; all listed after %s", m[2].sum(), milliseconds(rates{slices.Max(m[1])}), milliseconds(ratio.inMedianRound(m[0])))
	}
	b.report.add(row{
		Group: "storm", What: fmt.Sprintf("%s, %s; a command is late after 1 s", what, counted(len(o.ours[0]), "run")),
		Ours: text(o.ours), Peer: "three upstream nsqlookupds, each with a third of the nsqds: " + text(o.peers[0]),
		Ratio: fmt.Sprintf("%.2f (time until all are listed)", ratio.median()), Worse: worse(ratio.median(), true),
		Goal: "no late command", Verdict: verdict(o.ours[2].sum() == 0),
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
