package replica

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"go.etcd.io/bbolt"

	"nsqraft/lookupd/internal/replica/internal/storage"
)

// Each case corrupts the directory so that exactly one check can detect it, and verifies that
// check's error. The directory has format 1; package wal tests the checks of format 2.
func TestEachIntegrityCheckDetectsItsCorruption(t *testing.T) {
	intact := format1Directory(t, intactDirectory(t))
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
		{"a bit of meta page 0", flipMeta(0), "meta page 0 is corrupt"},
		{"a bit of meta page 1", flipMeta(1), "meta page 1 is corrupt"},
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
		{"the last entry is missing", func(t *testing.T, dir string) {
			inBolt(t, dir, func(tx *bbolt.Tx) error {
				last := tx.Bucket([]byte("logs")).Cursor()
				last.Last()
				return last.Delete()
			})
		}, "but this member has applied entry"},
		{"the first entry and the snapshots are missing", func(t *testing.T, dir string) {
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
					t.Fatal("test setup: the last entry contains no topic")
				}
				entry[at] ^= 1
				return logs.Put(append([]byte(nil), key...), entry)
			})
		}, "checksum mismatch"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := copyDirectory(t, intact)
				tt.damage(t, dir)
				n, _, err := startAlone(dir)
				if err == nil {
					n.Close()
					t.Fatal("the member started, want an error")
				}
				if !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), storage.StartEmptyAdvice) {
					t.Errorf("got %v\nwant an error with %q and the remedy", err, tt.want)
				}
			})
		})
	}
}

// inBolt changes raft.db in dir directly, bypassing the checksums.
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
