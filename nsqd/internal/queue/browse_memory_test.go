package queue

import (
	"fmt"
	"testing"
	"time"
)

// The search deletes messages as it goes, which would deadlock if it held the mutex.
func TestSearchReadsMemoryOnceAndReleasesTheMutex(t *testing.T) {
	inLab(t, unsynced, func(l *lab) {
		c := queueOf(t, l.Broker, "t", "c").channel
		var bodies [][]byte
		for i := range 3 * memoryBatch {
			bodies = append(bodies, fmt.Append(nil, i))
		}
		if err := c.topic.Publish(bodies, time.Hour); err != nil {
			t.Fatal(err)
		}
		last := []MessageID{c.deferred.heap[len(bodies)-1].ID}
		examined := 0
		found := c.browser().lowestInMemory(MessageID{}, func(m *WaitingMessage) bool {
			examined++
			if examined == 1 {
				c.DeleteMessages(last)
			}
			return string(m.Body) == "2500"
		})
		if examined != len(bodies)-1 || len(found) != 1 || found[0].State != stateDeferred {
			t.Errorf("the search examined %d messages and found %+v, want %d and one deferred message", examined, found, len(bodies)-1)
		}
	})
}
