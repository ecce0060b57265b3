package storage

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
)

func open(store LogStore, dir, node string, fail func(error)) (*Store, error) {
	return Open(store, dir, node, fail, prometheus.ObserverFunc(func(float64) {}), hclog.NewNullLogger())
}

// intactDirectory returns a data directory with 140 entries, a vote, two snapshots and a commit
// mark.
func intactDirectory(t *testing.T) string {
	t.Helper()
	dir := memoryDir(t)
	s := mustOpenStorage(t, dir, "n1")
	var entries []*raft.Log
	for index := range uint64(140) {
		entries = append(entries, &raft.Log{Index: index + 1, Term: 2, Data: fmt.Appendf(nil, "%400d", index)})
	}
	err := errors.Join(
		s.SetClusterID("c1"), s.Log.SetUint64(currentTermKey, 2),
		s.Log.SetUint64([]byte("LastVoteTerm"), 2), s.Log.Set([]byte("LastVoteCand"), []byte("n1")),
		s.Log.StoreLogs(entries), s.Mark.Store(140),
	)
	for _, index := range []uint64{60, 100} {
		err = errors.Join(err, beginSnapshot(t, s.Snapshots.(*snapshotStore), index).Close())
	}
	if err := errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}
	return dir
}

// format1Directory returns a copy of a data directory in format 1.
func format1Directory(t *testing.T, intact string) string {
	t.Helper()
	dir := copyDirectory(t, intact)
	openWithStore(t, LogStoreBoltDB, dir).Close()
	return dir
}

// loadDirectory opens dir and describes its vote, commit mark, newest snapshot and entries.
func loadDirectory(dir string) (state string, err error) {
	s, err := open(LogStoreWAL, dir, "n1", func(error) {})
	if err != nil {
		return "", err
	}
	defer s.Close()
	term, termErr := s.Log.GetUint64(currentTermKey)
	vote, voteErr := s.Log.Get([]byte("LastVoteCand"))
	mark, markErr := s.Mark.Load()
	last, lastErr := s.Log.LastIndex()
	snapshots, listErr := s.Snapshots.List()
	if err := errors.Join(termErr, voteErr, markErr, lastErr, listErr, s.CheckComplete(dir, snapshots, mark, last)); err != nil {
		return "", err
	}
	sum := sha256.New()
	if len(snapshots) > 0 {
		_, snapshot, err := s.Snapshots.Open(snapshots[0].ID)
		if err != nil {
			return "", Unusable("snapshot", err)
		}
		defer snapshot.Close()
		if _, err := io.Copy(sum, snapshot); err != nil {
			return "", err
		}
	}
	for index := uint64(1); index <= last; index++ {
		var entry raft.Log
		if err := s.Log.GetLog(index, &entry); err != nil {
			return "", err
		}
		fmt.Fprintln(sum, entry.Term, entry.Data)
	}
	return fmt.Sprintf("term %d, vote %s, mark %d, %d entries, %x", term, vote, mark, last, sum.Sum(nil)), nil
}

func copyDirectory(t *testing.T, from string) (to string) {
	t.Helper()
	to = memoryDir(t)
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	return to
}

// memoryDir returns a temporary directory, on a memory file system if there is one, so that syncs
// are fast.
func memoryDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "nsqraft-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func rewrite(t *testing.T, path string, change func([]byte) []byte) {
	t.Helper()
	if err := os.WriteFile(path, change(read(t, path)), 0o600); err != nil {
		t.Fatal(err)
	}
}
