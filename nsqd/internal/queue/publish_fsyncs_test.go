package queue

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/testkit"
)

// Fifty publishes per second reach 25 topics with four channels each. In each topic, one consumer requeues
// every message once, so positions, read marks and channel states change.
func TestFsyncsDoNotGrowWithTheNumberOfActiveQueues(t *testing.T) {
	const topics, publishes = 25, 400
	var ofLog, others atomic.Int64
	counting := unsyncableFS{datadir.OS, func(path string) bool {
		if strings.Contains(path, "nsqd.messages.") {
			ofLog.Add(1)
		} else {
			others.Add(1)
		}
		return false
	}}
	inLabOn(t, counting, withSyncedPublishes, func(l *lab) {
		l.setPolicies(policy.Policy{Selector: testkit.On("t*", ""), MaxBytes: 1 << 30, MaxAttempts: 5, DeadLetterTopic: "dead"})
		var rigs [topics][4]*deliveryRig
		for i := range rigs {
			for j := range rigs[i] {
				rigs[i][j] = newDeliveryRigOf(l, fmt.Sprint("t", i), fmt.Sprint("c", j), 10)
			}
		}
		var stateBytes int64
		publish := func(n int) {
			for i := range n {
				channels := rigs[i%topics]
				channels[0].put(1, 'm', 1000, 0)
				for j, r := range channels {
					r.consume(10, func(d Delivery) {
						if j == 0 && d.Attempts == 1 {
							r.req(d, 400*time.Millisecond)
						} else {
							r.fin(d)
						}
					})
				}
				channels[0].sleep(20 * time.Millisecond)
				if i%topics == 0 {
					stateBytes += dataPathBytes(t, l.opts.DataPath, "*.state.dat")
				}
			}
		}

		publish(topics)
		ofLog.Store(0)
		others.Store(0)
		publish(publishes)
		if ofLog.Load() > publishes*11/10 || others.Load() > 0 {
			l.T.Errorf("%d publishes caused %d fsyncs of the log and %d of other files, want one each and none", publishes, ofLog.Load(), others.Load())
		}
		if stateBytes == 0 {
			l.T.Error("no channel has stored its state")
		}
	})
}
