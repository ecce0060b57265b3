package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	topicsPerNSQD = 100
	perNSQD       = topicsPerNSQD * channelsPerTopic
)

// roles names the members of a largeRegistry, in the order of its nodes.
var roles = []string{"the follower connected to the nsqds", "the leader", "the other follower"}

// A largeRegistry is a cluster, or one upstream nsqlookupd, that was filled through its first node.
type largeRegistry struct {
	nodes   cluster
	conns   []*nsqd
	empty   []usage // of each node before the load
	took    time.Duration
	retries int
}

// largeRegistries holds the latest largeRegistry of each side.
type largeRegistries struct {
	*bench
	latest        map[side]*largeRegistry
	registrations int
	what          string
}

// measureMillion loads a large registry through one follower, and measures the load time,
// memory use, lookup rate and restart time.
func measureMillion(b *bench) error {
	registrations := b.million / perNSQD * perNSQD
	l := &largeRegistries{b, make(map[side]*largeRegistry), registrations, count(registrations) + " registrations"}
	l.loading()
	err := b.lookups(l.what, func(s side) (*node, error) {
		r, err := l.of(s)
		if err != nil {
			return nil, err
		}
		return r.nodes[len(r.nodes)-1], nil
	})
	if err != nil {
		return err
	}
	l.memory()
	l.restarts()
	return nil
}

// of returns the registry of s, and loads one if there is none.
func (l *largeRegistries) of(s side) (*largeRegistry, error) {
	if r := l.latest[s]; r != nil {
		return r, nil
	}
	return l.load(s)
}

// load replaces the registry of s with a new one.
func (l *largeRegistries) load(s side) (*largeRegistry, error) {
	if old := l.latest[s]; old != nil {
		for _, n := range old.nodes {
			n.Kill()
		}
		closeAll(old.conns)
		delete(l.latest, s)
	}
	flags := []string{idle, grace}
	if s == stockRegistry {
		flags = flags[:1]
	}
	c, err := l.startRegistry(s, 1, flags...)
	if err != nil {
		return nil, err
	}
	r := &largeRegistry{nodes: c}
	if s != stockRegistry {
		leader, err := c.leader()
		if err != nil {
			return nil, err
		}
		r.nodes = slices.Insert(c.without(leader), 1, leader)
	}
	if r.empty, err = usages(r.nodes); err != nil {
		return nil, err
	}
	nsqds := l.registrations / perNSQD
	topics := nsqds * topicsPerNSQD / nsqdsPerTopic
	register := func() (err error) {
		begun := time.Now()
		r.conns, r.retries, err = fill(r.nodes[0].tcp, nsqds, perNSQD, func(nsqd, i int) string {
			topic := (nsqd*topicsPerNSQD + i/channelsPerTopic) % topics
			return fmt.Sprintf("REGISTER topic-%d channel-%d", topic, i%channelsPerTopic)
		})
		r.took = time.Since(begun)
		return err
	}
	if s == ourRegistry {
		err = l.profile("million", r.nodes, r.nodes[1], register)
	} else {
		err = register()
	}
	l.hold(r.conns)
	if err != nil {
		return nil, err
	}
	l.latest[s] = r
	return r, nil
}

// loading measures the rate of the load, and the cost of one registration to each node.
func (l *largeRegistries) loading() {
	const unitCost, perNode = "Cost per pipelined registration: ", 4
	figures := []figure{{what: l.what + " loaded through one follower, pipelined"}}
	for _, role := range roles {
		what := unitCost + role
		figures = append(figures, cost(what+", CPU", microseconds), cost(what+", read", byteCount), cost(what+", written", byteCount), cost(what+", memory (RSS)", byteCount))
	}
	o, ok := l.try(trial{figures: figures, ours: ourRegistry, peers: []side{stockRegistry}, slow: true, peerOnce: true, measure: func(s side) ([]float64, error) {
		r, err := l.load(s)
		if err != nil {
			return nil, err
		}
		after, err := usages(r.nodes)
		results, n := []float64{perSecond(l.registrations, r.took)}, float64(l.registrations)
		for k := range after {
			used := after[k].since(r.empty[k])
			results = append(results, used.cpu.Seconds()/n, float64(used.read)/n, float64(used.written)/n, float64(used.resident)/n)
		}
		return results, err
	}})
	if !ok {
		return
	}
	l.addRate(figures[0].what, o.ours[0], side{name: "one upstream nsqlookupd, in memory,"}, o.peers[0][0], 0, fmt.Sprintf("%d nsqd retries", l.latest[ourRegistry].retries))
	costs := slices.Concat(o.ours[1:], o.peers[0][1:])
	for k, role := range slices.Concat(roles, []string{"upstream"}) {
		used := costs[k*perNode:]
		l.report.add(row{
			Group: "million", Detail: true, What: unitCost + role,
			Ours: fmt.Sprintf("%s CPU, %s bytes read, %s written", microseconds(used[0]), whole(used[1]), whole(used[2])),
		})
	}
}

// usages returns the resource usage of each node so far.
func usages(nodes cluster) ([]usage, error) {
	var all []usage
	for _, n := range nodes {
		u, err := usageOf(n.Process)
		if err != nil {
			return nil, fmt.Errorf("usage of %s: %w", n.id, err)
		}
		all = append(all, u)
	}
	return all, nil
}

