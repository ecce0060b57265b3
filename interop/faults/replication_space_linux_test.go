package faults

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// These tests give the holders of copies small file systems.

const (
	// smallDisk is the size of a holder's file system.
	smallDisk = 32 << 20
	// headroom is the free space that a holder on smallDisk keeps for its own publishes.
	headroom = smallDisk / 8

	// largeBody is the size of a message in these tests, and perMB the number of such messages in 1 MB.
	largeBody = 10_000
	perMB     = 100
)

// A smallBroker is an nsqd on a file system of smallDisk bytes.
type smallBroker struct {
	*broker
	disk *harness.Volume
	idle int64 // free bytes without messages
}

// addSmall starts a smallBroker that queues its own messages on disk.
func (s *site) addSmall(flags ...string) *smallBroker {
	s.t.Helper()
	disk := harness.NewTmpfs(s.t, strconv.Itoa(smallDisk))
	b := s.prepare(append(flags, "--mem-queue-size=0", "--max-bytes-per-file=1000000")...)
	b.data = disk.Dir
	b.start()
	s.awaitRegistered(b)
	return &smallBroker{b, disk, disk.Free()}
}

// smallPair starts a primary with topic t on a large disk, and its replica on a small one. The flags
// are the primary's.
func (s *site) smallPair(flags ...string) (primary *broker, replica *smallBroker) {
	s.t.Helper()
	s.size = largeBody
	replica, primary = s.addSmall("--copies=1"), s.prepare(flags...)
	primary.data = harness.MemoryDir(s.t)
	primary.start()
	primary.createQueues()
	s.awaitReplica(primary, replica.broker)
	return primary, replica
}

// publishOwn publishes the given number of bytes to the holder's topic "own". All of them must be accepted.
func (b *smallBroker) publishOwn(bytes int) {
	b.T.Helper()
	for ; bytes > 0; bytes -= 100_000 {
		b.Publish("own", strings.Repeat("o", min(bytes, 100_000)))
	}
}

// awaitSpaceReturned waits until the holder uses little more disk space than after its start.
func (s *site) awaitSpaceReturned(b *smallBroker) {
	s.t.Helper()
	s.await("the disk space of "+b.Name+" returns", func() error {
		if used := b.idle - b.disk.Free(); used > 9<<20 { // a copy's current file has up to 8 MiB
			return fmt.Errorf("it uses %d bytes, %d of them for copies", used, b.bytesIn(replicaFiles))
		}
		return nil
	})
}

func (s *site) awaitNoReplica(primary *broker) {
	s.t.Helper()
	s.awaitCopies(primary, "the primary reports that it has no replica", func(c copiesStatus) bool {
		return c.Own.State == "no_replica" && !c.Own.Complete && c.Own.Problem != ""
	})
}

// during calls check repeatedly for the given time.
func during(d time.Duration, check func()) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		check()
	}
}

// A backlog without consumers outgrows the disks of all other nsqds, with and without replication of
// their own.
func TestBacklogDoesNotFillOtherNSQDs(t *testing.T) {
	s := newSite(t, harness.ReplicaOptional, noFailover)
	a, first := s.smallPair()
	holders := []*smallBroker{first, s.addSmall("--copies=1"), s.addSmall()}
	wantHeadroom := func() {
		t.Helper()
		for _, b := range holders {
			if free := b.disk.Free(); free < headroom {
				t.Fatalf("%s has %d bytes free, and %d bytes of copies", b.Name, free, b.bytesIn(replicaFiles))
			}
		}
	}
	for range 36 {
		s.publish(a, perMB)
		wantHeadroom()
	}
	s.awaitNoReplica(a)
	during(2*time.Second, wantHeadroom)
	s.await("only one nsqd keeps a part of the backlog", func() error {
		var sizes []int64
		for _, b := range holders {
			if size := b.bytesIn("replicas/" + a.id + "/*"); size > 1<<20 {
				sizes = append(sizes, size)
			}
		}
		if len(sizes) > 1 {
			return fmt.Errorf("the copies have %v bytes", sizes)
		}
		return nil
	})
	for _, b := range holders {
		b.publishOwn(1 << 20)
	}
	s.awaitAtRisk(a.HTTP, "not replicated")

	for _, b := range holders {
		b.post("/topic/empty?topic=own")
	}
	s.wantExactlyOnce()
	for _, b := range holders {
		s.awaitSpaceReturned(b)
	}
	s.settle()
	s.awaitSafe()
}

// A replica without disk space keeps its copy current. It is in sync again once the backlog fits.
func TestFullReplicaReceivesFinishes(t *testing.T) {
	s := newSite(t, harness.ReplicaOptional, noFailover)
	a, b := s.smallPair()
	s.publish(a, 36*perMB)
	s.awaitNoReplica(a)
	c, err := b.copies()
	s.must(err)
	held := c.copyOf(a).Messages
	if held < 2*5*perMB {
		t.Fatalf("the full replica keeps %d messages", held)
	}
	s.finishSome(a, "x", perMB)
	s.awaitCopies(b.broker, "the copy shrinks", func(c copiesStatus) bool { return c.copyOf(a).Messages <= held-perMB })

	for _, channel := range channels {
		a.post("/channel/empty?topic=t&channel=" + channel)
		s.recordDiscard(channel)
	}
	s.awaitSpaceReturned(b)
	s.awaitReplica(a, b.broker)
	s.publish(a, perMB)
	s.takeOver(a, b.broker)
	s.wantExactlyOnce()
}

