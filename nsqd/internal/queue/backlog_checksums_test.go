package queue

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

// publishSized publishes n different bodies of the given size, and returns them sorted.
func (r *replicationRig) publishSized(t *Topic, n, size int, delay time.Duration) (bodies []string) {
	r.t.Helper()
	for i := range n {
		bodies = append(bodies, fmt.Sprintf("%06d", i)+strings.Repeat("x", size-6))
	}
	for part := range slices.Chunk(bodies, 20) {
		var batch [][]byte
		for _, body := range part {
			batch = append(batch, []byte(body))
		}
		r.must(t.Publish(batch, delay))
	}
	return bodies
}

// zero overwrites size bytes of a file with zeros at each of the offsets.
func (r *replicationRig) zero(path string, size int, offsets ...int64) {
	r.t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	r.must(err)
	defer f.Close()
	for _, offset := range offsets {
		_, err := f.WriteAt(make([]byte, size), offset)
		r.must(err)
	}
}

// wantSettled checks that no message remains on either nsqd after the given number were restored.
func (r *replicationRig) wantSettled(restored int) {
	r.t.Helper()
	r.awaitSync()
	r.awaitHeld(0)
	r.wantUnfinished(r.primary, 0)
	// A message is counted after its fsync. By then it can be finished, and a later link can be in sync.
	r.await(fmt.Sprintf("%d messages are restored", restored), func() bool { return int(r.restored.Load()) >= restored })
	if got := int(r.restored.Load()); got != restored {
		r.t.Errorf("%d messages were restored, want %d", got, restored)
	}
}

func TestCorruptBodiesAreRestoredFromTheReplica(t *testing.T) {
	type scenario struct {
		messages, size int
		queue          string
		stopped        bool
	}
	cases := make(map[string]scenario)
	for size, messages := range map[int]int{1000: 500, 50_000: 20} {
		for _, queue := range []string{"t", "t:c"} {
			for _, stopped := range []bool{true, false} {
				cases[fmt.Sprintf("%d bytes in %s, stopped %v", size, queue, stopped)] = scenario{messages, size, queue, stopped}
			}
		}
	}
	simulateEach(t, cases, func(t *testing.T, s scenario) {
		r := newReplicatedPair(t, unsynced)
		topic, _ := r.queue(r.primary, "t", "c")
		r.must(topic.SetPaused(s.queue == "t"))
		bodies := r.publishSized(topic, s.messages, s.size, 0)
		dir := r.primary.opts.DataPath
		if s.stopped {
			r.must(r.primary.Close())
		}
		segment, blocks := filepath.Join(dir, s.queue+".diskqueue.000000.dat"), []int64{3 * diskspace.BlockSize, 40 * diskspace.BlockSize, 90 * diskspace.BlockSize}
		r.zero(segment, diskspace.BlockSize, blocks...)
		hit := 0
		for _, offset := range blocks {
			frame := int64(frameHeader + s.size)
			hit += int((offset+diskspace.BlockSize-1)/frame - offset/frame + 1)
		}
		if s.stopped {
			r.primary = r.start(withReplica, unsynced, inDir(dir))
			r.awaitSync()
		}
		r.must(r.primary.FindTopic("t").SetPaused(false))
		r.wantDelivered(r.primary, "t", "c", bodies)
		r.wantSettled(hit)
		if _, err := os.Stat(segment + ".bad"); err != nil {
			t.Error(err)
		}
	})
}

func TestCorruptParkedMessageIsRestoredOnce(t *testing.T) {
	type scenario struct {
		size   int
		finder string
	}
	cases := make(map[string]scenario)
	for _, size := range []int{1000, 50_000} {
		for _, finder := range []string{"a read", "scan", "restart"} {
			cases[fmt.Sprintf("%d bytes, found by %s", size, finder)] = scenario{size, finder}
		}
	}
	simulateEach(t, cases, func(t *testing.T, s scenario) {
		r := newReplicatedPair(t, unsynced)
		topic, c := r.queue(r.primary, "t", "c")
		c.mu.Lock()
		c.backlog.parkThreshold = 0
		c.mu.Unlock()
		bodies := r.publishSized(topic, 5, s.size, time.Hour)
		readAll := func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			for c.backlog.onDisk() > 0 {
				r.must(c.readAheadUnlocking())
			}
			if n := c.backlog.parked.Len(); n != len(bodies) {
				t.Errorf("%d messages are parked, want %d", n, len(bodies))
			}
		}
		readAll()
		listed, err := c.Messages(len(bodies))
		r.must(err)
		dir := r.primary.opts.DataPath
		r.zero(filepath.Join(dir, "t:c.diskqueue.000000.dat"), 100, int64(2*s.size+500))
		switch s.finder {
		case "scan":
			r.primary.health.Damaged()
			r.await("the message is restored", func() bool { return c.backlog.onDisk() > 0 })
			readAll()
		case "restart":
			r.primary = r.start(withReplica, unsynced, inDir(r.crash()))
			r.awaitSync()
			_, c = r.queue(r.primary, "t", "c")
		}
		var ids []MessageID
		for _, m := range listed {
			ids = append(ids, m.ID)
		}
		r.await("all messages are ready", func() bool {
			_, err := c.change(t.Context(), ids, c.hurrying())
			r.must(err)
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.backlog.memory.len() == len(bodies)
		})
		r.wantDelivered(r.primary, "t", "c", bodies)
		r.wantSettled(1)
	})
}

