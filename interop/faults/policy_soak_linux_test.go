//go:build long

package faults

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	"nsqraft/internal/testing/shipped"
	"nsqraft/interop/internal/harness"
)

var (
	soakDuration = flag.Duration("soak", 30*time.Minute, "duration of the load in TestSoak; -timeout must be longer")
	soakSeed     = flag.Uint64("soak-seed", 0, "seed that selects the faults of TestSoak (default: a random one)")
)

// A soak is a policyWorkload with consumer churn and faults. Its first nsqd, its first member and its
// nsqadmin are never restarted, so that their leaks accumulate.
type soak struct {
	*policyWorkload
	admin   *adminLoad
	rng     *rand.Rand
	samples []map[series]float64
	churns  int

	failoverDelay time.Duration
}

// A soakFault returns when the affected processes run again, or are replaced.
type soakFault struct {
	name  string
	apply func(*soak)
}

var soakFaults = []soakFault{
	{"host loss", func(s *soak) {
		b := s.restartable()
		s.loseHost(b)
		time.Sleep(s.failoverDelay)
		s.replaceHost(b)
	}},
	{"nsqd crash", func(s *soak) { b := s.restartable(); s.end(b, b.Kill); s.pause(); b.start() }},
	{"nsqd restart", func(s *soak) { b := s.restartable(); s.end(b, b.MustStop); b.start() }},
	{"nsqd freeze", func(s *soak) {
		b := s.running()[s.rng.IntN(3)]
		b.Halt()
		s.pause()
		b.MustSignal(syscall.SIGCONT)
	}},
	{"leader kill", func(s *soak) {
		leader := s.registry.Nodes[1+s.rng.IntN(2)]
		s.registry.Lead(leader)
		leader.Kill()
		s.registry.Leader()
		s.startRegistry()
	}},
	{"quorum loss", func(s *soak) {
		s.registry.Nodes[1].Kill()
		s.registry.Nodes[2].Kill()
		s.awaitProgress()
		s.startRegistry()
	}},
}

// TestSoak runs replication, all policies, consumer churn and a fault every minute. The ledger must
// balance, and the use of resources must level off. A short run has faults more often, so that each
// occurs. The seed repeats the faults, but not their timing.
func TestSoak(t *testing.T) {
	if deadline, ok := t.Deadline(); ok && time.Until(deadline) < *soakDuration+4*time.Minute {
		t.Fatalf("-soak=%v needs a longer -timeout, such as %v", *soakDuration, *soakDuration+10*time.Minute)
	}
	seed := cmp.Or(*soakSeed, rand.Uint64())
	t.Logf("-soak=%v -soak-seed=%d", *soakDuration, seed)
	s := newSoak(t, seed)
	s.awaitMore("rejected jobs", jobRejected, 1)

	rounds := max(len(soakFaults), int(*soakDuration/time.Minute))
	var deck []soakFault // each fault occurs once before any repeats
	for round, begun := 1, time.Now(); round <= rounds; round++ {
		if len(deck) == 0 {
			deck = slices.Clone(soakFaults)
			s.rng.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		}
		t.Logf("%v: fault %d, %s", time.Since(begun).Round(time.Second), round, deck[0].name)
		s.settle()
		deck[0].apply(s)
		deck = deck[1:]
		s.awaitRecovery()
		s.awaitProgress()
		s.changePolicy(round)
		s.redrive()
		s.runUntil(begun.Add(*soakDuration * time.Duration(round) / time.Duration(rounds)))
	}
	t.Logf("%d faults, %d policy changes, %d consumer changes", rounds, rounds, s.churns)
	s.admin.finish()
	s.wantLevel()
	s.balance()
}

// newSoak starts the workload with the flags and default policies of deploy/production.
func newSoak(t *testing.T, seed uint64) *soak {
	settings, err := shipped.Read(shipped.Production)
	if err != nil {
		t.Fatal(err)
	}
	delay, err := time.ParseDuration(settings.NSQD.Value("takeover-after"))
	if err != nil {
		t.Fatal(err)
	}

	workload := newPolicyWorkload(t, settings.NSQD.Portable(), settings.Policies)
	return &soak{
		policyWorkload: workload,
		admin:          startAdminLoad(t, workload.registry),
		rng:            rand.New(rand.NewPCG(seed, 0)),
		failoverDelay:  delay,
	}
}

// restartable returns a running nsqd other than the first.
func (s *soak) restartable() *broker { return s.running()[1+s.rng.IntN(2)] }

// pause waits for a random time, which is long enough for a failover in half of the calls.
func (s *soak) pause() { time.Sleep(time.Duration(s.rng.Int64N(int64(2 * s.failoverDelay)))) }

// changePolicy makes every nsqd apply a new revision. The policy matches all orders, but its limit is
// never reached.
func (s *soak) changePolicy(round int) {
	s.registry.MustNSQCtl(fmt.Sprintf("policy update orders* --max-depth=%d --yes", 10_000_000+round))
	for _, b := range s.running() {
		s.registry.AwaitPolicies(b.NSQD)
	}
}

