package replica

import (
	"context"
	"flag"
	"fmt"
	"hash/crc32"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/testing/seeded"
)

var (
	linkSeeds = flag.Int("links.seeds", 3, "number of random patterns of broken links of each kind")
	linksAll  = flag.Bool("links.all", false, "test all 192 combinations of pattern and leader among three members")
)

const (
	// recoveryLimit is the time within which a connected majority must work again.
	recoveryLimit = 5 * time.Second
	// workLimit is the time that a working member gets for a write and a read.
	workLimit = 200 * time.Millisecond
	// smallPacket is the largest write that passes an MTU black hole.
	smallPacket = 1399
)

// A linkFault breaks the link between two members, which are given by their positions in
// testCluster.ids.
type linkFault struct {
	from, to  int
	largeOnly bool // an MTU black hole; otherwise all connections in that direction are dropped
}

type faultPattern []linkFault

func (p faultPattern) String() string {
	names := []string{"faults"}
	for _, f := range p {
		names = append(names, fmt.Sprintf("n%d%sn%d", f.from+1, map[bool]string{false: "-x-", true: "-mtu-"}[f.largeOnly], f.to+1))
	}
	return strings.Join(names, ",")
}

// allLinks returns a fault for each link among n members.
func allLinks(n int) (all faultPattern) {
	for from := range n {
		for to := range n {
			if from != to {
				all = append(all, linkFault{from: from, to: to})
			}
		}
	}
	return all
}

// subset returns the faults whose bit is set in mask.
func (p faultPattern) subset(mask int) (some faultPattern) {
	for i, f := range p {
		if mask>>i&1 == 1 {
			some = append(some, f)
		}
	}
	return some
}

// majorities returns the smallest majorities of n members whose links all work, as bit sets.
func (p faultPattern) majorities(n int) (sets []uint) {
	for set := range uint(1) << n {
		if bits.OnesCount(set) == n/2+1 && !slices.ContainsFunc(p, func(f linkFault) bool { return set>>f.from&(set>>f.to)&1 == 1 }) {
			sets = append(sets, set)
		}
	}
	return sets
}

func (c *testCluster) breakLinks(p faultPattern) {
	for _, f := range p {
		if f.largeOnly {
			c.net.DropLarge(c.ids[f.from], c.ids[f.to], smallPacket)
		} else {
			c.net.Block(c.ids[f.from], c.ids[f.to])
		}
	}
}

// elect makes the member id the leader.
func (c *testCluster) elect(id string) *testNode {
	c.t.Helper()
	c.eventually(10*time.Second, "%s is the leader", func() bool {
		return c.leader().Transfer(c.t.Context(), id) == nil && c.leader().id == id
	}, id)
	return c.nodes[id]
}

// awaitIdleProbes waits until the probes of a new cluster are at their idle interval, where faults
// take longest to detect. It returns at a random point of that interval.
func awaitIdleProbes(t *testing.T) {
	rng := seeded.Rand(t, uint64(crc32.ChecksumIEEE([]byte(t.Name()))), 0) // each test has its own point
	time.Sleep(2*linkTick + hurryPeriod + randomDuration(rng, idleProbeInterval))
}

// randomDuration returns a duration from 0 up to, but not including, limit.
func randomDuration(rng *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(limit)))
}

// works reports whether the member commits a write that needs a large packet, and then serves a
// consistent read that includes it, within workLimit.
func (c *testCluster) works(n *testNode) bool {
	ctx, cancel := context.WithTimeout(c.t.Context(), workLimit)
	defer cancel()
	n.serial++
	session, nsqd := n.NewSession(), nsqdNamed(fmt.Sprintf("nsqd-%s-%d", n.id, n.serial))
	nsqd.Hostname = strings.Repeat("h", smallPacket)
	n.sessions.hold(session, true)
	if result, err := n.do(ctx, fsm.OpenSession(session.Serial, nsqd)); err != nil || result != fsm.ResultOK {
		return false
	}
	v, err := n.Consistent(ctx)
	return err == nil && v.Session(session) != nil
}

// working returns the members that work, as a bit set.
func (c *testCluster) working() (set uint) {
	var wg sync.WaitGroup
	works := make([]bool, len(c.ids))
	for i, id := range c.ids {
		wg.Go(func() { works[i] = c.nodes[id].up && c.works(c.nodes[id]) })
	}
	wg.Wait()
	for i, ok := range works {
		if ok {
			set |= 1 << i
		}
	}
	return set
}

// newestTerm returns the latest term in which a member knows a leader.
func (c *testCluster) newestTerm() (term uint64) {
	for _, n := range c.nodes {
		if known, _ := n.quorum.knownLeader(); n.up && known {
			term = max(term, n.raft.CurrentTerm())
		}
	}
	return term
}

