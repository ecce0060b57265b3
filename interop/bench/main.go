package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/capped"
	"nsqraft/interop/outage"
)

// options are the flags.
type options struct {
	rows       string
	match      *regexp.Regexp // nil: all
	running    string
	baseline   string
	recheck    bool
	merge      bool
	list       bool
	publish    bool
	out        string
	dir        string
	binary     string
	stock      string
	nsqdBinary string
	stockNSQD  string
	nsqctl     string
	peers      []string
	etcd       string
	rabbitMQ   string
	operations int
	stopped    int
	turns      int
	window     time.Duration
	clients    int
	nsqds      int
	channels   int
	storm      int
	kills      int
	stops      int
	million    int
	day        int
	profiles   string
	keep       bool
	bare       string
}

// defaultTurns is the default of -turns.
const defaultTurns = 5

const helpIntro = `bench compares the performance of nsqraft with upstream NSQ on this machine.
It prints a table of results and also writes it to bench.md and bench.json.

Examples:
  make bench BENCH='-rows=services -match=2500'
  make bench BENCH=-rows=all
  make bench BENCH=-baseline=/opt/nsqraft-0.12.0/bin
  make bench BENCH='-recheck -turns=9'

Usage of bench:
`

func parseFlags() *options {
	o := &options{peers: allPeers}
	flag.StringVar(&o.rows, "rows", "", "comma-separated benchmark groups to run, or all (default: "+workloadGroups+"; with -recheck: all)")
	flag.StringVar(&o.running, "nsqd-http-address", "", "run only the services workload, on the running nsqds with these comma-separated HTTP `addresses`; it creates the topics bench-0 to bench-49")
	flag.Func("match", "measure only the rows whose name matches this regular `expression`, and write partial.md and partial.json", func(text string) (err error) {
		o.match, err = regexp.Compile(text)
		return err
	})
	flag.StringVar(&o.baseline, "baseline", "", "also compare every row with the nsqd and nsqlookupd of an earlier release in this directory")
	flag.BoolVar(&o.recheck, "recheck", false, "compare only the losses in bench.json with the baseline again, for -turns rounds, and write recheck.md and recheck.json")
	flag.BoolVar(&o.merge, "merge", false, "keep the results of the other groups in bench.json")
	flag.BoolVar(&o.list, "list", false, "list the benchmark groups and exit")
	flag.BoolVar(&o.publish, "publish", false, "copy the results of the last run from bench.json into docs/reference/benchmarks.md, docs/reference/benchmark-results.md and README.md, and exit; with -rows, copy only those groups")
	flag.StringVar(&o.out, "out", "../artefacts", "directory for bench.md and bench.json")
	flag.StringVar(&o.dir, "dir", "", "directory for data and logs, on the disk to measure (default: a temporary directory)")
	flag.StringVar(&o.binary, "nsqlookupd", "", "path to nsqraft's nsqlookupd (default: built from the parent directory)")
	flag.StringVar(&o.stock, "stock", "", "path to upstream nsqlookupd (default: built from the version in go.mod)")
	flag.StringVar(&o.nsqdBinary, "nsqd", "", "path to nsqraft's nsqd (default: built from the parent directory)")
	flag.StringVar(&o.stockNSQD, "stock-nsqd", "", "path to upstream nsqd (default: built from the version in go.mod)")
	flag.StringVar(&o.nsqctl, "nsqctl", "", "path to nsqctl (default: built from the parent directory)")
	flag.Func("peers", "comma-separated `products` that the group production compares, or none (default: "+strings.Join(allPeers, ",")+")", func(text string) (err error) {
		o.peers, err = parsePeers(text)
		return err
	})
	flag.StringVar(&o.etcd, "etcd", "etcd", "etcd binary for the registration comparison, which is skipped if etcd is not found")
	flag.StringVar(&o.rabbitMQ, "rabbitmq", "/usr/lib/rabbitmq/bin/rabbitmq-server", "RabbitMQ's start script, for the group production, which omits RabbitMQ if it is not found")
	flag.IntVar(&o.operations, "volume-operations", capped.Basic.Operations, "operations per second of each volume in the group production/capped")
	flag.IntVar(&o.stopped, "stopped-channels", stoppedChannels, "number of channels without a consumer in the groups production/capped and production/provisioned")
	flag.BoolVar(&o.keep, "keep", false, "keep logs and data after a successful run too")
	flag.IntVar(&o.turns, "turns", defaultTurns, "number of alternating rounds for each ratio; except with -recheck, most rows stop after 3")
	flag.DurationVar(&o.window, "window", time.Second, "duration of one run of a load; a workload runs for several windows")
	flag.IntVar(&o.clients, "clients", 16, "number of keep-alive connections for the read load")
	flag.IntVar(&o.nsqds, "nsqds", 200, "number of simulated nsqds that register")
	flag.IntVar(&o.channels, "channels", 100, "number of channels that each simulated nsqd registers")
	flag.IntVar(&o.storm, "storm", 2000, "number of simulated nsqds that reconnect at once")
	flag.IntVar(&o.kills, "kills", 30, "number of times to kill the leader")
	flag.IntVar(&o.stops, "stops", 10, "number of times to stop the leader, to freeze it and to hang its disk")
	flag.IntVar(&o.million, "million", 1_000_000, "number of registrations in the large registry")
	flag.IntVar(&o.day, "day", 40_000, "number of mutations in the log growth benchmark")
	flag.StringVar(&o.profiles, "profiles", "", "directory for CPU and allocation profiles of the nsqds in the group production, and of the members in the groups lookup, topics, register and million (default: no profiling)")
	flag.StringVar(&o.bare, "bare", "", "internal: serve the HTTP response read from standard input at this address")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), helpIntro)
		flag.PrintDefaults()
	}
	flag.Parse()
	return o
}

