package queue

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"pgregory.net/rapid"

	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

// failingConsumer checks liveness. One consumer never finishes some or all messages while more are
// published. Each message that is queued at the start, or published early, must still reach it,
// and a failed message must reach it again.
func (m *model) failingConsumer() error {
	m.join()
	co := m.consumers[len(m.consumers)-1]
	m.allow(co, rapid.IntRange(1, 4).Draw(m.rt, "ready"))
	every := rapid.SampledFrom([]int{1, 2, 7}).Draw(m.rt, "fails every")
	failure := rapid.SampledFrom([]string{"requeue", "defer", "timeout"}).Draw(m.rt, "failure")
	deliveries := make(map[int]int)
	turn := func() error {
		if _, err := m.takeFor(co); err != nil {
			return err
		}
		for _, body := range slices.Sorted(maps.Keys(co.has)) {
			deliveries[body]++
			var err error
			switch {
			case body%every != 0:
				err = m.finishMessage(co, body)
			case failure == "requeue":
				err = m.requeueMessage(co, body, 0)
			case failure == "defer":
				err = m.requeueMessage(co, body, time.Millisecond)
			}
			if err != nil {
				return err
			}
		}
		if len(co.has) > 0 {
			m.wait(modelTimeout)
		}
		m.wait(time.Millisecond)
		return nil
	}
	for range rapid.IntRange(0, 4).Draw(m.rt, "publishes") {
		if err := m.publish(); err != nil {
			return err
		}
		if err := turn(); err != nil {
			return err
		}
	}
	m.wait(time.Minute) // every message is due
	starved := func() []int {
		return slices.DeleteFunc(slices.Sorted(maps.Keys(m.waiting)), func(body int) bool { return m.lossy[body] || deliveries[body] >= 2 })
	}
	// Two passes over all messages, each with half of the deliveries, and duplicates after kills.
	for turns := 0; len(starved()) > 0; turns++ {
		if turns > 8*m.published {
			return fmt.Errorf("messages %v are starved after %d turns", starved(), turns)
		}
		if err := turn(); err != nil {
			return err
		}
	}
	m.leave(len(m.consumers) - 1)
	return nil
}

// checkResources checks that the retained disk records, the message index and the disk reserve
// follow the unfinished messages.
func (m *model) checkResources() error {
	m.wait(0)
	c, b := m.channel, &m.channel.backlog
	records := func() (finished, unfinished int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, r := range b.held.from(0) {
			if r.finished {
				finished++
			}
		}
		return finished, int(b.held.count) - finished
	}
	if finished, unfinished := records(); finished > max(m.pins, unfinished) {
		m.wait(compactDelay)
	}
	if finished, unfinished := records(); finished > max(m.pins, unfinished) {
		return fmt.Errorf("%d unfinished messages retain %d finished ones on disk", unfinished, finished)
	}

	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	loaded := slices.Concat(b.memory.all(), singles(c.flights.all()), singles(c.deferred.heap))
	if len(b.known) > countOf(loaded)+b.rewrites.obsolete {
		return fmt.Errorf("%d messages are indexed, but only %d are in memory", len(b.known), countOf(loaded))
	}
	if err := b.checkParkedLocked(); err != nil {
		return err
	}
	if b.budget.budget != nil {
		if used, want := c.env.budget.used.Load(), b.budget.size()+c.topic.backlog.budget.size(); used != want || b.budget.claimed != 0 {
			return fmt.Errorf("%d bytes of the memory budget are used and %d are claimed, want %d and 0", used, b.budget.claimed, want)
		}
	}
	var need int64
	for _, batch := range [][]chunk{loaded, c.topic.backlog.memory.all()} {
		if size := volatileSize(batch); size > 0 {
			need += size + diskspace.QueueOverhead
		}
	}
	if r := m.server.reserve; r != nil && r.Reserved() != need {
		return fmt.Errorf("%d bytes of disk space are reserved, want %d", r.Reserved(), need)
	}
	return nil
}

// checkReleased checks that nothing is retained once all messages are finished, except the last
// segment of the topic and of the channel.
func (m *model) checkReleased() error {
	const smallFiles = 1 << 10
	limit := 2*m.opts.MaxBytesPerFile + smallFiles
	if used := dataPathBytes(m.t, m.opts.DataPath, "*.diskqueue.*"); used > limit {
		return fmt.Errorf("%d bytes remain on disk, want at most %d", used, limit)
	}
	b := &m.channel.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.held.count > 0 || len(b.known) > 0 {
		return fmt.Errorf("%d records and %d indexed messages remain", b.held.count, len(b.known))
	}
	return nil
}
