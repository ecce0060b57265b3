package queue

import (
	"testing"

	"nsqraft/nsqd/internal/options"
)

// BenchmarkDelivery publishes, takes and finishes one message at a time.
func BenchmarkDelivery(b *testing.B) {
	for name, change := range map[string]func(*options.Options){
		"memory": unsynced, "disk": withoutMemoryQueue, "durable": withSyncedPublishes,
	} {
		b.Run(name, func(b *testing.B) {
			r := newDeliveryRig(newLab(b, change), 1)
			b.ReportAllocs()
			for b.Loop() {
				r.put(1, 'm', 200, 0)
				r.consume(1, r.fin)
			}
		})
	}
}
