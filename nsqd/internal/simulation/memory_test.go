//go:build invariants

package simulation

import (
	"math/rand/v2"
	"time"

	"nsqraft/nsqd/internal/queue"
)

// A memoryCycle is a queue.MemoryGauge that follows the simulated clock, because all nsqds share one real heap. The
// zero value stands for no limit.
type memoryCycle struct {
	Bytes   int64 // the limit, which also determines the size of a large message
	Step    time.Duration
	Percent [4]int64 // of the limit that is in use, for one Step each
}

// newMemoryCycle gives a third of the seeds memory pressure.
func newMemoryCycle(rng *rand.Rand) (c memoryCycle) {
	if rng.IntN(3) != 0 {
		return c
	}
	c.Bytes = pick[int64](rng, 16<<10, 256<<10, 64<<20)
	c.Step = pick(rng, 70*time.Millisecond, time.Second, 7*time.Second)
	for i := range c.Percent {
		c.Percent[i] = pick[int64](rng, 10, 55, 65, 90)
	}
	return c
}

func (c memoryCycle) gauge() queue.MemoryGauge {
	if c.Bytes == 0 {
		return nil
	}
	return c
}

func (c memoryCycle) Limit() int64 { return c.Bytes }
func (memoryCycle) Add(int64)      {}
func (memoryCycle) Refresh()       {}

func (c memoryCycle) Used() int64 {
	steps := time.Now().UnixNano() / int64(c.Step)
	return c.Bytes * c.Percent[steps%int64(len(c.Percent))] / 100
}
