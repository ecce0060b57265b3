package compare

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// A loadRun is the execution of a load on one nsqd.
type loadRun struct {
	load
	t         *testing.T
	nsqd      *harness.NSQD
	data      string
	consumers []*loadConsumer
	trickling chan struct{} // closed by awaitDiskUse
}

// A loadResult is the cost of a load.
type loadResult struct {
	timeouts, duplicates int
	peakMemory           int64 // resident bytes, since the last start
}

// prepareLoad starts the nsqd at bin, and gives it the backlog of l.
func prepareLoad(t *testing.T, l load, bin string) *loadRun {
	r := &loadRun{load: l, t: t, data: t.TempDir(), trickling: make(chan struct{})}
	r.writeMetadata()
	r.nsqd = harness.StartNSQDBinary(t, bin, append([]string{"--data-path=" + r.data, "--msg-timeout=" + l.timeout().String()}, l.Flags...))
	r.publish()
	r.awaitBacklog()
	if l.Restart {
		r.nsqd.MustSignal(syscall.SIGTERM)
		_, err := r.nsqd.Wait(2 * stepTimeout)
		r.must(err)
		r.nsqd.MustStart()
		r.awaitBacklog()
	}
	return r
}

func (r *loadRun) must(err error) {
	r.t.Helper()
	if err != nil && r.nsqd != nil {
		err = fmt.Errorf("%s: %w", r.nsqd.Bin, err)
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// writeMetadata creates the queues before nsqd starts. Upstream would ignore the timeouts of a new
// channel for up to 5 s.
func (r *loadRun) writeMetadata() {
	type saved struct {
		Name     string  `json:"name"`
		Channels []saved `json:"channels,omitempty"`
	}
	var topics, channels []saved
	for i := range r.Channels {
		channels = append(channels, saved{Name: fmt.Sprint("c", i)})
	}
	for i := range r.Topics {
		topics = append(topics, saved{fmt.Sprint("t", i), channels})
	}
	text, err := json.Marshal(map[string]any{"topics": topics, "version": "1.3.0"})
	r.must(err)
	r.must(os.WriteFile(filepath.Join(r.data, "nsqd.dat"), text, 0o600))
}

// body returns message n of a topic.
func (l load) body(topic string, n int) string {
	word := fmt.Sprintf("%d %s ", n, topic)
	return strings.Repeat(word, l.Size/len(word)+1)[:l.Size]
}

func (r *loadRun) publish() {
	const batchBytes = 256 << 10
	conn, err := harness.DialV2(r.nsqd.TCP)
	r.must(err)
	defer conn.Close()
	for i := range r.Topics {
		topic := fmt.Sprint("t", i)
		var batch []string
		for n := range r.messages() {
			batch = append(batch, r.body(topic, n))
			if (len(batch)+1)*r.Size > batchBytes || n == r.messages()-1 {
				r.must(conn.Do(harness.MPub(topic, batch...)))
				batch = nil
			}
		}
	}
}

// totals returns the sums of two counters over all channels.
func (r *loadRun) totals() (depth, timeouts int, err error) {
	var stats struct {
		Topics []struct {
			Channels []struct {
				Depth    int
				Timeouts int `json:"timeout_count"`
			}
		}
	}
	err = harness.Get(r.nsqd.HTTP, "/stats?format=json&include_mem=false&include_clients=false", &stats)
	for _, t := range stats.Topics {
		for _, c := range t.Channels {
			depth += c.Depth
			timeouts += c.Timeouts
		}
	}
	return depth, timeouts, err
}

func (r *loadRun) awaitBacklog() {
	want := r.channelCount() * r.messages()
	r.must(await(stepTimeout, func() error {
		depth, _, err := r.totals()
		if err == nil && depth != want {
			err = fmt.Errorf("the channels hold %d messages, want %d", depth, want)
		}
		return err
	}))
}

// startConsumers starts one consumer per channel. They run until the test ends.
func (r *loadRun) startConsumers() {
	var running sync.WaitGroup
	r.t.Cleanup(running.Wait)
	for i := range r.channelCount() {
		conn, err := harness.DialV2(r.nsqd.TCP)
		r.must(err)
		r.t.Cleanup(func() { conn.Close() })
		q := queue{Topic: fmt.Sprint("t", i/r.Channels), Channel: fmt.Sprint("c", i%r.Channels)}
		c := &loadConsumer{load: r.load, queue: q, conn: conn, done: make(chan error, 1)}
		r.must(c.subscribe())
		r.consumers = append(r.consumers, c)
	}
	for _, c := range r.consumers {
		running.Go(func() { c.run(r.t.Context(), r.trickling) })
	}
}

// await waits until each consumer has received all its messages.
func (r *loadRun) await() (result loadResult) {
	for _, c := range r.consumers {
		r.must(<-c.done)
		result.duplicates += c.duplicates
	}
	r.must(await(stepTimeout, func() (err error) { // upstream's /stats waits for its disk queues
		_, result.timeouts, err = r.totals()
		return err
	}))
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", r.nsqd.PID()))
	r.must(err)
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	_, err = fmt.Sscan(peak, &result.peakMemory)
	r.must(err)
	result.peakMemory <<= 10
	return result
}

// awaitDiskUse waits until the disk use is within limit, and returns its last value. It publishes a
// trickle of messages meanwhile, so that the channels are active and never empty.
func (r *loadRun) awaitDiskUse(limit int64) int64 {
	close(r.trickling)
	deadline := time.Now().Add(stepTimeout)
	for {
		used := r.diskUse()
		if used <= limit || time.Now().After(deadline) {
			return used
		}
		for i := range r.Topics {
			topic := fmt.Sprint("t", i)
			harness.MustSend(r.t, "POST", r.nsqd.HTTP, "/pub?topic="+topic, r.body(topic, 0))
		}
		time.Sleep(time.Second)
	}
}

// diskUse returns the allocated bytes of the data directory.
func (r *loadRun) diskUse() (used int64) {
	r.must(filepath.WalkDir(r.data, func(path string, _ fs.DirEntry, err error) error {
		var stat syscall.Stat_t
		if err == nil {
			err = syscall.Lstat(path, &stat)
		}
		if errors.Is(err, fs.ErrNotExist) { // nsqd has just removed it
			return nil
		}
		used += stat.Blocks * 512
		return err
	}))
	return used
}
