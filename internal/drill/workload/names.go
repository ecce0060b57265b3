package workload

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// Generation lengths for the topics of unique producers and of mutators. Topics are
	// replaced regularly because Porcupine's running time grows faster than linearly with the
	// length of a topic's history.
	uniqueGeneration  = 2 * time.Second
	mutableGeneration = 5 * time.Second

	uniqueTopics  = 4 // topics per generation
	mutableTopics = 2

	// recent is the number of generations of unique producers' topics that receive most
	// lookups.
	recent = 3
	// remembered is the number of generations that are looked up at all before the final
	// reads.
	remembered = 15
)

// Prefix is the prefix of every topic name and simulated nsqd address.
const Prefix = "drill-"

// names generates and tracks the topic names of a Workload.
type names struct {
	now func() time.Duration
	tag string // prefix of all names

	mu     sync.Mutex
	used   map[string]bool
	real   []string // topics that may be on a real nsqd
	stable []string // topics of the long-lived nsqds
}

// NewTag returns a random value for Options.Tag.
func NewTag() string { return Prefix + strconv.FormatUint(rand.Uint64N(1<<25), 36) + "-" }

// generatedTopic matches the topics of uniqueIn and mutableIn, which every workload creates in its first seconds.
var generatedTopic = regexp.MustCompile(`^(` + Prefix + `[0-9a-z]{1,5}-)[ux][0-9]+\.[0-9]+$`)

// TagsIn returns the sorted tags of the workloads that have created any of topics. An application's topic
// that only starts with Prefix belongs to no workload.
func TagsIn(topics []string) (tags []string) {
	for _, topic := range topics {
		if match := generatedTopic.FindStringSubmatch(topic); match != nil {
			tags = append(tags, match[1])
		}
	}
	slices.Sort(tags)
	return slices.Compact(tags)
}

func newNames(now func() time.Duration, tag string) *names {
	return &names{now: now, tag: tag, used: make(map[string]bool)}
}

// owns reports whether a topic or a host name belongs to the workload.
func (n *names) owns(name string) bool { return strings.HasPrefix(name, n.tag) }

// useOnNSQD records that topic may be on a real nsqd. Call it before the request that creates the topic.
func (n *names) useOnNSQD(topic string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Contains(n.real, topic) {
		n.real = append(n.real, topic)
	}
}

// onNSQDs returns the topics that may be on a real nsqd.
func (n *names) onNSQDs() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.real)
}

// use records that topic may be in the registry, and returns it.
func (n *names) use(topic string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.used[topic] = true
	return topic
}

// all returns the sorted names of all used topics.
func (n *names) all() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := make([]string, 0, len(n.used))
	for topic := range n.used {
		all = append(all, topic)
	}
	slices.Sort(all)
	return all
}

// unique returns a topic of the current generation for a unique producer.
func (n *names) unique(rng *rand.Rand) string {
	return n.use(n.uniqueIn(n.generation(uniqueGeneration), rng))
}

func (n *names) uniqueIn(generation int, rng *rand.Rand) string {
	return fmt.Sprintf("%su%d.%d", n.tag, generation, rng.IntN(uniqueTopics))
}

// mutable returns a topic for mutators of that generation.
func (n *names) mutable(generation int, rng *rand.Rand) string {
	return n.use(n.mutableIn(generation, rng))
}

func (n *names) mutableIn(generation int, rng *rand.Rand) string {
	return fmt.Sprintf("%sx%d.%d", n.tag, generation, rng.IntN(mutableTopics))
}

func (n *names) generation(length time.Duration) int { return int(n.now() / length) }

// stay returns the i-th topic of the long-lived nsqds.
func (n *names) stay(i int) string {
	topic := fmt.Sprintf("%ss%d", n.tag, i)
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.used[topic] {
		n.used[topic] = true
		n.stable = append(n.stable, topic)
	}
	return topic
}

// messageTopic follows the tag in the name of the topic to which messages are published.
const messageTopic = "messages"

func (n *names) messages() string { return n.tag + messageTopic }

// timedWrites returns the topic that the writers create. No client looks it up.
func (n *names) timedWrites() string { return n.tag + "writes" }

// producer returns the host name of a simulated nsqd: the tag followed by kind and i, such as
// s12.
func (n *names) producer(kind string, i int) string {
	return fmt.Sprintf("%s%s%d", n.tag, kind, i)
}

// lookup returns a random topic to look up. Most are recent topics of unique producers; the
// rest are mutators' topics and stable topics.
func (n *names) lookup(rng *rand.Rand) string {
	switch dice := rng.IntN(100); {
	case dice < 50:
		return n.uniqueIn(max(0, n.generation(uniqueGeneration)-rng.IntN(recent)), rng)
	case dice < 65:
		return n.uniqueIn(max(0, n.generation(uniqueGeneration)-rng.IntN(remembered)), rng)
	case dice < 85:
		return n.mutableIn(max(0, n.generation(mutableGeneration)-rng.IntN(2)), rng)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.stable) == 0 {
		return n.mutableIn(n.generation(mutableGeneration), rng)
	}
	return n.stable[rng.IntN(len(n.stable))]
}