// runUntil changes a consumer, replaces ephemeral channels and takes a sample every two seconds, and at least once.
func (s *soak) runUntil(end time.Time) {
	for again := true; again; again = time.Now().Before(end) {
		s.churn()
		s.admin.step(s.running()[0])
		time.Sleep(min(2*time.Second, time.Until(end)))
		s.wantWithinLimit()
		s.sample()
	}
}

// churn replaces one consumer. Meanwhile, another one disconnects with a message in flight.
func (s *soak) churn() {
	queues := slices.Sorted(maps.Keys(finishedAs))
	queue := queues[s.churns%len(queues)]
	s.churns++
	if s.consumers[queue] != nil {
		s.stopConsumer(queue)
		if queue == "jobs/work" {
			return // it fills up until its next turn
		}
	}
	c, err := harness.DialV2(s.running()[s.churns/len(queues)%3].TCP)
	s.must(err)
	defer c.Close()
	s.must(c.Do("SUB " + strings.Replace(queue, "/", " ", 1) + "\nRDY 5\n"))
	c.Next(300 * time.Millisecond) // the channel may stay empty
	s.startConsumer(queue)
}

// A resource is a measure that must stop growing. Its level in the last third of the run may exceed that
// in the middle third by the factor growth plus slack. The first third is the warm-up.
type resource struct {
	name          string
	metric        string // empty for the size of the data directory
	unit          float64
	growth, slack float64
	warmUp        time.Duration // a run whose first third is shorter only reports the level
}

var resources = []resource{
	{"resident MiB", "process_resident_memory_bytes", 1 << 20, 1.1, 16, 5 * time.Minute},
	{"heap goal MiB", "go_memstats_next_gc_bytes", 1 << 20, 1, 20, 5 * time.Minute}, // twice the live heap, which includes a fixed ballast
	{"goroutines", "go_goroutines", 1, 1, 8, time.Minute},
	{"file descriptors", "process_open_fds", 1, 1, 8, time.Minute},
	{"disk MiB", "", 1 << 20, 1.2, 16, 5 * time.Minute},
}

// A series is the use of a resource by a group of processes.
type series struct{ group, resource string }

// Replicas and the leadership move between processes, so only the sums must level off. A leak in a
// process that is never restarted also raises the sum.
const (
	allNSQDs    = "all nsqds"
	allMembers  = "all members"
	firstNSQD   = "first nsqd"
	firstMember = "first member"
	nsqadmin    = "nsqadmin"
)

func (s *soak) sample() {
	sample := make(map[series]float64)
	add := func(address, data string, isFirst bool, all, first string) {
		metrics := harness.MustSend(s.t, "GET", address, "/metrics", "")
		for _, r := range resources {
			value := s.measure(r, metrics, data) / r.unit
			sample[series{all, r.name}] += value
			if isFirst {
				sample[series{first, r.name}] = value
			}
		}
	}
	for i, b := range s.running() {
		add(b.HTTP, b.data, i == 0, allNSQDs, firstNSQD)
	}
	for i, n := range s.registry.Nodes {
		add(n.HTTP, n.Data, i == 0, allMembers, firstMember)
	}
	add(s.admin.address, "", false, nsqadmin, "") // it has no data directory
	s.samples = append(s.samples, sample)
}

func (s *soak) measure(r resource, metrics, data string) float64 {
	if r.metric == "" {
		return float64(treeSize(data))
	}
	_, rest, _ := strings.Cut(metrics, "\n"+r.metric+" ")
	text, _, _ := strings.Cut(rest, "\n")
	value, err := strconv.ParseFloat(text, 64)
	if err != nil {
		s.t.Fatalf("metric %s: %v", r.metric, err)
	}
	return value
}

// treeSize returns the total size of the files under dir. It ignores files that vanish meanwhile.
func treeSize(dir string) (total int64) {
	filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			if info, err := entry.Info(); err == nil {
				total += info.Size()
			}
		}
		return nil
	})
	return total
}

// levels returns the mean of a series in each third of the samples, and its maximum.
func (s *soak) levels(of series) (thirds [3]float64, peak float64) {
	for i := range thirds {
		part := s.samples[i*len(s.samples)/3 : (i+1)*len(s.samples)/3]
		for _, sample := range part {
			thirds[i] += sample[of] / float64(len(part))
			peak = max(peak, sample[of])
		}
	}
	return thirds, peak
}

// wantLevel logs the use of resources, and fails the test if one keeps growing.
func (s *soak) wantLevel() {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	groups := []string{allNSQDs, firstNSQD, allMembers, firstMember, nsqadmin}
	io.WriteString(table, "\t"+strings.Join(groups, "\t"))
	for _, r := range resources {
		io.WriteString(table, "\n"+r.name)
		for _, group := range groups {
			level, peak := s.levels(series{group, r.name})
			fmt.Fprintf(table, "\t%.0f %.0f %.0f (%.0f)", level[0], level[1], level[2], peak)
			isSum := group != firstNSQD && group != firstMember
			if limit := level[1]*r.growth + r.slack; isSum && *soakDuration >= 3*r.warmUp && level[2] > limit {
				s.t.Errorf("%s of %s has not levelled off: %.1f in the last third, limit %.1f", r.name, group, level[2], limit)
			}
		}
	}
	table.Flush()
	s.t.Logf("mean in each third of the run (and peak), from %d samples:\n%s", len(s.samples), &text)
}