// A group measures rows that share their daemons.
type group struct {
	name, about string
	measure     func(*bench) error
}

// selectedBy reports whether name, an element of -rows, selects g. For example, "services" selects
// both "services/separate" and "services/shared".
func (g group) selectedBy(name string) bool {
	return g.name == name || strings.HasPrefix(g.name, name+"/")
}

// workloadGroups is the default of -rows.
const workloadGroups = "services,jobs,tenants,firehose,idle"

var groups = []group{
	{"production/shared", "the services workload on three hosts with the production settings, compared with RabbitMQ and JetStream: one publishing connection, and each fsync takes 2 ms longer", sharedConnection.measure},
	{"production/separate", "the production comparison with a connection for each publisher, and no fsync delay", separateConnections.measure},
	{"production/capped", "the production comparison on volumes with limited operations and bytes per second, with working and with stopped consumers", measureCapped},
	{"production/provisioned", "the production comparison with stopped consumers, on volumes with 3,000 operations per second", measureProvisioned},
	{"defaultpolicy", "the services workload on one nsqd with the default policies, compared with no policies", measureDefaultPolicy},
	{"defaults", "variations of the services workload, with the default flags of both nsqds", measureDefaults},
	{"services/separate", "workload: 50 topics with 4 channels each, single PUBs of 1 KB", services.measure},
	{"services/shared", "the services workload with one producer for all publishers", measureSharedServices},
	{"jobs", "workload: 200 KB messages, slow handlers, high max-in-flight", jobs.measure},
	{"tenants", "workload: 1,000 channels with small backlogs, after a restart", tenants.measure},
	{"firehose", "workload: one topic, batches of 200 B messages", measureFirehose},
	{"idle", "delivery latency of the services workload on an idle and a lightly loaded nsqd", measureIdle},
	{"fsyncs", "fsyncs per publish of the services workload with --sync-every=1, when each takes 1 ms longer", measureFsyncsPerPublish},
	{"pipelining", "one producer, a burst, to_nsq and nsqctl pub with --sync-every=1, when each fsync takes 2 ms longer", measurePipelining},
	{"lookup", "/lookup and /nodes on small registries, compared with upstream and a bare handler", measureReads},
	{"topics", "registration throughput when each nsqd has its own topics, compared with three upstream nsqlookupds", measureOwnTopics},
	{"register", "registration throughput when all nsqds share their topics, compared with three upstream nsqlookupds and etcd", measureSharedTopics},
	{"latency", "one REGISTER at a time on an idle cluster", measureLatency},
	{"storm", "all nsqds reconnect at once", measureStorm},
	{"startup", "an nsqd with 1,000 topics, and an upstream nsqd with 1,000 channels, start and register with three nsqlookupds", measureStartup},
	{"kill", "leader killed (kill -9)", measureKills},
	{"stop", "leader stopped (SIGTERM)", measureStops},
	{"pause", "leader unresponsive, as on a dead host (SIGSTOP)", measurePauses},
	{"hang", "the leader's disk hangs", measureHangs},
	{"million", "a million registrations: lookup, memory, restart, unit costs", measureMillion},
	{"connections", "cost of an idle cluster, an idle connection and a PING", measureConnections},
	{"special", "nsqd: go-nsq with TLS, a large memory queue, deferred messages and shutdown, compared with upstream", measureSpecial},
	{"nsqd", "nsqd: throughput, latency, memory and CPU, compared with upstream", measureNSQD},
	{"singles", "nsqd: throughput and CPU cost of single publishes", measureSingles},
	{"copies", "message replication: --copies=2 compared with --copies=1", measureCopies},
	{"resync", "message replication: time and bytes until in sync after a restart, with twice -million messages queued", measureResync},
	{"outage/hosts", "host failures as an application sees them, with HAProxy and the recommended go-nsq settings", measureOutages},
	{"outage/zones", "the loss of each of three zones, with round trips of 2 and 60 ms between them", measureZoneLosses},
	{"outage/restarts", "a reboot and a rolling restart, with a large backlog and busy handlers", measurePlannedRestarts},
	{"untuned", "host failures with the default go-nsq settings and no proxy", measureUntunedOutages},
	{"growth", "growth of the log and snapshots; costs at 1, 10 and 100 times the workload size", measureGrowth},
}