// After a power failure, the last messages lack their checksums, and one of them lacks a part of its body.
func TestIncompleteWriteIsRestoredFromTheReplica(t *testing.T) {
	simulateEach(t, map[string]bool{"with the replica": true, "only copy": false}, func(t *testing.T, replicaSurvives bool) {
		r := newReplicatedPair(t, unsynced)
		topic, _ := r.queue(r.primary, "t", "c")
		bodies := r.publishSized(topic, 20, 1000, 0)
		dir := r.crash()
		checksums := filepath.Join(dir, "t:c.diskqueue.000000.crc")
		info, err := os.Stat(checksums)
		r.must(err)
		r.must(os.Truncate(checksums, info.Size()/2))
		restored := 0
		if replicaSurvives {
			r.zero(filepath.Join(dir, "t:c.diskqueue.000000.dat"), 512, int64(15*(frameHeader+1000)+100))
			restored = 10
		} else {
			r.must(r.replica.Close())
			r.replica = r.start()
		}
		r.primary = r.start(withReplica, unsynced, inDir(dir))
		r.awaitSync()
		r.wantDelivered(r.primary, "t", "c", bodies)
		r.wantSettled(restored)
	})
}

// A message in memory outlives its corrupt copy on disk, which must then no longer reduce the depth.
func TestDamagedUnreadRewriteLeavesTheDepthCorrect(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t, unsynced)
		topic, c := r.queue(r.primary, "t", "c")
		bodies := r.publishSized(topic, 2, 1000, time.Hour)
		var ids []MessageID
		_, err := c.browser().eachOnDisk(diskqueue.Position{}, func(_ diskqueue.Position, m *WaitingMessage) bool {
			ids = append(ids, m.ID)
			return true
		})
		r.must(err)
		_, err = c.change(t.Context(), ids[:1], c.hurrying())
		r.must(err)
		_, err = c.change(t.Context(), ids[1:], c.deletion())
		r.must(err)
		r.zero(filepath.Join(r.primary.opts.DataPath, "t:c.diskqueue.000000.dat"), 10, 500, 1500)
		r.publish(topic, 0, 1, 0)
		_, err = c.browser().eachOnDisk(diskqueue.Position{}, func(diskqueue.Position, *WaitingMessage) bool { return true })
		r.must(err)
		r.wantUnfinished(r.primary, 2)
		c.mu.Lock()
		copies := c.backlog.rewrites.count
		err = c.readAheadUnlocking()
		c.mu.Unlock()
		if err != nil || copies != 2 {
			t.Fatalf("%d unread rewrites, error %v; want 2", copies, err)
		}
		r.publish(topic, 1, 3, 0)
		r.wantUnfinished(r.primary, 4)
		r.wantDelivered(r.primary, "t", "c", slices.Sorted(slices.Values(append(sortedNumbers(0, 3), bodies[0]))))
		r.wantSettled(0)
	})
}

func TestNSQDWithoutReplicationRemovesOrphanedChecksumFilesAndWritesNone(t *testing.T) {
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		for _, name := range []string{"gone.diskqueue.000003.crc", "kept.diskqueue.000000.crc", "kept.diskqueue.000000.dat", "other.crc"} {
			if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		s := startServer(t, func(o *options.Options) { o.SyncEvery, o.DataPath, o.MemQueueSize = 2500, dir, 0 })
		topic, err := s.Topic("t")
		if err == nil {
			err = topic.Publish([][]byte{[]byte("body")}, 0)
		}
		got, _ := filepath.Glob(filepath.Join(dir, "*.crc"))
		if want := []string{filepath.Join(dir, "kept.diskqueue.000000.crc"), filepath.Join(dir, "other.crc")}; err != nil || !slices.Equal(got, want) {
			t.Errorf("the files are %q, error %v; want %q", got, err, want)
		}
	})
}

func TestRestoredMessageStaysDeferredWhenItsDamagedRecordIsEvicted(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t, unsynced)
		topic, c := r.queue(r.primary, "t", "c")
		b := &c.backlog
		c.mu.Lock()
		b.parkThreshold = 0
		c.mu.Unlock()
		bodies := r.publishSized(topic, 5, 1000, time.Hour)
		readAll := func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			for b.onDisk() > 0 {
				r.must(c.readAheadUnlocking())
			}
			if ready := b.memory.len(); ready > 0 || b.parked.Len() != len(bodies) {
				t.Fatalf("%d messages are ready and %d parked, want 0 and %d", ready, b.parked.Len(), len(bodies))
			}
		}
		readAll()
		r.zero(filepath.Join(r.primary.opts.DataPath, "t:c.diskqueue.000000.dat"), 100, 2500)
		r.primary.health.Damaged()
		r.await("the message is restored", func() bool { return b.onDisk() > 0 })

		c.mu.Lock()
		b.acquireDiskUnlocking()
		c.evictParkedUnlocking(slices.Collect(b.parked.All()))
		b.releaseDiskLocked()
		c.mu.Unlock()
		readAll()
	})
}
