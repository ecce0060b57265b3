package limits

import (
	"cmp"
	"fmt"
	"os"
	"testing"

	"nsqraft/interop/internal/harness"
)

// The bounds of a seed's memory limit, in MiB.
const (
	smallestLimit = 32
	largestLimit  = 2048
)

const synced = "--sync-every=1" // nsqraft's default

// inBothModes runs test with synced and with unsynced publishes. Each flag applies to nsqraft and to upstream,
// which keeps the same messages in memory with either.
func inBothModes(t *testing.T, name string, w workload, test func(*testing.T, workload)) {
	for _, flag := range []string{synced, harness.Unsynced} {
		w.Flags = []string{flag}
		t.Run(name+"/"+flag, func(t *testing.T) { test(t, w) })
	}
}

func finishUpstream(t *testing.T, limit int, w workload) outcome {
	w.Replicated = false
	return finish(t, "upstream", upstreamDir, limit, w)
}

// compare requires nsqraft to finish w in limit MiB, and to discard no more than upstream.
func compare(t *testing.T, limit int, w workload, upstream outcome) outcome {
	got := finish(t, "nsqraft", *binDir, limit, w)
	if got.Discarded > upstream.Discarded {
		t.Errorf("go-nsq discarded %d messages, but %d with upstream", got.Discarded, upstream.Discarded)
	}
	return got
}

func TestWorkloadsThatFitUpstream(t *testing.T) {
	fanOut := []topic{{Channels: 8, Messages: 200, Size: 200_000}}
	for _, tt := range []struct {
		name          string
		limit         int
		long, ordered bool
		workload      workload
	}{
		{name: "fan-out", limit: 256, workload: workload{Topics: fanOut, MaxInFlight: 200, FullBatch: true}},
		{name: "four channels", limit: 150, long: true, workload: workload{
			Topics: []topic{{Channels: 4, Messages: 500, Size: 100_000}}, MaxInFlight: 500, FullBatch: true,
		}},
		{name: "burst", limit: 256, long: true, workload: workload{
			Topics: []topic{{Channels: 8, Messages: 400, Size: 200_000}}, MaxInFlight: 200, FullBatch: true, Live: true,
		}},
		{name: "order", limit: 256, ordered: true, workload: workload{
			Topics: []topic{{Channels: 4, Messages: 5000, Size: 4000}, {Channels: 1, Messages: 300, Size: 1000}}, MaxInFlight: 10,
		}},
		{name: "outage", limit: 64, workload: workload{Topics: []topic{{Channels: 1, Messages: 1, Size: 200}}, MaxInFlight: 50, Outage: true}},
	} {
		if tt.long && testing.Short() {
			continue
		}
		inBothModes(t, tt.name, tt.workload, func(t *testing.T, w workload) {
			upstream := finishUpstream(t, tt.limit, w)
			got := compare(t, tt.limit, w, upstream)
			if tt.ordered && got.Reordered > upstream.Reordered {
				t.Errorf("%d messages arrived out of order, but %d with upstream", got.Reordered, upstream.Reordered)
			}
		})
	}
}

// The files of a tmpfs count towards the memory limit, and a body needs space in them once per channel.
func TestUnsyncedBacklogsOnTmpfsThatFitUpstream(t *testing.T) {
	const limit = 128
	for _, volume := range []struct{ name, options string }{
		{"default size", "rw"}, // half of the machine's memory
		{"64 MiB", "size=64m"},
		{"16 MiB", "size=16m"},
	} {
		for _, tt := range []struct {
			long    bool
			backlog topic
		}{
			{backlog: topic{Channels: 8, Messages: 700, Size: 100_000}},
			{long: true, backlog: topic{Channels: 4, Messages: 8000, Size: 4000}},
			{long: true, backlog: topic{Channels: 1, Messages: 8000, Size: 8000}},
			{long: true, backlog: topic{Channels: 8, Messages: 4400, Size: 16_000}},
		} {
			if tt.long && testing.Short() {
				continue
			}
			t.Run(fmt.Sprintf("%s/%d bytes", volume.name, tt.backlog.Size), func(t *testing.T) {
				w := workload{Flags: []string{harness.Unsynced}, Tmpfs: volume.options, Topics: []topic{tt.backlog}, MaxInFlight: 50}
				compare(t, limit, w, finishUpstream(t, limit, w))
			})
		}
	}
}

// Upstream keeps these backlogs in memory, so it cannot finish them.
func TestBacklogsLargerThanTheContainer(t *testing.T) {
	finishIn := func(limit int) func(*testing.T, workload) {
		return func(t *testing.T, w workload) { finish(t, "nsqraft", *binDir, limit, w) }
	}
	inBothModes(t, "unread", workload{Topics: []topic{{Channels: 1, Messages: 2250, Size: 100_000}}, MaxInFlight: 10}, finishIn(64))
	inBothModes(t, "ephemeral", workload{Topics: []topic{{Channels: 1, Messages: 3000, Size: 100_000}}, MaxInFlight: 10, Live: true, Tail: true}, finishIn(256))
}

// There is no comparison, because upstream's peak depends on how many of its writes overlap.
func TestManyChannelsReadLargeMessagesFromDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("writes 400 MB")
	}
	finish(t, "nsqraft", *binDir, 64, workload{
		Flags: []string{synced}, Topics: []topic{{Channels: 200, Messages: 2, Size: 1_000_000}}, MaxInFlight: 2, FullBatch: true,
	})
}

func TestThrottledNSQDBatchesDeliveries(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("counting the writes of a container requires root")
	}
	const channels, messages = 4, 10_000
	// Synced publishes would add the writes to the files.
	w := workload{Flags: []string{harness.Unsynced}, Topics: []topic{{Channels: channels, Messages: messages, Size: 200}}, MaxInFlight: 200, CPUs: 0.1, Singles: true, Live: true}
	got := compare(t, 64, w, finishUpstream(t, 64, w))
	if writes := got.Writes - messages; writes > channels*messages/5 { // each publish has a response
		t.Errorf("%d deliveries took %d writes", channels*messages, writes)
	}
}

func TestSeeds(t *testing.T) {
	var compared, tight int
	for seed := cmp.Or(*onlySeed, 1); seed <= cmp.Or(*onlySeed, *seedCount); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w, percent := generate(seed)
			t.Logf("%+v", w)
			upstream := finishUpstream(t, cmp.Or(*seedLimit, largestLimit), w)
			limit := cmp.Or(*seedLimit, max(smallestLimit, (upstream.PeakMiB*100+percent-1)/percent))
			t.Logf("To run it again: go test -C interop -count=1 -v ./limits -run TestSeeds -seed=%d -limit=%d", seed, limit)

			compared++
			if 2*upstream.PeakMiB >= limit {
				tight++
			}
			compare(t, limit, w, upstream)
		})
	}

	t.Logf("upstream used at least half of the limit in %d of %d seeds", tight, compared)
	if compared >= 20 && 2*tight <= compared {
		t.Error("most limits are too generous to test anything")
	}
}
