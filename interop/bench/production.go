package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"nsqraft/internal/testing/shipped"
	"nsqraft/interop/outage"
)

// The products in the group production.
const ourProduct, rabbitMQ, jetStream = "nsqraft", "RabbitMQ", "JetStream"

var allPeers = []string{rabbitMQ, jetStream}

// A peer stores peerCopies of a message. Every product must sync syncedCopies before it acknowledges.
const peerCopies, syncedCopies = 3, 2

// A productionCase holds the conditions under which all products run.
type productionCase struct {
	shared     bool          // the publishers use one connection
	fsyncDelay time.Duration // added to each fsync
	goal       float64       // the lowest acceptable throughput, relative to the faster peer
}

var (
	sharedConnection    = productionCase{shared: true, fsyncDelay: networkVolumeDelay, goal: 4}
	separateConnections = productionCase{goal: 3}
)

// The figures of the two loads.
var (
	saturatedMetrics = slices.Concat([]metric{throughputMetric}, latencyMetrics, []metric{cpuMetric, memoryMetric})
	lightMetrics     = slices.Concat([]metric{throughputMetric}, publishLatencyMetrics, latencyMetrics, []metric{coreShareMetric, fsyncsPerPublishMetric})

	productionFigures = slices.Concat(figuresOf("Saturated", saturatedMetrics), figuresOf(lightLoad, lightMetrics))
)

// parsePeers parses the value of -peers.
func parsePeers(list string) (peers []string, err error) {
	if list == "none" {
		return nil, nil
	}
	for name := range strings.SplitSeq(list, ",") {
		i := slices.IndexFunc(allPeers, func(peer string) bool { return strings.EqualFold(peer, name) })
		if i < 0 || slices.Contains(peers, allPeers[i]) {
			return nil, fmt.Errorf("unknown or repeated peer %q; use %s or none", name, strings.Join(allPeers, ", "))
		}
		peers = append(peers, allPeers[i])
	}
	return peers, nil
}

// measure runs the services workload on the cluster of deploy/production and on its peers.
func (c productionCase) measure(b *bench) error {
	_, countErr := fsyncTracepoint(b.temp)
	if err := cmp.Or(outage.Available(), countErr); err != nil {
		b.report.add(row{Group: b.group, What: "Production", Verdict: notMeasured, Note: err.Error()})
		return nil
	}
	settings, err := shipped.Read(shipped.Production)
	if err := cmp.Or(err, b.buildNSQDs(), b.buildNSQCtl()); err != nil {
		return err
	}
	peers, err := b.productionPeers()
	if err != nil {
		return err
	}

	if err := b.addFsyncTime(c.fsyncDelay); err != nil {
		return err
	}

	versions := make(map[side]string)
	o, ok := b.try(trial{
		name: "Production", figures: productionFigures, ours: side{name: ourProduct, bin: b.nsqdBinary}, peers: peers, rounds: usualRounds,
		measure: func(s side) ([]float64, error) {
			result, err := b.runSite(siteRun{Shared: c.shared}, c.fsyncDelay, s)
			versions[s] = result.Version
			return result.Figures, err
		},
	})
	if !ok {
		return nil
	}

	var copies []string
	for _, s := range peers {
		copies = append(copies, fmt.Sprintf("%s %s: %d / %d", s.name, versions[s], peerCopies, syncedCopies))
	}
	b.report.add(row{
		Group: b.group, What: "Copies: stored / required for an acknowledgement",
		Ours: settings.NSQD.Value("copies") + " / " + settings.NSQD.Value("copies-required"), Peer: strings.Join(copies, "; "),
	})
	b.report.add(c.rows(b.group, o, peers)...)
	return nil
}