// memory measures the memory per registration of each node.
func (l *largeRegistries) memory() {
	var figures []figure
	for _, role := range roles {
		figures = append(figures, cost("Resident memory per registration: "+role, byteCount), cost("Live heap per registration: "+role, byteCount))
	}
	o, ok := l.try(trial{figures: figures, ours: ourRegistry, peers: []side{stockRegistry}, rounds: 1, measure: func(s side) ([]float64, error) {
		r, err := l.of(s)
		if err != nil {
			return nil, err
		}
		var results []float64
		for k, n := range r.nodes {
			u, err := usageOf(n.Process)
			if err != nil {
				return nil, err
			}
			heap, err := n.liveHeap()
			if err != nil {
				return nil, err
			}
			results = append(results, float64(u.since(r.empty[k]).resident)/float64(l.registrations), float64(heap)/float64(l.registrations))
		}
		return results, nil
	}})
	if !ok {
		return
	}
	m, stock := o.ours, o.peers[0]
	most := max(m[0].median(), m[2].median(), m[4].median())
	ratio := most / stock[0].median()
	l.report.add(row{
		Group: "million", What: "Resident memory per registration, in bytes: follower connected to the nsqds, leader, other follower",
		Ours:  fmt.Sprintf("%s, %s, %s (live heap %s, %s, %s)", whole(m[0]), whole(m[2]), whole(m[4]), whole(m[1]), whole(m[3]), whole(m[5])),
		Peer:  fmt.Sprintf("upstream %s (live heap %s)", whole(stock[0]), whole(stock[1])),
		Ratio: fmt.Sprintf("%.2f (largest member)", ratio), Worse: worse(ratio, true), Goal: "≤ 300", Verdict: verdict(most <= 300),
	})
}

// liveHeap returns the heap size in bytes after a garbage collection.
func (n *node) liveHeap() (int64, error) {
	a, err := get(n.http, "/debug/pprof/heap?gc=1&debug=1")
	if err := wantOK(a, err); err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(a.body)) {
		if value, ok := strings.CutPrefix(line, "# HeapAlloc = "); ok {
			return strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		}
	}
	return 0, fmt.Errorf("the heap profile of %s has no HeapAlloc", n.id)
}

// restarts kills one member, and then all members, and measures the time until they have recovered.
func (l *largeRegistries) restarts() {
	for _, down := range []struct {
		what string
		all  bool
	}{{"one follower", false}, {"all three members", true}} {
		what := fmt.Sprintf("Restart with %s after `kill -9`, %s: time to the first correct lookup", l.what, down.what)
		var log, snapshots int64
		o, ok := l.try(trial{figures: []figure{duration(what)}, ours: ourRegistry, rounds: usualRounds, measure: func(s side) ([]float64, error) {
			r, err := l.of(s)
			if err != nil {
				return nil, err
			}
			nodes := r.nodes[2:]
			if down.all {
				nodes = r.nodes
			}
			if s == ourRegistry {
				if log, snapshots, err = r.nodes[2].diskUse(); err != nil {
					return nil, err
				}
			}
			took, err := crashAndRecover(nodes)
			if err != nil {
				return nil, err
			}
			_, err = r.nodes.leader()
			return []float64{took.Seconds()}, err
		}})
		if !ok {
			continue
		}
		took := o.ours[0]
		l.report.add(row{
			Group: "million", What: what, Ours: fmt.Sprintf("median %s, max %s", milliseconds(took), milliseconds(rates{slices.Max(took)})),
			Goal: "≤ 2 s", Verdict: verdict(took.median() <= 2), Note: fmt.Sprintf("%s of log, %s of snapshots on disk", mebibytes(log), mebibytes(snapshots)),
		})
	}
}

// crashAndRecover kills and restarts the nodes, and returns the time until all of them return the
// same lookup result as before.
func crashAndRecover(nodes cluster) (time.Duration, error) {
	want, err := sortedLookup(nodes[len(nodes)-1].http)
	if err != nil {
		return 0, err
	}
	for _, n := range nodes {
		n.Kill()
	}
	begun := time.Now()
	for _, n := range nodes {
		if err := n.Start(); err != nil {
			return 0, err
		}
	}
	for _, n := range nodes {
		err := eventually(n.id+" returns the same lookup result as before", func() error {
			if err := n.Alive(); err != nil {
				return err
			}
			got, err := sortedLookup(n.http)
			if err != nil {
				return err
			}
			if got != want {
				return fmt.Errorf("%s returned %s; want %s", n.id, got, want)
			}
			return nil
		})
		if err != nil {
			return 0, err
		}
	}
	return time.Since(begun), nil
}

// sortedLookup returns the response to lookupTarget with its nsqds sorted. Their order changes over time, because
// the simulated nsqds send no PING, and a member lists silent nsqds last ("Order of nsqds" in the manual).
func sortedLookup(addr string) (string, error) {
	var result struct {
		Channels  []string          `json:"channels"`
		Producers []json.RawMessage `json:"producers"`
	}
	if err := getJSON(addr, lookupTarget, &result); err != nil {
		return "", err
	}

	slices.SortFunc(result.Producers, func(a, b json.RawMessage) int { return bytes.Compare(a, b) })
	text, err := json.Marshal(result)
	return string(text), err
}

// diskUse returns the sizes of the log and of the snapshots.
func (n *node) diskUse() (log, snapshots int64, err error) {
	err = filepath.WalkDir(n.data, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil // a snapshot that was replaced meanwhile
		}
		info, err := d.Info()
		if err != nil {
			return nil
		}
		if strings.HasPrefix(path, filepath.Join(n.data, "snapshots")) {
			snapshots += info.Size()
		} else {
			log += info.Size()
		}
		return nil
	})
	return log, snapshots, err
}

func mebibytes(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }
