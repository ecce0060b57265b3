package compare

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// sequenceLength is the number of generated operations. A run adds those that drain the queues.
const sequenceLength = 40

// A choice is a kind of operation with its relative frequency.
type choice struct {
	verb    verb
	weight  int
	lookupd bool // sent to the nsqlookupd
}

var (
	publishes = []choice{{verb: pub, weight: 6}, {verb: mpub, weight: 6}, {verb: httpPub, weight: 4}, {verb: httpMPub, weight: 4}}
	// Each seed omits some of these choices, so that the others occur more often.
	optional = []choice{
		{verb: dpub, weight: 4},
		{verb: ready, weight: 3}, {verb: finish, weight: 6}, {verb: requeue, weight: 6}, {verb: disconnect, weight: 5},
		{verb: createTopic, weight: 2}, {verb: pauseTopic, weight: 2}, {verb: unpauseTopic, weight: 3},
		{verb: emptyTopic, weight: 2}, {verb: deleteTopic, weight: 4},
		{verb: createChannel, weight: 3}, {verb: pauseChannel, weight: 3}, {verb: unpauseChannel, weight: 3},
		{verb: emptyChannel, weight: 3}, {verb: deleteChannel, weight: 6},
		{createTopic, 1, true}, {deleteTopic, 3, true}, {createChannel, 4, true}, {deleteChannel, 5, true},
		{verb: restart, weight: 4}, {stop, 3, true},
	}
)

// A generator produces the operations of one seed. It uses few names, so that operations interact.
type generator struct {
	rng              *rand.Rand
	choices          []choice
	topics, channels []string
	delay            time.Duration // of deferred messages
	delaysLeft       int
	consumers        []queue // subscribed and not disconnected; nsqd may have closed some
	named            []queue // channels that were subscribed to or created
	stopped          bool    // the nsqlookupd is stopped
}

// generate returns the sequence of a seed.
func generate(seed uint64) sequence {
	g := &generator{
		rng:     rand.New(rand.NewPCG(seed, 0)),
		choices: append([]choice{{verb: subscribe, weight: 12}}, publishes...),
		topics:  []string{"t", "t", "u"}, channels: []string{"a", "b", "c"},
	}
	for _, c := range optional {
		if !g.oneIn(4) {
			g.choices = append(g.choices, c)
		}
	}
	s := sequence{Flags: g.configure()}
	if s.Flags != nil || seed%2 == 0 { // otherwise each nsqd has its own default, and only nsqraft syncs
		s.Flags = append(s.Flags, harness.Unsynced)
	}
	// A topic can build a backlog only before it has a channel.
	for range g.rng.IntN(7) {
		s.Operations = append(s.Operations, g.operation(g.choose(publishes)))
	}
	for len(s.Operations) < sequenceLength {
		if o, ok := g.next(); ok {
			s.Operations = append(s.Operations, o)
		}
	}
	return s
}

// configure selects the names and delays of the sequence, and returns its flags.
func (g *generator) configure() (flags []string) {
	switch g.rng.IntN(5) {
	case 0:
		flags = []string{"--mem-queue-size=0"}
	case 1:
		flags = []string{"--mem-queue-size=2", "--max-bytes-per-file=100"}
	case 2:
		g.channels[2] += "#ephemeral"
	case 3:
		g.topics, g.channels[2] = []string{"t", "u#ephemeral"}, "c#ephemeral"
	}
	switch g.rng.IntN(4) {
	case 0:
		// Upstream takes up to 5 s to start scanning a new channel for expired delays.
		g.delay, g.delaysLeft = shortDelay, 2
	case 1:
		// Upstream drops a delay when it writes the message to disk, and nsqraft keeps it. See "a
		// deferred message across a restart" in conformance.TestNSQDDeviations.
		if flags == nil {
			g.delay, g.delaysLeft = longDelay, sequenceLength
			g.choices = slices.DeleteFunc(g.choices, func(c choice) bool { return c.verb == restart })
		}
	}
	return flags
}

