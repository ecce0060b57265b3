package queue

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/origin"
	"nsqraft/nsqd/internal/replication"
)

// breakOrigins makes the reads of the origins of the topic "dead" fail until repair is called.
func breakOrigins(t testing.TB, dir string) (repair func()) {
	t.Helper()
	path := filepath.Join(dir, "dead"+origin.Suffix)
	time.Sleep(5 * time.Second) // the origins move from the message log to their file
	if err := errors.Join(os.Rename(path, path+".away"), os.Mkdir(path, 0o700)); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := errors.Join(os.Remove(path), os.Rename(path+".away", path)); err != nil {
			t.Fatal(err)
		}
	}
}

// originsIn reads and closes a snapshot, and counts the messages that have an origin.
func originsIn(s replication.Cursor) (n int, err error) {
	defer s.Close()
	for {
		batches, err := s.Next()
		if errors.Is(err, io.EOF) {
			return n, nil
		} else if err != nil {
			return n, err
		}
		for _, b := range batches {
			for rest := b.Frames; len(rest) > 0 && b.Origins; {
				var m Message
				rest = m.unpack(rest)
				if _, encoded := replication.CutOrigin(m.Body); len(encoded) > 0 {
					n++
				}
			}
		}
	}
}

func TestSnapshotFailsWhileOriginsCannotBeRead(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.badDeploy(30)
		repair := breakOrigins(t, l.opts.DataPath)
		if n, err := originsIn(l.replication.Snapshot("dead", false)); err == nil {
			t.Errorf("the snapshot has %d of 25 origins, and no error", n)
		}
		repair()
		if n, err := originsIn(l.replication.Snapshot("dead", false)); n != 25 || err != nil {
			t.Errorf("the snapshot has %d of 25 origins; error %v", n, err)
		}
	})
}

func TestSnapshotKeepsTheOriginsOfFinishedMessages(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.badDeploy(30)
		snapshot := l.replication.Snapshot("dead", false)
		l.wantRemoved("", Removal{Delete: true}, wire.DeadLettersChanged{Done: 25})
		time.Sleep(2 * sweepInterval)
		if n, err := originsIn(snapshot); n != 25 || err != nil {
			t.Errorf("the snapshot has %d of 25 origins; error %v", n, err)
		}
		time.Sleep(2 * sweepInterval)
		if n := l.FindTopic("dead").dead.origins.Len(); n != 0 {
			t.Errorf("%d origins remain after the snapshot was closed", n)
		}
	})
}

func TestPumpWaitsWhileOriginsCannotBeRead(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		r.queue(r.primary, "orders", "billing")
		r.queue(r.primary, "orders", "email")
		setPolicies(t, r.primary.Broker, sharedDeadLetters)
		failInChannels(t, r.primary.Broker, 0, 30, map[string]int{"billing": 3, "email": 2})
		dead, _ := r.primary.Topic("dead")
		r.await("the dead letters are moved", func() bool { return dead.unfinished() == 25 && r.primary.Unfinished() == 25 })
		repair := breakOrigins(t, r.primary.opts.DataPath)
		_, c := r.queue(r.primary, "dead", "kept")
		r.await("the pump stops", func() bool {
			dead.mu.Lock()
			defer dead.mu.Unlock()
			return !dead.pumping && (dead.backlog.held.count > 0 || dead.backlog.onDisk() == 0)
		})
		repair()
		r.await("the pump is done", func() bool { return c.unfinished() == 25 && dead.unfinished() == 0 })
		r.must(r.primary.Close())
		r.takeOver(25)
		r.await("the replica's pump is done", func() bool { return r.replica.FindTopic("dead").unfinished() == 0 })
		wantDeadLetters(t, r.replica.Broker, "kept", "[billing attempts:10 email attempts:15]")
	})
}

func TestRedriveEmptiesAQueueThatEndsWithDamage(t *testing.T) {
	inLab(t, unsynced, func(l *lab) {
		l.badDeploy(30)
		path := filepath.Join(l.opts.DataPath, "dead.diskqueue.000000.dat")
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		clear(content[len(content)-frameHeader-len("28"):])
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		l.wantRemoved("", Removal{}, wire.DeadLettersChanged{Done: 24})
		if n := l.FindTopic("dead").unfinished(); n != 0 {
			t.Errorf("%d messages remain", n)
		}
	})
}
