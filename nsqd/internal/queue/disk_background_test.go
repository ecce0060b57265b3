//go:build invariants

package queue

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskwork"
	"nsqraft/nsqd/internal/testkit"
)

// A cappedVolume serves the fsyncs of files one after another, 200 per second.
type cappedVolume struct {
	mu        sync.Mutex
	busyUntil time.Time
	segments  map[string]bool // those that were synced
}

// sync implements unsyncableFS.fails.
func (v *cappedVolume) sync(path string) (fails bool) {
	v.mu.Lock()
	wait := max(0, time.Until(v.busyUntil)) + 5*time.Millisecond
	v.busyUntil = time.Now().Add(wait)
	if name := filepath.Base(path); strings.Contains(name, ":") && strings.HasSuffix(name, "0.dat") {
		v.segments[name] = true
	}
	v.mu.Unlock()

	time.Sleep(wait)
	return false
}

func TestStoppedChannelsDoNotDelayPublishesOnACappedVolume(t *testing.T) {
	const topics, channels = 5, 20
	volume := &cappedVolume{segments: make(map[string]bool)}
	inLabOn(t, unsyncableFS{datadir.OS, volume.sync}, withSyncedPublishes, func(l *lab) {
		var rigs [topics]*deliveryRig
		for i := range topics * channels {
			rigs[i%topics] = newDeliveryRigOf(l, fmt.Sprint("t", i%topics), fmt.Sprint("c", i), 0)
		}

		var slowest time.Duration
		for i := range 150 {
			time.Sleep(100 * time.Millisecond)
			begun := time.Now()
			rigs[i%topics].put(1, 'm', 1000, 0)
			slowest = max(slowest, time.Since(begun))
		}
		if slowest > 20*time.Millisecond {
			l.T.Errorf("a publish took %v of simulated time, want at most four fsyncs", slowest)
		}

		volume.mu.Lock()
		defer volume.mu.Unlock()
		if len(volume.segments) != topics*channels {
			l.T.Errorf("%d of %d channels had their turn", len(volume.segments), topics*channels)
		}
	})
}

func TestClientsAndPositionsDoNotWaitForTheTurnsOfOtherQueues(t *testing.T) {
	inLab(t, withSyncedPublishes, func(l *lab) {
		work, blocked := l.env.dir.Work(), make(chan struct{})
		resume := sync.OnceFunc(func() { close(blocked) })
		defer resume()
		for _, lane := range []*diskwork.Lane{&work.Syncs, &work.Overwrites, &work.Replacements, &work.Expiry, &work.Compactions} {
			for range 100 {
				lane.Go(func() { <-blocked })
			}
		}

		l.setPolicies(policy.Policy{Selector: testkit.On("expiring", ""), MaxAge: policy.Duration(time.Second)})
		r, expiring := newDeliveryRigOf(l, "t", "c", 1), newDeliveryRigOf(l, "expiring", "kept", 0)
		l.Consumer("expiring", "deleted", 0)
		r.put(10, 'm', 1000, 0)
		expiring.put(10, 'm', 1000, 0)
		r.sleep(5 * time.Second)

		r.check(expiring.c.topic.DeleteChannel("deleted"))
		r.consume(4, r.fin)
		r.sleep(l.opts.SyncTimeout)
		if got, want := l.killed().Channel("t", "c").Depth, r.counts().Depth; got != want || want == 10 {
			l.T.Errorf("the depth is %d after a crash, and was %d", got, want)
		}

		expiring.expectCounts(10, 0)
		resume()
		r.sleep(time.Second)
		expiring.expectCounts(0, 0)
	})
}

func TestDrainedQueueBecomesIdleWithoutAnFsyncOfItsFiles(t *testing.T) {
	volume := &cappedVolume{segments: make(map[string]bool)}
	inLabOn(t, unsyncableFS{datadir.OS, volume.sync}, withSyncedPublishes, func(l *lab) {
		r := newDeliveryRig(l, 1)
		for range 3 {
			r.put(1, 'm', 1000, 0)
			r.consume(1, r.fin)
			r.sleep(5 * l.opts.SyncTimeout)
		}

		volume.mu.Lock()
		defer volume.mu.Unlock()
		if len(volume.segments) > 0 {
			l.T.Errorf("synced %v", volume.segments)
		}
	})
}