// next draws an operation, and reports whether it can have an effect.
func (g *generator) next() (o operation, ok bool) {
	c := g.choose(g.choices)
	switch {
	case g.stopped && (c.lookupd || g.oneIn(6)):
		g.stopped = false
		return operation{Verb: start, Queue: queue{Daemon: lookupd}, First: pick(g.rng, nsqds)}, true
	case c.verb == dpub && g.delaysLeft == 0:
		return o, false
	case slices.Contains([]verb{ready, finish, requeue, disconnect}, c.verb) && len(g.consumers) == 0:
		return o, false
	}
	return g.operation(c), true
}

// operation draws the arguments of an operation.
func (g *generator) operation(c choice) operation {
	q := queue{pick(g.rng, nsqds), pick(g.rng, g.topics), pick(g.rng, g.channels)}
	o := operation{Verb: c.verb}
	switch c.verb {
	case pub, createTopic, pauseTopic, unpauseTopic, emptyTopic, deleteTopic:
		q = q.topic()
	case mpub, httpMPub:
		q, o.Count = q.topic(), 1+g.rng.IntN(5)
	case dpub:
		q, o.Delay = q.topic(), g.takeDelay(1)
	case httpPub:
		q, o.Delay = q.topic(), g.takeDelay(4)
	case subscribe:
		g.consumers, g.named = append(g.consumers, q), append(g.named, q)
		if !g.oneIn(5) {
			o.Count = allReady
		}
	case ready:
		q, o.Count = pick(g.rng, g.consumers), allReady*g.rng.IntN(2)
	case finish:
		q, o.Count = pick(g.rng, g.consumers), 1+g.rng.IntN(5)
	case requeue:
		q, o.Count, o.Delay = pick(g.rng, g.consumers), 1+g.rng.IntN(5), g.takeDelay(2)
	case disconnect:
		q = pick(g.rng, g.consumers)
		g.consumers = slices.DeleteFunc(g.consumers, func(other queue) bool { return other == q })
	case createChannel:
		g.named = append(g.named, q)
	case pauseChannel, unpauseChannel, emptyChannel, deleteChannel:
		if len(g.named) > 0 {
			q = pick(g.rng, g.named)
		}
		if g.oneIn(3) { // nsqraft may have a copy there
			q.Daemon = otherNSQD(q.Daemon)
		}
	case restart:
		q = queue{Daemon: q.Daemon}
		g.consumers = slices.DeleteFunc(g.consumers, func(other queue) bool { return other.Daemon == q.Daemon })
	case stop:
		q, g.stopped = queue{}, true
	}
	if c.lookupd {
		q.Daemon = lookupd
	}
	o.Queue = q
	return o
}

// takeDelay returns the sequence's delay in one of n calls while delays are left, and otherwise 0.
func (g *generator) takeDelay(n int) time.Duration {
	if g.delaysLeft == 0 || !g.oneIn(n) {
		return 0
	}
	g.delaysLeft--
	return g.delay
}

func (g *generator) choose(choices []choice) choice {
	var weighted []choice
	for _, c := range choices {
		weighted = append(weighted, slices.Repeat([]choice{c}, c.weight)...)
	}
	return pick(g.rng, weighted)
}

func (g *generator) oneIn(n int) bool { return g.rng.IntN(n) == 0 }

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }

func TestGeneratorIsRepeatableAndUsesEveryChoice(t *testing.T) {
	seen := make(map[choice]bool)
	for seed := range uint64(30) {
		s := generate(seed)
		if again := generate(seed); again.String() != s.String() {
			t.Fatalf("seed %d generated\n%s\nand then\n%s", seed, s, again)
		}
		for _, o := range s.Operations {
			seen[choice{verb: o.Verb, lookupd: o.Queue.Daemon == lookupd}] = true
		}
	}
	for _, c := range slices.Concat(publishes, optional, []choice{{verb: subscribe}, {verb: start, lookupd: true}}) {
		if !seen[choice{verb: c.verb, lookupd: c.lookupd}] {
			t.Errorf("30 seeds have no operation %+v", c)
		}
	}
}
