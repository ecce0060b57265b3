package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// The replica restores the messages that its primary has lost, even if the primary has moved to
// another replica. Publishes are unsynced, because the message log would otherwise undo the damage after a crash.
func TestReplicationRepairsPrimary(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(s *site, a *broker){
		"truncated after a stop":      func(s *site, a *broker) { a.MustStop(); a.damage(queueFiles, halve) },
		"truncated after a crash":     func(s *site, a *broker) { a.Kill(); a.damage(queueFiles, halve) },
		"truncated while running":     func(s *site, a *broker) { a.damage(queueFiles, halve) },
		"queue removed after a stop":  func(s *site, a *broker) { a.MustStop(); a.damage("t:x.*", os.Remove) },
		"queue removed after a crash": func(s *site, a *broker) { a.Kill(); a.damage("t:x.*", os.Remove) },
		"queue removed before a stop": func(s *site, a *broker) { a.damage("t:x.*", os.Remove); a.Stop() },
		"nsqd.dat removed":            func(s *site, a *broker) { a.MustStop(); a.damage("nsqd.dat", os.Remove) },
		"backup of a running nsqd":    func(s *site, a *broker) { dir := a.backup(); s.publish(a, 500); a.Kill(); a.data = dir },
		"backup of a stopped nsqd": func(s *site, a *broker) {
			a.MustStop()
			dir := a.backup()
			a.start()
			s.settle()
			s.publish(a, 500)
			a.MustStop()
			a.data = dir
		},
	} {
		for _, moves := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, new replica %v", name, moves), func(t *testing.T) {
				s := newSite(t, harness.Unsynced, noFailover)
				a, b := s.pair("--copies=1")
				s.publish(a, 500)
				fault(s, a)
				b.MustStop()
				a.start()
				if moves {
					s.awaitReplica(a, s.add("--copies=1"))
				}
				b.start()
				s.settle()
				s.wantExactlyOnce()
			})
		}
	}
}

func TestReplicationRepairsDamageThatAConsumerFinds(t *testing.T) {
	s := newSite(t)
	a, _ := s.pair()
	s.publish(a, 2000)
	s.awaitBacklogInFiles(a, 2000)
	a.damage(queueFiles, halve)
	s.wantExactlyOnce()
}

// A primary without its data directory has nothing to send. That must not empty the replica's copy.
func TestReplicationOutlivesPrimaryDataPath(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*broker){"crash": (*broker).Kill, "stop": func(a *broker) { a.Stop() }} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			a, b := s.pair("--copies=1")
			s.publish(a, 2000)
			a.unlink()
			b.MustStop()
			b.start()
			s.awaitCopies(b, "the primary reconnects", func(c copiesStatus) bool { return c.copyOf(a).Connected })
			time.Sleep(1500 * time.Millisecond) // the primary checks its data directory every second
			end(a)
			s.wantExactlyOnce()
		})
	}
}

// A primary leaves a replica that has lost its data directory, and refills one that has lost files.
func TestReplicationRepairsReplica(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(b *broker){
		"data path removed":       (*broker).unlink,
		"replica store removed":   func(b *broker) { b.damage("replicas", os.RemoveAll) },
		"truncated while running": func(b *broker) { b.damage(replicaFiles, halve) },
		"truncated after a stop":  func(b *broker) { b.MustStop(); b.damage(replicaFiles, halve); b.start() },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "--copies-required=2")
			a, b, c := s.trio()
			s.publish(a, 1000)
			stop := s.publishSteadily(a.TCP)
			before := a.own().Epoch
			fault(b)
			s.awaitCopies(a, "the primary is in sync again", func(c copiesStatus) bool { return c.Own.Complete && c.Own.Epoch > before })
			stop()
			if name == "data path removed" {
				s.awaitReplica(a, c)
				b.Kill()
			}
			a.lose()
			s.wantNoLoss()
		})
	}
}

// A few deferred messages retain neither the disk space nor the finished messages behind them.
func TestReplicationReclaimsSpaceBehindDeferredMessages(t *testing.T) {
	const deferred, messages = 600, 150_000 // 34 MB in a disk queue
	s := newSite(t, noFailover, "--max-bytes-per-file=1000000")
	a, b := s.pair("--copies=1")
	a.post("/channel/delete?topic=t&channel=y")
	deferSome := func(_ context.Context, number, _ int) time.Duration {
		if number%(messages/deferred) == 0 {
			return time.Hour
		}
		return finish
	}
	stop := s.consume(a.TCP, "x", deferSome)
	s.publish(a, messages)
	s.awaitHeld(b, a, deferred)
	stop()
	s.await("the space is reclaimed", func() error {
		if primary, replica := a.bytesIn(queueFiles), b.bytesIn(replicaFiles); primary > 5<<20 || replica > 25<<20 {
			return fmt.Errorf("the primary uses %d bytes, and the replica %d", primary, replica)
		}
		return nil
	})
	a.Kill()
	a.start()
	s.settle()
	s.consume(a.TCP, "x", deferSome)
	s.awaitDeferred(a, "x", deferred)
	if n := s.duplicates(); n > 0 {
		t.Errorf("%d finished messages were delivered again", n)
	}
}

// zeroBlocks overwrites three blocks of a file with zeros, as a failing disk does.
func zeroBlocks(path string) error {
	const block = 4096
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	for quarter := int64(1); quarter <= 3 && err == nil; quarter++ {
		_, err = f.WriteAt(make([]byte, block), info.Size()*quarter/4/block*block)
	}
	return errors.Join(err, f.Close())
}

// A damaged block hits the headers of small messages, but only the body of a large one.
func TestReplicationRestoresCorruptBodies(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		size, messages int
		inTopic        bool
		end            func(*broker)
	}{
		"small messages, after a stop":  {1000, 2000, false, (*broker).MustStop},
		"large messages, after a crash": {50_000, 101, false, (*broker).Kill},
		"large messages, while running": {50_000, 101, false, func(*broker) {}},
		"the backlog of a paused topic": {50_000, 101, true, (*broker).MustStop},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, harness.Unsynced, noFailover)
			s.size = c.size
			a, _ := s.pair("--copies=1")
			files := queueFiles
			if c.inTopic {
				files = "t.diskqueue.0*.dat"
				a.post("/topic/pause?topic=t")
			}
			s.publish(a, c.messages)
			c.end(a)
			a.damage(files, zeroBlocks)
			a.start()
			a.post("/topic/unpause?topic=t")
			s.wantExactlyOnce()
			s.settle()
		})
	}
}
