package compare

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

const (
	// loadBytes and loadDeliveries bound the work of a load, over all channels.
	loadBytes      = 64 << 20
	loadDeliveries = 12_800
	// socketBytes is about what a loadConsumer's connection buffers with Linux's default tcp_wmem.
	socketBytes = 4 << 20
	// shortTimeout is the message timeout of slow consumers on few channels.
	shortTimeout = 5 * time.Second
)

// A load is a backlog that one nsqd delivers to one consumer per channel.
type load struct {
	Flags            []string
	Topics, Channels int // Channels is per topic
	Size             int // of a body, in bytes
	Ready            int // the RDY count
	Slow             bool
	Restart          bool // nsqd restarts gracefully with the backlog
}

func generateLoad(seed uint64) load {
	rng := rand.New(rand.NewPCG(seed, 1))
	l := load{
		Flags:  pick(rng, [][]string{{harness.Unsynced}, {harness.Unsynced, "--mem-queue-size=0"}, {harness.Unsynced, "--mem-queue-size=20"}, {"--sync-every=1"}}),
		Topics: pick(rng, []int{1, 2, 50}), Channels: pick(rng, []int{1, 2, 4}),
		Size:  pick(rng, []int{100, 4000, 30_000, 200_000}),
		Ready: pick(rng, []int{1, 10, 200, allReady}),
		Slow:  rng.IntN(2) == 0, Restart: rng.IntN(3) == 0,
	}
	if slices.Contains(l.Flags, "--sync-every=1") && l.Size < 100_000 {
		l.Restart = false // upstream would save thousands of messages with two fsyncs each
	}
	return l
}

func (l load) channelCount() int { return l.Topics * l.Channels }

// messages returns the number of messages per topic.
func (l load) messages() int {
	return min(loadBytes/l.Size/l.channelCount(), loadDeliveries/l.channelCount(), 1000)
}

// handling returns the time that a consumer takes per message. A slow one finishes everything that RDY
// and its connection can hold within a fifth of shortTimeout, which leaves the rest for a busy machine.
func (l load) handling() time.Duration {
	if !l.Slow {
		return 0
	}
	const longestRun = 8 * time.Second
	buffered := min(l.Ready, l.messages(), socketBytes/l.Size)
	return min(shortTimeout/5/time.Duration(buffered), longestRun/time.Duration(l.messages()))
}

// timeout returns the message timeout. Many channels keep nsqd's default, because they can saturate
// the machine for seconds.
func (l load) timeout() time.Duration {
	if l.Slow && l.channelCount() < 10 {
		return shortTimeout
	}
	return time.Minute
}

// The allowances for nsqraft's additional resources, in bytes. docs/reference/capacity-planning.md
// documents those on disk.
const (
	extraMemory       = (32 + 16) << 20 // the heap ballast of package daemon, and the larger program
	diskReserve       = 16 << 20        // --disk-reserve and its rounding
	messageLog        = 33 << 20        // takes the place of the reserve with --sync-every=1
	extraDiskPerQueue = 2 << 20         // finished messages in a queue's last file
)

// compareLoad runs l on both nsqds. nsqraft must deliver every message intact, with no more timeouts
// than upstream, and with its memory and disk use apart from the allowances.
func compareLoad(t *testing.T, l load) {
	t.Logf("%+v: %d messages per topic, %v each", l, l.messages(), l.handling())
	subject := filepath.Join(cmp.Or(*binDir, harness.UtilityBin(*harness.Against, "")), "nsqd")
	upstream, ours := prepareLoad(t, l, harness.UpstreamBin("nsqd")), prepareLoad(t, l, subject)
	upstream.startConsumers()
	ours.startConsumers()
	want, got := upstream.await(), ours.await()
	t.Logf("upstream %+v, nsqraft %+v", want, got)
	if got.timeouts > want.timeouts {
		t.Errorf("%d messages timed out; upstream has %d timeouts", got.timeouts, want.timeouts)
	}
	if got.duplicates > got.timeouts {
		t.Errorf("%d messages were delivered again, but only %d timed out", got.duplicates, got.timeouts)
	}
	// The peak of a heap depends on the moment of its last collection. The race detector multiplies it.
	memoryLimit := want.peakMemory*3/2 + extraMemory
	if got.peakMemory > memoryLimit && !*harness.Race {
		t.Errorf("the peak memory is %d MiB; upstream's is %d MiB", got.peakMemory>>20, want.peakMemory>>20)
	}
	upstreamDisk := upstream.diskUse()
	fixed := int64(diskReserve)
	if slices.Contains(l.Flags, "--sync-every=1") {
		fixed = messageLog
	}
	diskLimit := upstreamDisk + fixed + int64((l.channelCount()+l.Topics)*(extraDiskPerQueue+l.Size))
	used := ours.awaitDiskUse(diskLimit)
	if used > diskLimit {
		t.Errorf("one unfinished message per channel takes %d MiB of disk; upstream takes %d MiB", used>>20, upstreamDisk>>20)
	}
}

// TestLoads runs fixed loads, and the load of each seed. They run one at a time, because each can
// saturate the machine.
func TestLoads(t *testing.T) {
	t.Parallel()
	for name, l := range map[string]load{
		"slow consumers of large messages": {Flags: []string{harness.Unsynced}, Topics: 1, Channels: 2, Size: 200_000, Ready: 200, Slow: true},
		"many backlogs on disk":            {Flags: []string{harness.Unsynced, "--mem-queue-size=0"}, Topics: 50, Channels: 4, Size: 5000, Ready: 1, Slow: true, Restart: true},
		"finished messages on disk":        {Flags: []string{"--sync-every=1"}, Topics: 2, Channels: 2, Size: 100_000, Ready: 1},
	} {
		if *onlySeed == 0 {
			t.Run(name, func(t *testing.T) { compareLoad(t, l) })
		}
	}
	first, last := seedRange(*loadCount)
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Logf("To run it again: %s -seed=%d", rerun(t), seed)
			compareLoad(t, generateLoad(seed))
		})
	}
}
