//go:build system

package queue

import (
	"fmt"
	"math"
	"testing"

	"nsqraft/internal/api/cluster"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

func TestBacklogLeavesAPartOfTheReserveToOtherTopics(t *testing.T) {
	for name, tt := range map[string]struct {
		topics, channels int
		stuck            bool // each channel has a consumer that takes no message
		filler           bool // another program takes all free space
	}{
		"topic without a channel": {1, 0, false, true},
		"many unread topics":      {30, 1, false, true},
		"stuck consumers":         {2, 1, true, true},
		"abandoned channels":      {1, 20, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			volume := onSharedVolume(t)
			inLab(t, volume, func(l *lab) {
				live := newDeliveryRig(l, 1)
				if tt.filler {
					takeFreeSpace(t, l.opts.DataPath)
				}
				live.sleep(2 * diskspace.WatchInterval)
				queued := 0
				fill := func(name string) {
					topic := queueOf(t, l.Broker, name, "").topic
					for topic.Publish([][]byte{make([]byte, 10_000)}, 0) == nil {
						queued += max(1, tt.channels)
					}
				}
				for i := range tt.topics {
					topic := fmt.Sprint("u", i)
					for c := range tt.channels {
						r := newDeliveryRigOf(l, topic, fmt.Sprint("c", c), 0)
						if !tt.stuck {
							r.c.unsubscribe(r.co)
						}
					}
					fill(topic)
				}
				if queued < 400 {
					t.Errorf("%d messages are queued, want half of the reserve", queued)
				}
				for range 10 {
					live.put(20, 'm', 10_000, 0)
					live.put(20, 'm', 10_000, 0)
					live.consume(math.MaxInt, live.fin)
					fill("u0")
					live.check(l.Health())
				}
				l.wantState(200, "")

				if !tt.stuck { // publishers should avoid an nsqd on which no topic has consumers or space
					live.c.unsubscribe(live.co)
					fill("u0")
					l.wantState(500, cluster.Failing)
					live = newDeliveryRig(l, 1)
					l.wantState(200, "")
				}
				queued += live.publishUntilRefused(10_000)
				l.Shutdown()
				if saved := newLab(l.T, volume).topics.unfinishedCount(); saved != queued {
					t.Errorf("%d messages were saved, want %d", saved, queued)
				}
			})
		})
	}
}

func TestBacklogAtTheMemoryBudgetStopsNoOtherTopicOnAFullDisk(t *testing.T) {
	volume := onSharedVolume(t)
	both := func(o *options.Options) {
		volume(o)
		withBudget(o)
	}
	inLab(t, both, func(l *lab) {
		live, unread := newDeliveryRig(l, 1), newDeliveryRigOf(l, "u", "c", 0)
		takeFreeSpace(t, l.opts.DataPath)
		live.sleep(2 * diskspace.WatchInterval)
		queued := unread.publishUntilRefused(10_000)
		for range 10 {
			for range 10 { // nearly half of the budget's last eighth
				live.put(1, 'm', 10_000, 0)
			}
			live.consume(10, live.fin)
		}
		l.wantState(200, "")
		l.Shutdown()
		if saved := newLab(l.T, volume).topics.unfinishedCount(); saved != queued || queued > testBudget/10_000 {
			t.Errorf("%d of %d messages were saved; want all, and at most %d", saved, queued, testBudget/10_000)
		}
	})
}
