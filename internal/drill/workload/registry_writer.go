package workload

import (
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/history"
)

// writeInterval is the interval between a writer's calls. It limits the error of a measured write
// outage.
const writeInterval = 50 * time.Millisecond

// startWriters starts one writer for each member, staggered evenly in time. The other clients write
// at random times, and can all be waiting for a failed member or for IDENTIFY during an outage.
func (w *Workload) startWriters() {
	for i, n := range w.nodes {
		delay := writeInterval * time.Duration(i) / time.Duration(len(w.nodes))
		op := history.Op{Kind: history.TimedWrite, Client: w.rec.Client(), Topic: w.names.timedWrites()}
		w.goLoad(func() {
			if ctxtime.Sleep(w.load, delay) {
				every(w.load, writeInterval, func() {
					if w.writeDue() {
						w.post(w.run, n, "/topic/create", op, "")
					}
				})
			}
		})
	}
}

// ReduceWrites makes the writers skip their calls while other clients' writes succeed, until restore
// is called. Measured write outages can then be too short by another 1.5 intervals.
func (w *Workload) ReduceWrites() (restore func()) {
	w.reduced.Store(true)
	return func() { w.reduced.Store(false) }
}

func (w *Workload) writeDue() bool {
	return !w.reduced.Load() || w.rec.Now()-time.Duration(w.written.Load()) > writeInterval*3/2
}