// survives breaks the links, and checks that connected majorities work within recoveryLimit: every one
// among three members, and at least one among more. The leader must not change afterwards.
func (c *testCluster) survives(p faultPattern) {
	c.t.Helper()
	c.breakLinks(p)
	began := time.Now()
	c.working() // leaves unreplicated entries in some logs
	time.Sleep(recoveryLimit - workLimit - time.Since(began))
	term, working := c.newestTerm(), c.working()
	majorities := p.majorities(len(c.ids))
	failed := slices.DeleteFunc(slices.Clone(majorities), func(set uint) bool { return set&working == set })
	if len(failed) > 0 && (len(c.ids) == 3 || len(failed) == len(majorities)) {
		c.t.Errorf("after %v, the members %05b work; want the connected majorities %05b (n1 is the last bit)", recoveryLimit, working, majorities)
	}
	if len(majorities) == 0 {
		// No service is promised, but the cluster must recover.
		c.net.Heal()
		c.eventually(recoveryLimit, "all members work after the repair", func() bool { return bits.OnesCount(c.working()) == len(c.ids) })
		return
	}
	time.Sleep(2 * moveDelay)
	if now := c.newestTerm(); now != term {
		c.t.Errorf("the term changed from %d to %d after the cluster had recovered", term, now)
	}
}

func runPattern(t *testing.T, members int, leader string, p faultPattern) {
	t.Run(fmt.Sprintf("leader=%s,%v", leader, p), func(t *testing.T) {
		t.Parallel()
		inCluster(t, members, func(_ *testing.T, c *testCluster) {
			c.elect(leader)
			awaitIdleProbes(c.t)
			c.survives(p)
		})
	})
}

// shape returns a value that is equal for two patterns of three members if renaming the members turns
// one pattern and its leader into the other.
func (p faultPattern) shape(leader int) int {
	var shapes [2]int
	for _, f := range p {
		from, to := (f.from+3-leader)%3, (f.to+3-leader)%3
		shapes[0] |= 1 << (3*from + to)
		shapes[1] |= 1 << (3*((3-from)%3) + (3-to)%3) // with the followers swapped
	}
	return min(shapes[0], shapes[1])
}

// The 64 patterns with each of three leaders have 36 different shapes. Without -links.all, the test
// and its twin together run one combination of each shape.
func TestConnectedMajorityWorksInEveryPatternOfThreeMembers(t *testing.T) {
	testPatternsOfThreeMembers(t, sampleCases)
}

func testPatternsOfThreeMembers(t *testing.T, set caseSet) {
	t.Parallel()
	all, shapes := allLinks(3), make(map[int]bool)
	for mask := range 1 << len(all) {
		for leader, id := range []string{"n1", "n2", "n3"} {
			p := all.subset(mask)
			selected := !shapes[p.shape(leader)] && set.has(len(shapes), 4)
			if selected || (*linksAll && set == sampleCases) {
				runPattern(t, 3, id, p)
			}
			shapes[p.shape(leader)] = true
		}
	}
	if len(shapes) != 36 {
		t.Errorf("the patterns have %d shapes, want 36", len(shapes))
	}
}

// randomPattern returns a pattern that leaves a connected majority. The given share of its faults are
// MTU black holes.
func randomPattern(rng *rand.Rand, members int, blackHoles float64) faultPattern {
	for {
		var p faultPattern
		share := 0.1 + 0.5*rng.Float64()
		for _, f := range allLinks(members) {
			f.largeOnly = rng.Float64() < blackHoles
			if rng.Float64() < share {
				p = append(p, f)
			}
		}
		// Faults that spare the leader, n1, test little.
		if len(p.majorities(members)) > 0 && slices.ContainsFunc(p, func(f linkFault) bool { return f.from == 0 || f.to == 0 }) {
			return p
		}
	}
}

func TestConnectedMajorityWorksInRandomPatterns(t *testing.T) { testRandomPatterns(t, sampleCases) }

func testRandomPatterns(t *testing.T, set caseSet) {
	t.Parallel()
	for _, tt := range []struct {
		name       string
		members    int
		blackHoles float64
	}{
		{"five members", 5, 0},
		{"five members with black holes", 5, 0.6},
		{"three members with black holes", 3, 0.8},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for seed := range *linkSeeds {
				if set.has(seed, 3) {
					runPattern(t, tt.members, "n1", randomPattern(seeded.Rand(t, uint64(seed), 39), tt.members, tt.blackHoles))
				}
			}
		})
	}
}
