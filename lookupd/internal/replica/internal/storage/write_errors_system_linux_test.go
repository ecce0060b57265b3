//go:build system

package storage

import (
	"bytes"
	"errors"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"nsqraft/internal/testing/nsqtest/thinpool"
)

// runMember opens a data directory for the duration of use, and returns the error of use.
func runMember(t *testing.T, store LogStore, v *thinpool.Volume, use func(*Store) error) error {
	t.Helper()
	s, err := open(store, filepath.Join(v.Dir, "data"), "n1", func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	return use(s)
}

func TestEntriesAfterAFailedFsyncAreDurableOnExt4(t *testing.T) {
	for name, tt := range map[string]struct {
		store  LogStore
		evicts bool // the failed pages leave the cache before the restart
	}{
		"wal":                      {LogStoreWAL, false},
		"wal after an eviction":    {LogStoreWAL, true},
		"boltdb":                   {LogStoreBoltDB, false},
		"boltdb after an eviction": {LogStoreBoltDB, true},
	} {
		t.Run(name, func(t *testing.T) {
			store := tt.store
			v, data := thinpool.NewExt4(t), bytes.Repeat([]byte("x"), 300_000) // makes the file grow
			var last uint64
			appendEntry := func(s *Store) (err error) {
				last, err = s.Log.LastIndex()
				last++
				return errors.Join(err, s.Log.StoreLog(&raft.Log{Index: last, Term: 2, Data: data}))
			}
			err := runMember(t, store, v, func(s *Store) error {
				if err := errors.Join(s.Log.SetUint64(currentTermKey, 2), appendEntry(s)); err != nil {
					t.Fatal(err)
				}
				v.Exhaust()
				return appendEntry(s)
			})
			if err == nil {
				t.Fatal("the append has succeeded in an exhausted pool")
			}

			v.Extend()
			if tt.evicts {
				v.Evict()
			}
			if err := runMember(t, store, v, appendEntry); err != nil {
				t.Fatal(err)
			}

			v.Remount()
			var entry raft.Log
			err = runMember(t, store, v, func(s *Store) error { return s.Log.GetLog(last, &entry) })
			if err != nil || !bytes.Equal(entry.Data, data) {
				t.Errorf("entry %d has %.10q, %v", last, entry.Data, err)
			}
		})
	}
}

func TestCommitMarkAfterAFailedFsyncIsDurableOnExt4(t *testing.T) {
	for name, restarts := range map[string]bool{"same process": false, "next process": true} {
		t.Run(name, func(t *testing.T) {
			v := thinpool.NewExt4(t)
			syncAgain := func(s *Store) error { return s.Mark.Sync() }
			err := runMember(t, LogStoreWAL, v, func(s *Store) error {
				v.Exhaust()
				if errors.Join(s.Mark.Store(7), s.Mark.Sync()) == nil {
					t.Fatal("the fsync has succeeded in an exhausted pool")
				}
				if restarts {
					return nil
				}
				v.Extend()
				return syncAgain(s)
			})
			if restarts {
				v.Extend()
				err = runMember(t, LogStoreWAL, v, syncAgain)
			}
			if err != nil {
				t.Fatal(err)
			}

			v.Remount()
			var mark uint64
			err = runMember(t, LogStoreWAL, v, func(s *Store) (err error) {
				mark, err = s.Mark.Load()
				return err
			})
			if mark != 7 {
				t.Errorf("the mark is %d, %v; want 7", mark, err)
			}
		})
	}
}
