package faults

import (
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"nsqraft/internal/testing/nsqtest/thinpool"
	"nsqraft/internal/testing/shipped"
	"nsqraft/interop/internal/harness"
)

// A thinHost is an nsqd whose volume can have temporary write errors.
type thinHost struct {
	*broker
	site   *site
	volume *thinpool.Volume
	acked  []string
}

// writeErrors has the sequences of a temporary write error. Each ends without the page cache, which hides a loss.
var writeErrors = map[string]func(*thinHost){
	"graceful stop": func(h *thinHost) {
		h.failQueueSync()
		h.heal()
		h.reboot()
	},
	"eviction": func(h *thinHost) {
		h.failQueueSync()
		h.heal()
		h.volume.Evict()
	},
	"failed writeback and eviction": func(h *thinHost) {
		h.mustPublish(100)
		h.Halt() // consumers then read before the next fsync
		h.volume.Exhaust()
		h.writeSegmentsBack()
		h.volume.Extend()
		h.volume.Evict()
		h.MustSignal(syscall.SIGCONT)
	},
	"kill": func(h *thinHost) {
		h.failQueueSync()
		h.Kill()
		h.heal()
		h.reboot()
	},
	"start during the errors": func(h *thinHost) {
		h.failQueueSync()
		h.Kill()
		h.launch()
		h.site.await("nsqd serves clients", func() error { return harness.Get(h.HTTP, "/info", new(struct{})) })
		h.heal()
		h.reboot()
	},
	"growing log": func(h *thinHost) {
		h.mustPublish(1)
		h.volume.Exhaust()
		if h.publish(200_000) == nil {
			h.T.Fatal("a publish was acknowledged in an exhausted pool")
		}
		h.heal()

		h.mustPublish(100) // on ext4, these fill the log's other file, so it returns to the failed one
		h.Halt()
		h.site.must(harness.CutPower(h.volume.Dir))
		h.Kill()
		h.volume.Remount()
		h.start()
	},
}

func (h *thinHost) publish(size int) error {
	c, err := harness.DialV2(h.TCP)
	if err != nil {
		return err
	}
	defer c.Close()
	body := checkedBody(0, 0, len(h.acked), size)
	if err = c.Do(harness.Pub("t", body)); err == nil {
		h.acked = append(h.acked, body)
	}
	return err
}

func (h *thinHost) mustPublish(messages int) {
	for range messages {
		h.site.must(h.publish(3000))
	}
}

// failQueueSync lets the fsync of a queue file fail while only the message log has acknowledged messages.
func (h *thinHost) failQueueSync() {
	h.mustPublish(100)
	h.Halt() // postpones the periodic fsync
	h.volume.Exhaust()
	h.MustSignal(syscall.SIGCONT)
	h.publish(5000) // may fail; it needs a new block even if that fsync has just run
	h.site.await("the fsync fails", h.Logs("sync "+h.data+"/t:", 0))
}

// writeSegmentsBack writes the queue files from another process.
func (h *thinHost) writeSegmentsBack() {
	h.syncFiles("t:*0.dat") // fails, unless nsqd has just synced them
}

// syncFiles syncs the message log and the matching files from another process. Without an argument, sync would write
// all file systems. An exhausted ext4 volume, also that of another test, would then lose metadata and become read-only.
func (h *thinHost) syncFiles(pattern string) error {
	files := append(h.files(pattern), h.files("nsqd.messages.?")...)
	if len(files) == 0 {
		h.T.Fatalf("there is no message log, and no file matches %s", pattern)
	}
	return exec.Command("sync", files...).Run()
}

// heal ends the write errors, and waits until nsqd has recovered.
func (h *thinHost) heal() {
	h.volume.Extend()
	h.start()
	h.site.await("nsqd accepts a publish", func() error { return h.publish(1000) })
}

func (h *thinHost) reboot() {
	h.MustStop()
	h.volume.Remount()
	h.start()
}

// wantDelivered consumes a channel on all nsqds, because a failing disk can cause a failover.
func (h *thinHost) wantDelivered(channel string) {
	var nsqds []*harness.NSQD
	for _, b := range h.site.brokers {
		nsqds = append(nsqds, b.NSQD)
	}
	wantWholeBacklog(h.T, "t", channel, h.acked, nsqds...)
}

func checkWriteErrors(t *testing.T, profile shipped.Profile, newVolume func(testing.TB) *thinpool.Volume) {
	t.Parallel()
	for name, sequence := range writeErrors {
		t.Run(name, func(t *testing.T) {
			h := &thinHost{site: newSite(t), volume: newVolume(t)}
			h.broker = h.site.startShipped(profile, h.volume.Dir)
			h.createQueues()
			sequence(h)
			for _, channel := range channels {
				h.wantDelivered(channel)
			}
			harness.NoBadFiles(t, h.data)
		})
	}
}

