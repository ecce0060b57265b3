package replica

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"nsqraft/lookupd/replica/internal/storage"
)

// Each kind of damage that only one check can see, and what that says. The folder is
// as it was otherwise, so that no other check stands in for it. It is of format 1: what is checked
// of logDir is in package wal.
func TestEachCheckOfTheDisk(t *testing.T) {
	intact := olderFolder(t, intactFolder(t))
	flipMeta := func(page int) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			rewrite(t, filepath.Join(dir, logFile), func(b []byte) []byte {
				b[page*os.Getpagesize()+40] ^= 1
				return b
			})
		}
	}
	tests := []struct {
		name   string
		damage func(t *testing.T, dir string)
		want   string
	}{
		{"older or newer meta page, 0", flipMeta(0), "meta page 0 is corrupt"},
		{"older or newer meta page, 1", flipMeta(1), "meta page 1 is corrupt"},
		{"a bit of the term", func(t *testing.T, dir string) {
			inBolt(t, dir, func(tx *bbolt.Tx) error {
				conf := tx.Bucket([]byte("conf"))
				term := append([]byte(nil), conf.Get([]byte("CurrentTerm"))...)
				term[7] ^= 1
				return conf.Put([]byte("CurrentTerm"), term)
			})
		}, `the value of "CurrentTerm" has a wrong checksum`},
		{"no term", func(t *testing.T, dir string) {
			inBolt(t, dir, func(tx *bbolt.Tx) error { return tx.Bucket([]byte("conf")).Delete([]byte("CurrentTerm")) })
		}, "log entries but no Raft term"},
		{"the log's last entry is gone", func(t *testing.T, dir string) {
			inBolt(t, dir, func(tx *bbolt.Tx) error {
				last := tx.Bucket([]byte("logs")).Cursor()
				last.Last()
				return last.Delete()
			})
		}, "but this member has applied entry"},
		{"the log begins behind the snapshots", func(t *testing.T, dir string) {
			inBolt(t, dir, func(tx *bbolt.Tx) error {
				logs := tx.Bucket([]byte("logs"))
				first, _ := logs.Cursor().First()
				return logs.Delete(append([]byte(nil), first...))
			})
			if err := os.RemoveAll(filepath.Join(dir, snapshotsDir)); err != nil {
				t.Fatal(err)
			}
		}, "and no snapshot covers the earlier entries"},
		{"a bit of an entry", func(t *testing.T, dir string) {
			inBolt(t, dir, func(tx *bbolt.Tx) error {
				logs := tx.Bucket([]byte("logs"))
				key, entry := logs.Cursor().Last()
				entry = append([]byte(nil), entry...)
				at := strings.Index(string(entry), "topic")
				if at < 0 {
					t.Fatal("the test is void: the last entry is about no topic")
				}
				entry[at] ^= 1
				return logs.Put(append([]byte(nil), key...), entry)
			})
		}, "checksum mismatch"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			dir := copyFolder(t, intact)
			tt.damage(t, dir)
			n, _, err := startAlone(dir)
			if err == nil {
				n.Close()
				t.Fatal("the node has started")
			}
			if !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), storage.StartEmptyAdvice) {
				t.Errorf("%v\nwant %q in it, and what to do", err, tt.want)
			}
		})
	}
}

// inBolt changes the log file in dir as a program could that has no idea of it.
func inBolt(t *testing.T, dir string, change func(*bbolt.Tx) error) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(dir, logFile), 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Update(change); err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
}
