//go:build invariants

package simulation

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/testing/seeded"
	"nsqraft/internal/testing/shipped"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// A config is the set of features that a seed enables.
type config struct {
	Opening        string
	Profile        shipped.Profile // empty for random flags
	Hosts          int
	ThreeMembers   bool // the registry is a cluster; only scripted tests set it
	Replicated     bool
	Required       bool // --copies-required=2
	Mixed          bool // the last host runs with --copies=1
	SyncEvery      int64
	MemQueueSize   int64
	MemQueueBytes  int64
	Memory         memoryCycle
	SegmentSize    int64
	TakeoverAfter  time.Duration
	AfterStop      time.Duration // --takeover-after-stop
	SmallDisks     bool
	Latency        simdisk.Latency
	ReportsLost    bool          // see simdisk.Config.ReportsLostBlocks
	CommitInterval time.Duration // of the file system's journal
	LargestBody    int
	HugeBodies     bool // a few bodies have up to hugeBody bytes
	Tenants        int  // further topics, with one channel each

	Locations   []location      // by host; nil without zones; see zones_test.go
	StartDelays []time.Duration // likewise
	RoundTrip   time.Duration   // of the network, during the opening of a run with zones

	CompactThreshold, ParkThreshold int   // see queue.Probe
	LogSize                         int64 // likewise

	Backlog    bool // orders/b has no consumer until the end
	Abandoned  bool // orders/old exists, and has no consumer until the end
	Lagging    bool // the consumers of orders/a are slower than the publishers
	Deferrals  bool
	Requeues   bool
	Flood      bool // see flood_test.go
	Pipelining bool // see pipelining_test.go

	MaxAttempts     bool   // on orders/a
	MaxAge          bool   // on orders/a
	Shared          bool   // MaxAttempts also applies to orders/b; see dead_letters_test.go
	Reject          bool   // on orders/b
	DeadLetterTopic string // of the profile
	DeadLetterLimit bool
	DropOldest      bool // on events/a
	Overflows       bool // publishers exceed that limit

	LateChannel time.Duration // when orders/b is created; see retention_test.go

	MaxIdle time.Duration // of events/idle; 0 if there is no such channel; see idle_test.go

	Graceful    bool // the only faults are the graceful stops of the opening; see planned_test.go
	Actions     []string
	Aftershocks bool // a host that is recovering is lost or loses power
}

// The limits of the policies.
const (
	maxAttempts = 3
	maxAge      = 3 * time.Second
	maxDepth    = 60
)

func newConfig(rng *rand.Rand) config {
	often, half, seldom := func() bool { return rng.IntN(5) > 0 }, func() bool { return rng.IntN(2) == 0 }, func() bool { return rng.IntN(4) == 0 }
	c := config{
		Hosts: 2 + rng.IntN(3), Replicated: often(), SyncEvery: pick[int64](rng, 1, 2500, 2500), MemQueueSize: pick[int64](rng, 0, 0, 20, 1000),
		SegmentSize: pick[int64](rng, 16<<10, 64<<10, 256<<10), TakeoverAfter: pick(rng, 2*time.Second, 5*time.Second),
		SmallDisks: seldom(), Latency: pick(rng, simdisk.SolidState, simdisk.Rotating), LargestBody: pick(rng, 50, 500, 5000),
		Backlog: half(), Abandoned: half(), Lagging: seldom(), Deferrals: half(), Requeues: half(),
		MaxAttempts: half(), MaxAge: seldom(), Reject: seldom(), DeadLetterLimit: seldom(), DropOldest: half(), Overflows: seldom(),
		CommitInterval: 30 * time.Second,
	}
	if c.Replicated {
		c.Required, c.Mixed, c.AfterStop = seldom(), c.Hosts > 2 && seldom(), pick(rng, 0, 15*time.Second)
		c.Aftershocks = half()
	}
	if c.SmallDisks {
		c.LargestBody = 20_000
	}
	for _, a := range plainActions {
		if rng.IntN(3) == 0 && (c.Replicated || !a.needsReplica) {
			c.Actions = append(c.Actions, a.name)
		}
	}
	c.Shared = c.MaxAttempts && often()
	return c
}

// hugeBody exceeds a chunk, a write to a consumer and a read from disk.
const hugeBody = 300_000