// The long stage has the other settings and XFS.
func TestTemporaryWriteErrorsLoseNothing(t *testing.T) {
	checkWriteErrors(t, shipped.Packaged, thinpool.NewExt4)
}

// lostPublishes has sequences in which the kernel discards the new blocks of the message log or of a spill.
var lostPublishes = map[string]struct {
	syncTimeout string // with 1h, the log keeps a refused publish, so that the next one needs new blocks too
	sequence    func(*thinHost)
}{
	"large commit after small ones": {"1h", func(h *thinHost) {
		for range 107 {
			h.site.must(h.publish(100))
		}
		h.site.must(h.syncQueueFiles())
		h.losePublish(1, 300_000)
	}},
	"one message between two lost commits": {"1h", func(h *thinHost) {
		h.mustPublish(1)
		h.losePublish(300, 1000)
		h.awaitRepair()
		h.site.must(h.publish(9000))
		h.losePublish(300, 1000)
	}},
	"spilled header without body and checksum": {"2s", func(h *thinHost) {
		for range 107 { // the next checksum needs a new block
			h.site.must(h.publish(100))
		}
		h.awaitSpill()
		h.loseSpill(20_000)
	}},
	"one message between two lost spills": {"2s", func(h *thinHost) {
		h.mustPublish(1)
		h.awaitSpill()
		h.loseSpill(20_000)
		h.awaitSpill()
		h.site.must(h.publish(9000))
		h.awaitSpill()
		h.loseSpill(20_000)
	}},
}

// awaitSpill waits until the channels' files have all acknowledged messages, and nsqd is healthy.
func (h *thinHost) awaitSpill() {
	h.site.awaitBacklogInFiles(h.broker, len(h.acked))
	harness.AwaitPing(h.T, h.Process, h.HTTP)
}

// loseSpill lets the spill of an acknowledged message fail, and evicts its pages before the errors end.
func (h *thinHost) loseSpill(size int) {
	h.site.must(h.publish(size))
	h.Halt() // postpones the spill
	h.volume.Exhaust()
	log, err := os.Stat(h.Log)
	h.site.must(err)
	h.MustSignal(syscall.SIGCONT)
	h.site.await("the spill fails", h.Logs("from the message log to their file: fdatasync "+h.data+"/t:", log.Size()))
	h.volume.Evict()
	h.volume.Extend()
}

// syncQueueFiles syncs the channels' segments and checksum files from another process.
func (h *thinHost) syncQueueFiles() error {
	return h.syncFiles("t:*.diskqueue.0*")
}

// losePublish sends an MPUB while the pool is exhausted, and evicts its pages before the errors end.
func (h *thinHost) losePublish(messages, size int) {
	c, err := harness.DialV2(h.TCP)
	h.site.must(err)
	defer c.Close()

	log, err := os.Stat(h.Log)
	h.site.must(err)
	h.volume.Exhaust()
	if c.Do(harness.MPub("t", slices.Repeat([]string{checkedBody(1, 0, 0, size)}, messages)...)) == nil {
		h.T.Fatal("a publish was acknowledged in an exhausted pool")
	}
	h.site.await("the commit fails", h.Logs("commit the message log: fdatasync ", log.Size()))
	h.syncQueueFiles() // fails; an eviction skips dirty pages
	h.volume.Evict()
	h.volume.Extend()
}

// awaitRepair publishes to another topic until that succeeds.
func (h *thinHost) awaitRepair() {
	h.site.await("nsqd accepts a publish", func() error {
		c, err := harness.DialV2(h.TCP)
		if err != nil {
			return err
		}
		defer c.Close()
		return c.Do(harness.Pub("other", "probe"))
	})
}

// checkLostPublishes calls interrupt after each sequence, before a publish has caused the repair.
func checkLostPublishes(t *testing.T, profile shipped.Profile, newVolume func(testing.TB) *thinpool.Volume, interrupt func(*thinHost)) {
	for name, tt := range lostPublishes {
		t.Run(name, func(t *testing.T) {
			h := &thinHost{site: newSite(t), volume: newVolume(t)}
			h.broker = h.site.startShipped(profile, h.volume.Dir, "--sync-timeout="+tt.syncTimeout)
			h.createQueues()
			h.awaitRepair()

			tt.sequence(h)
			interrupt(h)
			h.awaitRepair()
			h.mustPublish(2)
			for _, channel := range channels {
				h.wantDelivered(channel)
			}
		})
	}
}

// The long stage has the other settings, XFS and restarts.
func TestLostPublishTearsAndHidesNoMessage(t *testing.T) {
	t.Parallel()
	checkLostPublishes(t, shipped.Packaged, thinpool.NewExt4, func(*thinHost) {})
}