// bench is one run.
type bench struct {
	*options
	report   *report
	suspects map[string][]string // with -recheck: the trials to run, by group
	group    string              // name of the running group
	failed   bool                // something could not be measured
	procs    []*host.Process
	held     []*nsqd // simulated nsqds that stay connected
	temp     string  // this run's directory
	paths    int     // number of paths allocated in temp

	countFsyncs bool // the host supports an fsyncCounter
}

func main() {
	outage.RunIfChild()
	isolatedSite.RunIfChild()
	o := parseFlags()
	if o.bare != "" {
		if err := serveBare(o.bare, os.Stdin); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	if o.list {
		for _, g := range groups {
			fmt.Printf("%-23s %s\n", g.name, g.about)
		}
		return
	}
	if o.publish {
		if err := publishResults(o); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	if o.running != "" {
		if err := runOnCluster(o.running, o.window); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	failed, err := run(o)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	if failed || err != nil {
		os.Exit(1)
	}
}

// run measures the chosen groups and writes the table after each one, so that an interrupted
// run leaves partial results. failed is true if a row could not be measured.
func run(o *options) (failed bool, err error) {
	chosen, err := o.chosenGroups()
	if err != nil {
		return false, err
	}
	b, err := newBench(o)
	if err != nil {
		return false, err
	}
	if b.temp, err = os.MkdirTemp(o.dir, "nsqbench"); err != nil {
		return false, err
	}
	defer func() {
		b.killAll()
		if failed || b.keep {
			fmt.Fprintln(os.Stderr, "logs and data were kept in", b.temp)
			return
		}
		os.RemoveAll(b.temp)
	}()
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt, syscall.SIGTERM)
	go func() {
		<-interrupted
		b.unmount()
		os.RemoveAll(b.temp)
		os.Exit(1) // the daemons exit with this process
	}()

	if err := b.build(); err != nil {
		return false, err
	}
	if err := b.report.describe(b.binary, b.temp); err != nil {
		return false, err
	}
	for _, g := range chosen {
		if b.recheck && b.suspects[g.name] == nil {
			continue
		}
		b.measure(g)
		if err := b.report.write(o.out, o.outputName()); err != nil {
			return b.failed, err
		}
		runtime.GC() // the next group does not pay for this one's garbage
	}
	fmt.Print(b.report.markdown())
	return b.failed, nil
}

// outputName returns the name of the result files. A run of single rows does not replace the
// results that -publish and -recheck read.
func (o *options) outputName() string {
	switch {
	case o.recheck:
		return "recheck"
	case o.match != nil:
		return "partial"
	}
	return "bench"
}

// newBench checks the options, and reads the earlier results that they refer to.
func newBench(o *options) (*bench, error) {
	if o.turns < 1 {
		return nil, fmt.Errorf("-turns=%d: at least 1 round is required", o.turns)
	}
	if o.merge && o.outputName() != "bench" {
		return nil, errors.New("-merge replaces whole groups, so it cannot be combined with -match or -recheck")
	}
	b := &bench{options: o, report: newReport()}
	if o.merge || o.recheck {
		last, err := readReport(o.out)
		switch {
		case o.merge && errors.Is(err, os.ErrNotExist):
		case err != nil:
			return nil, err
		case o.merge:
			b.report = last
		case last.Baseline == "":
			return nil, errors.New("-recheck: the last run had no baseline; run make bench BENCH=-baseline=DIRECTORY first")
		default:
			b.suspects, o.baseline = last.suspects(), cmp.Or(o.baseline, last.Baseline)
		}
	}
	if o.baseline == "" {
		return b, nil
	}
	for _, name := range []string{"nsqd", "nsqlookupd"} {
		if _, err := exec.LookPath(filepath.Join(o.baseline, name)); err != nil {
			return nil, fmt.Errorf("-baseline: %w", err)
		}
	}
	b.report.Baseline = o.baseline
	return b, nil
}

// measure runs one group, and replaces its results in the report. An error or a panic ends only
// that group.
func (b *bench) measure(g group) {
	begun := time.Now()
	fmt.Fprintf(os.Stderr, "%s: %s\n", g.name, g.about)
	b.group = g.name
	b.report.forget(g.name)
	defer func() {
		if cause := recover(); cause != nil {
			b.fail(g.about, fmt.Errorf("panic: %v\n%s", cause, debug.Stack()))
		}
		b.killAll()
		fmt.Fprintf(os.Stderr, "%s: done in %v\n", g.name, time.Since(begun).Round(time.Second))
	}()
	if err := g.measure(b); err != nil {
		b.fail(g.about, err)
		return
	}
	b.report.Complete = append(b.report.Complete, g.name)
}

// chosenGroups returns the groups that -rows selects.
func (o *options) chosenGroups() ([]group, error) {
	if o.rows == "all" || (o.rows == "" && o.recheck) {
		return groups, nil
	}
	names := cmp.Or(o.rows, workloadGroups)
	wanted := strings.Split(names, ",")
	for _, name := range wanted {
		if !slices.ContainsFunc(groups, func(g group) bool { return g.selectedBy(name) }) {
			return nil, fmt.Errorf("-rows=%s: unknown group %q; list the groups with -list", names, name)
		}
	}
	return slices.DeleteFunc(slices.Clone(groups), func(g group) bool { return !slices.ContainsFunc(wanted, g.selectedBy) }), nil
}

// build builds both nsqlookupds, statically linked as in a release, unless flags provide them.
func (b *bench) build() error {
	return errors.Join(b.buildProgram(&b.binary, "nsqlookupd", "..", "./cmd/nsqlookupd"),
		b.buildProgram(&b.stock, "stock-nsqlookupd", ".", "github.com/nsqio/nsq/apps/nsqlookupd"))
}

// buildProgram builds a package of the module in dir as the file name, and sets path to that file. It does
// nothing if path is already set.
func (b *bench) buildProgram(path *string, name, dir, pkg string) error {
	if *path != "" {
		return nil
	}
	*path = filepath.Join(b.temp, name)
	return host.Build(dir, *path, pkg)
}
