package workload

import (
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/drill/history"
)

func TestReducedWritersWriteOnlyDuringAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &Workload{rec: newMemoryRecorder()}
		restore := w.ReduceWrites()
		time.Sleep(time.Second)
		w.record(history.Op{Kind: history.Register, Outcome: history.Unknown})
		if !w.writeDue() {
			t.Error("no write is due after a second without an acknowledgement")
		}
		w.record(history.Op{Kind: history.Register, Outcome: history.Done})
		if w.writeDue() {
			t.Error("a write is due just after an acknowledgement")
		}
		restore()
		if !w.writeDue() {
			t.Error("no write is due after restore")
		}
	})
}
