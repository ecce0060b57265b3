package queue

import (
	"testing"

	"nsqraft/internal/fsutil"
	"nsqraft/internal/server/pacing"
	"nsqraft/nsqd/internal/options"
)

// The test is not parallel, because it sets the gauge of the process.
func TestMemoryHighSetsTheBudgetOfDurableQueues(t *testing.T) {
	const limit, high, messages, bodySize = 64 << 20, 2 << 20, 10, 100_000
	defer pacing.SetProcessGauge(nil)

	for name, tt := range map[string]struct {
		channel        string
		high, use      int64
		flag           options.Size
		tmpfs          bool
		budget, onDisk int64
	}{
		"not set":                 {channel: "c"},
		"the lowest limit":        {channel: "c", high: high, budget: high / 4, onDisk: 6},
		"not the lowest limit":    {channel: "c", high: limit},
		"close to the hard limit": {channel: "c", high: limit - high, use: fullUse, budget: (limit - high) / 4, onDisk: messages},
		"with the flag":           {channel: "c", high: high, flag: limit, budget: limit},
		"ephemeral":               {channel: "c#ephemeral", high: high, use: shortUse, budget: high / 4},
		"on tmpfs":                {channel: "c", high: high, tmpfs: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if tt.tmpfs {
				dir = mountTmpfs(t, limit)
			} else if fsutil.InMemory(dir) { // TMPDIR is on tmpfs, where only the flag sets a budget
				tt.budget, tt.onDisk = int64(tt.flag), 0
			}
			gauge := pacing.NewGauge(limit, 0)
			gauge.High = tt.high
			pacing.SetProcessGauge(gauge)

			inLab(t, func(o *options.Options) { o.DataPath, o.MemQueueBytes = dir, tt.flag }, func(l *lab) {
				l.useMemory(tt.use)
				r := newDeliveryRigOf(l, "t", tt.channel, 0)
				for range messages {
					r.put(1, 'x', bodySize, 0)
				}
				if s := r.counts(); s.Depth != messages || s.BackendDepth != tt.onDisk || l.env.budget.limit != tt.budget {
					t.Errorf("%d of %d messages are on disk with a budget of %d, want %d of %d with %d",
						s.BackendDepth, s.Depth, l.env.budget.limit, tt.onDisk, messages, tt.budget)
				}
			})
		})
	}
}
