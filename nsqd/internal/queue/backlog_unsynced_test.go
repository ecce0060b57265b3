package queue

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/nsqd/internal/datadir"
)

// unsyncableSegments is a file system on which each fsync of a queue file fails.
type unsyncableSegments struct{ datadir.FS }

func (u unsyncableSegments) OpenFile(path string, flag int) (datadir.File, error) {
	f, err := u.FS.OpenFile(path, flag)
	if err == nil && strings.Contains(path, ".diskqueue.0") {
		f = unsyncableFile{f}
	}
	return f, err
}

type unsyncableFile struct{ datadir.File }

func (unsyncableFile) Sync() error     { return syscall.EIO }
func (unsyncableFile) SyncData() error { return syscall.EIO }

func TestMessageKeepsItsDeadlineAfterAFailedFsync(t *testing.T) {
	env := newUnopenedServer(t).env
	env.fs, env.opts.SyncEvery = unsyncableSegments{env.fs}, 1
	s, err := env.openStore("t:c", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	deadline := time.Now().Add(time.Hour).UnixNano()
	b := backlog{store: s}
	_, err = b.writeWith(s.put, singles([]*Message{{ID: env.ids.id(1), Body: []byte("m"), notBefore: deadline}}))
	if !errors.Is(err, syscall.EIO) {
		t.Fatalf("the write returned %v, want the error of the fsync", err)
	}
	read, err := s.next(1)
	if err != nil || len(read) != 1 {
		t.Fatalf("read %d messages with error %v, want 1", len(read), err)
	}
	if read[0].notBefore != deadline {
		t.Errorf("the deadline is %d, want %d", read[0].notBefore, deadline)
	}
}
