package queue

import (
	"bytes"
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/server/nsqdenv"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/testkit"
)

// unsyncableFS is a file system on which the fsyncs of the selected files fail.
type unsyncableFS struct {
	datadir.FS
	fails func(path string) bool
}

func (u unsyncableFS) OpenFile(path string, flag int) (datadir.File, error) {
	f, err := u.FS.OpenFile(path, flag)
	if err != nil {
		return nil, err
	}
	return &unsyncableFile{f, u.fails}, nil
}

type unsyncableFile struct {
	datadir.File
	fails func(path string) bool
}

func (u unsyncableFile) SyncData() error { return u.Sync() }

func (u unsyncableFile) Sync() error {
	if u.fails(u.Name()) {
		return syscall.EIO
	}
	return u.File.Sync()
}

func TestMessageKeepsItsDeadlineAfterAFailedFsync(t *testing.T) {
	o, failing := testkit.Options(t), new(atomic.Bool)
	o.SyncEvery = 1
	env := withBroker(testkit.NewOn(unsyncableFS{datadir.OS, func(string) bool { return failing.Load() }}, o, testkit.Log(t), nsqdenv.Env{})).env
	if err := env.dir.Prepare(0); err != nil {
		t.Fatal(err)
	}
	defer env.dir.CloseLog()
	s, err := env.openStore("t:c", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	deadline := time.Now().Add(time.Hour).UnixNano()
	if _, err = writeInParts(s.put, singles([]*Message{{ID: env.ids.ID(1), Body: []byte("m"), notBefore: deadline}})); err != nil {
		t.Fatal(err)
	}
	failing.Store(true)
	if err := env.dir.Sync(s.queue); !errors.Is(err, syscall.EIO) || env.health.Err() == nil {
		t.Fatalf("the commit returned %v, and the health is %v; want the error of the fsync", err, env.health.Err())
	}
	read, err := s.next(1)
	if err != nil || len(read) != 1 {
		t.Fatalf("read %d messages with error %v, want 1", len(read), err)
	}
	if read[0].notBefore != deadline {
		t.Errorf("the deadline is %d, want %d", read[0].notBefore, deadline)
	}
	failing.Store(false)
	if err := errors.Join(env.dir.Sync(s.queue), env.health.Err()); err != nil {
		t.Errorf("after the disk has recovered: %v", err)
	}
}

// lossyFS loses the first write to a segment of the channel t/c, as a failed writeback and an eviction do.
type lossyFS struct {
	datadir.FS
	lost *atomic.Bool
}

func (l lossyFS) OpenFile(path string, flag int) (datadir.File, error) {
	f, err := l.FS.OpenFile(path, flag)
	if err != nil || !strings.HasSuffix(path, "t:c.diskqueue.000000.dat") {
		return f, err
	}
	return &lossyFile{File: f, lost: l.lost}, nil
}

type lossyFile struct {
	datadir.File
	lost       *atomic.Bool
	unreported atomic.Bool
}

func (f *lossyFile) WriteAt(b []byte, offset int64) (int, error) {
	if !f.lost.Swap(true) {
		b = make([]byte, len(b))
		f.unreported.Store(true)
	}
	return f.File.WriteAt(b, offset)
}

func (f *lossyFile) SyncData() error { return f.Sync() }

func (f *lossyFile) Sync() error {
	if f.unreported.Swap(false) {
		return syscall.EIO
	}
	return f.File.Sync()
}

func TestAcknowledgedMessageSurvivesTheLossOfItsNextRecord(t *testing.T) {
	body := bytes.Repeat([]byte("m"), 300_000)
	for name, write := range map[string]func(*Topic, *Channel) error{
		"from the topic's backlog": func(topic *Topic, _ *Channel) error {
			return errors.Join(topic.SetPaused(true), topic.Publish([][]byte{body}, 0), topic.SetPaused(false))
		},
		"rewrite": func(_ *Topic, c *Channel) error {
			_, err := c.backlog.store.rewrite(c.backlog.store.accept, singles([]*Message{{ID: c.env.ids.ID(1), Body: body}}))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			lost := new(atomic.Bool)
			inLabOn(t, lossyFS{datadir.OS, lost}, withSyncedPublishes, func(l *lab) {
				topic, err := l.Broker.Topic("t")
				if err != nil {
					l.T.Fatal(err)
				}
				c, err := topic.Channel("c")
				if err == nil {
					err = write(topic, c)
				}
				time.Sleep(3 * l.opts.SyncTimeout) // for the spill and its second attempt
				synctest.Wait()
				if err != nil || !lost.Load() {
					l.T.Fatalf("the write returned %v, and was lost: %v", err, lost.Load())
				}

				intact := 0
				_, err = c.backlog.store.queue.Peek(diskqueue.Position{}, func(_ diskqueue.Position, record []byte) bool {
					intact += bytes.Count(record, body)
					return true
				})
				if err != nil || intact != 1 {
					l.T.Errorf("read %d intact messages with error %v, want 1", intact, err)
				}
			})
		})
	}
}
