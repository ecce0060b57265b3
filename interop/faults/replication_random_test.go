package faults

import (
	"context"
	"flag"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

var (
	randomFaults = flag.Int("replication-faults", 4, "number of faults in TestReplicationRandomFaults")
	randomSeed   = flag.Uint64("replication-seed", 0, "seed that selects the faults of TestReplicationRandomFaults (default: a random one)")
)

// randomBacklog is the number of messages that the consumers of channel y leave queued.
const randomBacklog = 10_000

// A chaos is a site with three nsqds under load, to which faults are applied.
type chaos struct {
	*site
	rng     *rand.Rand
	clients map[*broker]func() // stops the clients of an nsqd
	backups map[*broker]string // an earlier copy of its data directory
}

// A fault returns when the affected processes run again, or are replaced.
type fault struct {
	name  string
	apply func(c *chaos, b *broker)
}

var replicationFaults = []fault{
	{"crash", func(c *chaos, b *broker) { b.Kill(); c.restart(b) }},
	{"graceful restart", func(c *chaos, b *broker) { b.MustStop(); c.restart(b) }},
	{"new address", func(c *chaos, b *broker) { c.end(b); b.move(); c.restart(b) }},
	{"swapped addresses", (*chaos).swap},
	{"host loss", (*chaos).loseHost},
	{"damaged queue files", func(c *chaos, b *broker) { c.end(b); c.damageMessages(b); c.restart(b) }},
	{"damaged replica files", (*chaos).damageReplica},
	{"restore", (*chaos).restore},
	{"freeze", func(c *chaos, b *broker) {
		b.Halt()
		c.pause(8 * time.Second)
		b.MustSignal(syscall.SIGCONT)
	}},
	{"hand-over", (*chaos).handOver},
	{"quorum loss", (*chaos).loseQuorum},
}

// TestReplicationRandomFaults applies one fault at a time to nsqds with a disk backlog and with
// consumers that requeue messages. No channel may lose an acknowledged message. The seed repeats the
// faults, but not their timing.
func TestReplicationRandomFaults(t *testing.T) {
	seed := *randomSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	syncing := []string{"--sync-every=1", harness.Unsynced}[seed%2]
	c := &chaos{
		site: newQuorumSite(t, syncing, "--copies-required=2", "--max-bytes-per-file=200000", "--msg-timeout=5s"),
		rng:  rand.New(rand.NewPCG(seed, 0)), clients: make(map[*broker]func()), backups: make(map[*broker]string),
	}
	t.Logf("-replication-seed=%d", seed)
	for range 3 {
		c.add().createQueues()
	}
	c.settle()
	for _, b := range c.running() {
		c.publish(b, randomBacklog/3)
		c.backups[b] = b.backup()
		c.serve(b)
	}
	var deck []fault // each fault occurs once before any repeats
	for round := range *randomFaults {
		if len(deck) == 0 {
			deck = slices.Clone(replicationFaults)
			c.rng.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		}
		f, b, begun := deck[0], c.pick(nil), time.Now()
		deck = deck[1:]
		t.Logf("%s: fault %d, %s of %s, after %d messages", begun.Format(time.TimeOnly), round+1, f.name, b.Name, c.acknowledged())
		f.apply(c, b)
		c.settle()
		c.pause(500 * time.Millisecond)
		c.settle()
	}
	for _, stop := range c.clients {
		stop()
	}
	c.wantNoLoss()
	t.Logf("%d faults, %d messages acknowledged, %d duplicates in two channels", *randomFaults, c.acknowledged(), c.duplicates())
}

// serve starts the clients of an nsqd at its current address.
func (c *chaos) serve(b *broker) {
	c.stopClients(b)
	stops := []func(){
		c.publishSteadily(b.TCP),
		c.consume(b.TCP, "x", requeueSome),
		c.consume(b.TCP, "y", func(ctx context.Context, number, attempts int) time.Duration {
			for c.outstanding("y") < randomBacklog && ctx.Err() == nil {
				time.Sleep(10 * time.Millisecond)
			}
			if ctx.Err() != nil {
				return 0
			}
			return requeueSome(ctx, number, attempts)
		}),
	}
	c.clients[b] = func() {
		for _, stop := range stops {
			stop()
		}
	}
}

func requeueSome(_ context.Context, number, attempts int) time.Duration {
	switch {
	case number%10 == 0 && attempts < 3:
		return 0
	case number%25 == 1 && attempts < 2:
		return 3 * time.Second
	}
	return finish
}

func (c *chaos) stopClients(b *broker) {
	if stop := c.clients[b]; stop != nil {
		stop()
		delete(c.clients, b)
	}
}

func (c *chaos) coin() bool { return c.rng.IntN(2) == 0 }

func (c *chaos) pause(longest time.Duration) { time.Sleep(time.Duration(c.rng.Int64N(int64(longest)))) }

// pick returns a running nsqd other than except.
func (c *chaos) pick(except *broker) *broker {
	all := slices.DeleteFunc(c.running(), func(b *broker) bool { return b == except })
	return all[c.rng.IntN(len(all))]
}

// end kills or stops an nsqd.
func (c *chaos) end(b *broker) {
	if c.coin() {
		b.Kill()
	} else {
		b.MustStop()
	}
}

// restart starts nsqds at once, or after a time in which a failover may begin.
func (c *chaos) restart(all ...*broker) {
	if c.coin() {
		c.pause(3 * time.Second)
	}
	startAll(all...)
	for _, b := range all {
		c.serve(b)
	}
}

func (c *chaos) swap(b *broker) {
	other := c.pick(b)
	c.end(b)
	c.end(other)
	rotateAddresses(b, other)
	c.restart(b, other)
}

func (c *chaos) loseHost(b *broker) {
	b.lose()
	c.replace(b)
}

func (c *chaos) handOver(b *broker) {
	c.stopClients(b) // the drain would wait for the consumer of the backlog
	stop := c.publishSteadily(b.TCP)
	b.handOver()
	b.WantExit(0)
	stop()
	b.lose()
	c.replace(b)
}

// replace starts an empty nsqd instead of a lost one, and waits until the messages of that one have
// two copies again.
func (c *chaos) replace(lost *broker) {
	c.stopClients(lost)
	c.must(os.RemoveAll(c.backups[lost]))
	b := c.prepare()
	if c.coin() {
		rotateAddresses(b, lost)
	}
	b.start()
	b.createQueues()
	c.backups[b] = b.backup()
	c.serve(b)
	c.awaitRecord(lost, "the failover is replicated", func(r replicationRecord) bool { return r.State == "failed_over" && r.Failover.Replicated })
}

// damage truncates or deletes about half of the files that match pattern.
func (c *chaos) damage(b *broker, pattern string) {
	rng := rand.New(rand.NewPCG(c.rng.Uint64(), 0)) // the number of files must not affect later faults
	b.damage(pattern, func(path string) error {
		switch rng.IntN(4) {
		case 0:
			return halve(path)
		case 1:
			return os.Remove(path)
		}
		return nil
	})
}

// damageMessages damages the queue files and the message log. A queue that keeps up has no file, and only a crash
// leaves the log.
func (c *chaos) damageMessages(b *broker) {
	for _, pattern := range []string{"t*.diskqueue.*", "nsqd.messages.?"} {
		if len(b.files(pattern)) > 0 {
			c.damage(b, pattern)
		} else {
			c.rng.Uint64() // as damage does
		}
	}
}

func (c *chaos) damageReplica(primary *broker) {
	b := c.replicaOf(primary)
	c.await("the copy has a file", func() error { _, err := os.Stat(append(b.files(replicaFiles), "")[0]); return err })
	c.end(b)
	c.damage(b, "replicas/*/*")
	c.restart(b)
}

// restore replaces a data directory with an earlier copy of it. The replaced one is the next backup.
func (c *chaos) restore(b *broker) {
	c.end(b)
	b.data, c.backups[b] = c.backups[b], b.data
	c.restart(b)
}

// loseQuorum kills two members. In half of the cases an nsqd restarts meanwhile.
func (c *chaos) loseQuorum(b *broker) {
	for _, i := range c.rng.Perm(3)[:2] {
		c.registry.Nodes[i].Kill()
	}
	if c.coin() {
		c.end(b)
		c.restart(b)
	}
	c.pause(3 * time.Second)
	c.startRegistry()
}
