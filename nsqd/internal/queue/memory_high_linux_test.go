package queue

import (
	"testing"

	"nsqraft/internal/fsutil"
	"nsqraft/internal/server/pacing"
	"nsqraft/nsqd/internal/options"
)

// A memoryHighCase is a state of the process's memory, and the budget and number of messages on disk that it causes.
type memoryHighCase struct {
	channel        string
	high, use      int64
	flag           options.Size
	budget, onDisk int64
}

const (
	hardMemoryLimit, highMemoryLimit = 64 << 20, 2 << 20
	memoryHighMessages               = 10
)

// The test is not parallel, because it sets the gauge of the process.
func TestMemoryHighSetsTheBudgetOfDurableQueues(t *testing.T) {
	const limit, high = hardMemoryLimit, highMemoryLimit
	for name, tt := range map[string]memoryHighCase{
		"not set":                 {channel: "c"},
		"the lowest limit":        {channel: "c", high: high, budget: high / 4, onDisk: 6},
		"not the lowest limit":    {channel: "c", high: limit},
		"close to the hard limit": {channel: "c", high: limit - high, use: fullUse, budget: (limit - high) / 4, onDisk: memoryHighMessages},
		"with the flag":           {channel: "c", high: high, flag: limit, budget: limit},
		"ephemeral":               {channel: "c#ephemeral", high: high, use: shortUse, budget: high / 4},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if fsutil.InMemory(dir) { // TMPDIR is on tmpfs, where only the flag sets a budget
				tt.budget, tt.onDisk = int64(tt.flag), 0
			}
			tt.check(t, dir)
		})
	}
}

// check publishes to an nsqd with the data path dir. It sets the gauge of the process.
func (tt memoryHighCase) check(t *testing.T, dir string) {
	const bodySize = 100_000
	gauge := pacing.NewGauge(hardMemoryLimit, 0)
	gauge.High = tt.high
	pacing.SetProcessGauge(gauge)
	defer pacing.SetProcessGauge(nil)

	inLab(t, func(o *options.Options) { o.SyncEvery, o.DataPath, o.MemQueueBytes = 2500, dir, tt.flag }, func(l *lab) {
		l.useMemory(tt.use)
		r := newDeliveryRigOf(l, "t", tt.channel, 0)
		for range memoryHighMessages {
			r.put(1, 'x', bodySize, 0)
		}
		if s := r.counts(); s.Depth != memoryHighMessages || s.BackendDepth != tt.onDisk || l.env.budget.limit != tt.budget {
			t.Errorf("%d of %d messages are on disk with a budget of %d, want %d of %d with %d",
				s.BackendDepth, s.Depth, l.env.budget.limit, tt.onDisk, memoryHighMessages, tt.budget)
		}
	})
}