// vary makes the choices that the regressions do not have.
func (c *config) vary(seed uint64) opening {
	rng := seeded.Pinned(seed, 4)
	c.CompactThreshold, c.ParkThreshold = pick(rng, 0, 4, 32), pick(rng, 0, 1, 4)
	c.HugeBodies = rng.IntN(6) == 0 && !c.SmallDisks
	c.Tenants = pick(rng, 0, 0, 0, 0, 0, 2, 2, 12)
	for _, a := range aimedActions {
		if rng.IntN(6) == 0 {
			c.Actions = append(c.Actions, a.name)
		}
	}
	c.SyncEvery = pick[int64](rng, 1, 2500, 2500, 2500, 2500, 2500)
	c.CommitInterval = pick(rng, 5*time.Second, 30*time.Second) // the defaults of ext4 and XFS

	c.ReportsLost = seeded.Pinned(seed, 19).IntN(2) == 0
	c.Profile = profileOf(seed)
	if c.Profile != "" {
		c.applyProfile()
	}
	if c.production() && seed/uint64(len(openings))%2 == 1 { // users can set it
		c.AfterStop = shortStopDelay
	}
	if c.Profile == shipped.Packaged && rng.IntN(4) > 0 { // the chart can enable it
		c.disableReplication()
	}

	o := openings[seed%uint64(len(openings))]
	if hasZones(seed) {
		o = zoneOpening(seeded.Pinned(seed, 18))
	}
	if o.run != nil {
		c.Opening = o.name
		o.configure(c)
	}
	if c.SyncEvery == 1 {
		c.LogSize = pick[int64](rng, 0, 4<<10, 64<<10)
		for _, a := range logActions {
			if rng.IntN(2) == 0 {
				c.Actions = append(c.Actions, a.name)
			}
		}
	}
	if c.Graceful {
		c.Actions = nil
	}
	return o
}

func (c *config) disableReplication() {
	c.Replicated, c.Required, c.Mixed, c.Aftershocks, c.AfterStop = false, false, false, false, 0
	c.Hosts = 2 // they are independent
	c.Actions = slices.DeleteFunc(c.Actions, func(name string) bool { return actionNamed(name).needsReplica })
}

func (c config) diskSize(rng *rand.Rand) int64 {
	if c.SmallDisks {
		return pick[int64](rng, 2<<20, 3<<20, 8<<20)
	}
	return 1 << 30
}

func (c config) policies(maxAge time.Duration) (all []policy.Policy) {
	if c.Pipelining {
		all = append(all, policy.Policy{Selector: alwaysFull.selector(), MaxBytes: recordOverhead + serialSize, Overflow: policy.Reject})
	}
	if c.production() {
		return append(all, profiles[c.Profile].policies...)
	}
	source := policy.Policy{Selector: ordersA.selector(), DeadLetterTopic: c.deadLetters().topic}
	if c.MaxAttempts {
		source.MaxAttempts = maxAttempts
	}
	if c.MaxAge {
		source.MaxAge = policy.Duration(maxAge)
	}
	if c.MaxAttempts || c.MaxAge {
		all = append(all, source)
	}
	second := policy.Policy{Selector: ordersB.selector()}
	if c.Reject {
		second.MaxBytes, second.Overflow = int64(maxDepth*c.LargestBody), policy.Reject
	}
	if c.Shared {
		second.MaxAttempts, second.DeadLetterTopic = maxAttempts, c.deadLetters().topic
	}
	if c.Reject || c.Shared {
		all = append(all, second)
	}
	if c.DeadLetterLimit {
		all = append(all, policy.Policy{Selector: c.deadLetters().selector(), MaxDepth: 10, Overflow: policy.Reject})
	}
	if c.DropOldest {
		all = append(all, policy.Policy{Selector: eventsA.selector(), MaxDepth: maxDepth, Overflow: policy.DropOldest})
	}
	if c.MaxIdle > 0 {
		all = append(all, policy.Policy{Selector: eventsIdle.selector(), MaxIdle: policy.Duration(c.MaxIdle)})
		all = append(all, policy.Policy{Selector: unservedIdle.selector(), MaxIdle: policy.Duration(c.MaxIdle)})
	}
	return all
}

// A channel is one of the channels of a run.
type channel struct{ topic, name string }

var (
	ordersA    = channel{"orders", "a"}
	ordersB    = channel{"orders", "b"}
	ordersOld  = channel{"orders", "old"}
	eventsA    = channel{"events", "a"}
	eventsIdle = channel{"events", "idle"}
)

// deadLetterChannel is the name of the channel in the dead-letter topic, and of no other.
const deadLetterChannel = "letters"

// deadLetters returns the channel with the dead letters of orders/a, and with Shared of orders/b. A catch-up sends
// the default topic last.
func (c config) deadLetters() channel {
	return channel{cmp.Or(c.DeadLetterTopic, "unprocessed"), deadLetterChannel}
}

func tenant(n int) channel { return channel{fmt.Sprint("tenant", n), "a"} }

func (c channel) String() string            { return c.topic + "/" + c.name }
func (c channel) selector() policy.Selector { return policy.Selector{Topic: c.topic, Channel: c.name} }

// account returns the channel on whose behalf c holds messages.
func (c channel) account() channel {
	if c.name == deadLetterChannel {
		return ordersA
	}
	return c
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// upTo returns a uniformly distributed duration.
func upTo(rng *rand.Rand, longest time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(longest) + 1))
}

// between returns a duration whose logarithm is uniformly distributed, so that short ones are common.
func between(rng *rand.Rand, shortest, longest time.Duration) time.Duration {
	return time.Duration(float64(shortest) * math.Pow(float64(longest)/float64(shortest), rng.Float64()))
}

// fork returns a generator for another goroutine.
func fork(rng *rand.Rand) *rand.Rand { return seeded.Pinned(rng.Uint64(), rng.Uint64()) }
