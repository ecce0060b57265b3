package queue

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/testhook"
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
	env := withBroker(testhook.New(unsyncableFS{datadir.OS, func(string) bool { return failing.Load() }}, o, testkit.Log(t))).env
	if err := env.dir.Prepare(0); err != nil {
		t.Fatal(err)
	}
	defer env.dir.CloseRedo()
	s, err := env.openStore("t:c", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	deadline := time.Now().Add(time.Hour).UnixNano()
	b, commit := backlog{store: s}, env.dir.BeginCommit()
	if _, err = b.writeWith(s.put, singles([]*Message{{ID: env.ids.ID(1), Body: []byte("m"), notBefore: deadline}})); err != nil {
		t.Fatal(err)
	}
	failing.Store(true)
	if err := commit.Sync(s.queue); !errors.Is(err, syscall.EIO) || env.health.Err() == nil {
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
	if err := errors.Join(env.dir.BeginCommit().Sync(s.queue), env.health.Err()); err != nil {
		t.Errorf("after the disk has recovered: %v", err)
	}
}
