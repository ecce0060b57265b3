package drill

import (
	"context"
	"time"

	"nsqraft/internal/ctxtime"
)

// runnableInterval is the time between two samples of the machine's run queue.
const runnableInterval = 500 * time.Millisecond

// sampleRunnable starts sampling the number of runnable threads. The returned function stops the
// sampling and returns the mean, which is 0 if runnable is nil.
func sampleRunnable(runnable func() int) (mean func() float64) {
	if runnable == nil {
		return func() float64 { return 0 }
	}
	ctx, stop := context.WithCancel(context.Background())
	result := make(chan float64)
	go func() {
		sum, samples := runnable(), 1
		for ; ctxtime.Sleep(ctx, runnableInterval); samples++ {
			sum += runnable()
		}
		result <- float64(sum) / float64(samples)
	}()
	return func() float64 {
		stop()
		return <-result
	}
}