// productionPeers returns the sides of -peers. It reports and omits a peer that is not installed.
func (b *bench) productionPeers() (peers []side, err error) {
	if slices.Contains(b.peers, rabbitMQ) {
		if script, err := exec.LookPath(b.rabbitMQ); err == nil {
			peers = append(peers, side{name: rabbitMQ, bin: script})
		} else {
			note := b.rabbitMQ + " was not found; install Debian's rabbitmq-server, or set -rabbitmq"
			b.report.add(row{Group: b.group, What: "Comparison with RabbitMQ", Verdict: notMeasured, Note: note})
		}
	}
	if slices.Contains(b.peers, jetStream) {
		server, err := b.buildNATS()
		if err != nil {
			return nil, err
		}
		peers = append(peers, side{name: jetStream, bin: server})
	}
	return peers, nil
}

// runSite completes run with the programs of s, and executes it on new hosts. It keeps the logs and data of a failed run.
func (b *bench) runSite(run siteRun, fsyncDelay time.Duration, s side) (siteResult, error) {
	dir, err := filepath.Abs(b.path(s.name + "-site"))
	if err != nil {
		return siteResult{}, err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return siteResult{}, err
	}
	run.Product, run.Dir, run.Window = s.name, dir, b.window
	run.Server, run.NSQLookupd, run.NSQCtl = s.bin, b.binary, b.nsqctl
	if s.baseline {
		run.NSQLookupd = filepath.Join(b.baseline, "nsqlookupd")
	} else if s.name == ourProduct {
		run.Profiles = b.profiles
	}

	syscall.Sync() // the run does not pay for the writeback of a build or of an earlier run

	begun := time.Now()
	var result siteResult
	err = withSlowFsyncs(fsyncDelay, func() (err error) {
		result, err = run.execute()
		return err
	})
	if err != nil {
		return result, err
	}
	fmt.Fprintf(os.Stderr, "  %v: %v in a run of %v\n", s, rates(result.Figures[:1]), time.Since(begun).Round(time.Second))
	if !b.keep {
		os.RemoveAll(dir) // the next run does not pay for writing this one's cached data
	}
	return result, nil
}

// rows compares the productionFigures with the peers.
func (c productionCase) rows(group string, o outcome, peers []side) []row {
	return peerRows(group, productionFigures, map[string]float64{productionFigures[0].what: c.goal}, o, peers)
}

// peerRows compares each figure with the best peer of each round. goals holds the worst acceptable
// ratios, by the name of the figure. They yield a verdict only if all peers were measured.
func peerRows(group string, figures []figure, goals map[string]float64, o outcome, peers []side) (rows []row) {
	for n, f := range figures {
		r := row{Group: group, What: f.what, Ours: f.show(o.ours[n])}
		if len(peers) > 0 {
			ratio := ratioOf(o.ours[n], o.bestOfPeers(n, f.smaller), f.smaller)
			var results []string
			for i, s := range peers {
				results = append(results, s.name+" "+f.show(ratio.inMedianRound(o.peers[i][n])))
			}
			r.Ours, r.Peer = f.show(ratio.inMedianRound(o.ours[n])), strings.Join(results, "; ")
			r.Ratio, r.Worse = ratio.String(), worse(ratio.median(), f.smaller)
			if goal, ok := goals[f.what]; ok && len(peers) == len(allPeers) {
				r.Goal, r.Verdict = f.ratioVerdict(ratio.median(), goal)
			}
		}
		rows = append(rows, r)
	}
	return rows
}

// bestOfPeers returns the peers' best result of figure n in each round. o must have a peer.
func (o outcome) bestOfPeers(n int, smaller bool) rates {
	best := slices.Clone(o.peers[0][n])
	for _, peer := range o.peers[1:] {
		for round, result := range peer[n] {
			if (result < best[round]) == smaller {
				best[round] = result
			}
		}
	}
	return best
}

// ratioVerdict returns the Goal and the Verdict of a row.
func (f figure) ratioVerdict(ratio, goal float64) (string, string) {
	if f.smaller {
		return fmt.Sprint("≤ ", goal), verdict(ratio <= goal)
	}
	return fmt.Sprint("≥ ", goal), verdict(ratio >= goal)
}
