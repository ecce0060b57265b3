package drill

import (
	"context"
	"os"
	"sync"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/history"
	"nsqraft/internal/drill/internal/contention"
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
		sum := runnable()
		samples := 1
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

// contentionInterval is the time between two records of CPU contention. It equals the shortest
// time bound of a drill.
const contentionInterval = 100 * time.Millisecond

// recordContention records the CPU time that nsqdrill and the processes that it started lose to other
// programs, until stop is called. It records nothing except on Linux.
func recordContention(rec *history.Recorder) (stop func()) {
	meter, err := contention.NewMeter(os.DirFS("/proc"), os.Getpid())
	if err != nil {
		return func() {}
	}

	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		from := rec.Now()
		for ctxtime.Sleep(ctx, contentionInterval) {
			r, err := meter.Read()
			if err != nil {
				continue // the next reading covers this interval too
			}
			to := rec.Now() // afterwards, because the reading itself may have waited
			rec.Contention(history.Contention{From: from, To: to, Waited: r.Waited, Foreign: r.Foreign})
			from = to
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}