// fillHeadroom publishes to the holder until it has less free space than its headroom, or until its
// copy of the primary's messages is released.
func (b *smallBroker) fillHeadroom() (published int) {
	b.T.Helper()
	for ; b.disk.Free() > headroom*3/4 && b.bytesIn(replicaFiles) > 1<<20; published += 200_000 {
		b.publishOwn(200_000)
	}
	return published
}

func TestHolderReclaimsACopyForItsOwnPublishes(t *testing.T) {
	s := newSite(t, harness.ReplicaOptional, noFailover)
	a, b := s.smallPair()
	s.publish(a, 10*perMB)
	s.awaitReplica(a, b.broker)
	published := b.fillHeadroom()
	s.await("the copy is released", func() error {
		b.publishOwn(100)
		if size := b.bytesIn(replicaFiles); size > 1<<20 {
			return fmt.Errorf("it has %d bytes, and %d bytes are free", size, b.disk.Free())
		}
		return nil
	})
	b.publishOwn(25_000_000 - published) // exceeds the space that the copy leaves free
	s.awaitNoReplica(a)
	b.post("/topic/delete?topic=own")
	s.awaitReplica(a, b.broker)
	s.takeOver(a, b.broker)
	s.wantExactlyOnce()
}

func TestNSQDOptsOutOfStoringCopies(t *testing.T) {
	const optOut = "--copies-disk-percent=0"
	s := newSite(t, harness.ReplicaOptional, noFailover)
	b := s.add("--copies=1", optOut)
	s.awaitRegistered(b)
	a := s.add()
	a.createQueues()
	s.publish(a, 500)
	s.awaitNoReplica(a)
	c := s.add("--copies=1")
	s.awaitReplica(a, c)
	if files := b.files(replicaFiles); len(files) > 0 {
		t.Errorf("the nsqd that has opted out stores %v", files)
	}

	// A replica that opts out keeps its copy until the primary has another replica.
	c.MustStop()
	c.set(optOut)
	c.start()
	s.awaitNoReplica(a)
	s.awaitHeld(c, a, 1000)
	d := s.add("--copies=1")
	s.awaitReplica(a, d)
	s.awaitHeld(c, a, 0)
	s.takeOver(a, d)
	s.wantExactlyOnce()
}

func TestOperatorRemovesACopy(t *testing.T) {
	s := newSite(t)
	a, b := s.smallPair()
	s.publish(a, 12*perMB)
	if r, err := harness.Request("POST", b.HTTP, "/copies/remove?id="+a.id, ""); err != nil || r.Status != http.StatusConflict {
		t.Errorf("the removal of a connected primary's copy returns %d %s, %v", r.Status, r.Body, err)
	}
	a.MustStop()
	s.awaitCopies(b.broker, "the copy is listed with its size", func(c copiesStatus) bool {
		k := c.copyOf(a)
		return !k.Connected && k.Messages == 2*12*perMB && k.Bytes >= 12_000_000
	})
	s.awaitAtRisk(a.HTTP)
	s.wantNSQCtl("nsqd replication", 0, a.HTTP, "2,400")
	s.wantNSQCtl("nsqd remove-copy "+a.HTTP+" --dry-run", 0, "2,400")
	s.awaitHeld(b.broker, a, 2*12*perMB)
	s.wantNSQCtl("nsqd remove-copy "+a.HTTP+" --yes", 0, "2,400")
	s.awaitSpaceReturned(b)
	s.awaitHeld(b.broker, a, 0)

	a.start() // the removal has not finished its messages
	s.awaitReplica(a, b.broker)
	s.wantExactlyOnce()
}

// Four channels share the bodies in a copy, but not in the holder's own queues, where they do not fit.
func TestFailoverProceedsWithinTheAvailableSpace(t *testing.T) {
	const messages = 12 * perMB
	s := newSite(t)
	a, b := s.smallPair()
	a.CreateQueues("t/z1", "t/z2")
	s.publish(a, messages)
	s.awaitHeld(b.broker, a, 4*messages)
	stop := s.consume(b.TCP, "x", finishAll)
	a.lose()
	s.await("the channel with a consumer receives all of its messages", func() error {
		if left := s.outstanding("x"); left > 0 {
			return fmt.Errorf("%d are left, and %d were delivered twice", left, s.duplicates())
		}
		return nil
	})
	s.awaitCopies(b.broker, "the holder reports the blocked failover", func(c copiesStatus) bool {
		k := c.copyOf(a)
		return k.Importing && k.Problem != "" && k.Messages > 0
	})
	s.awaitVerdict("nsqctl status reports the number of messages left", func(v verdict) bool {
		c, err := b.copies()
		s.must(err)
		left := c.copyOf(a).Messages
		return v.code == 1 && v.reports(a.HTTP, fmt.Sprintf("%d,%03d", left/1000, left%1000))
	})
	b.publishOwn(1 << 20)
	b.post("/topic/delete?topic=own")

	harness.AwaitDrained(t, b.NSQD, "t", "x")
	b.MustStop() // the progress is durable
	b.start()
	for _, channel := range []string{"z1", "z2"} {
		got, deliveries := harness.Consume(t, b.TCP, "t", channel, messages, settleTimeout), 0
		for _, times := range got {
			deliveries += times
		}
		if len(got) != messages || deliveries != messages {
			t.Fatalf("channel %s has delivered %d of %d messages in %d deliveries", channel, len(got), messages, deliveries)
		}
	}
	stop()
	s.wantExactlyOnce()
	s.awaitFailover(a)
	s.awaitSpaceReturned(b)
	s.awaitSafe()
}
