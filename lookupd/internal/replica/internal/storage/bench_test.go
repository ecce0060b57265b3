package storage

import (
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/wal"
)

// BenchmarkAppend measures the durable append of one entry of 300 bytes to each log store.
func BenchmarkAppend(b *testing.B) {
	measure := func(b *testing.B, store raft.LogStore) {
		data := make([]byte, 300)
		for index := uint64(1); b.Loop(); index++ {
			if err := store.StoreLog(&raft.Log{Index: index, Term: 1, Data: data}); err != nil {
				b.Fatal(err)
			}
		}
	}

	b.Run("wal", func(b *testing.B) {
		dir := filepath.Join(b.TempDir(), "log")
		if err := wal.Create(dir, "n1"); err != nil {
			b.Fatal(err)
		}
		store, err := wal.Open(dir, "n1", func(*raft.Log) error { return nil })
		if err != nil {
			b.Fatal(err)
		}
		defer store.Close()
		measure(b, store)
	})
	b.Run("boltdb", func(b *testing.B) {
		store, err := raftguard.OpenBolt(filepath.Join(b.TempDir(), "raft.db"))
		if err != nil {
			b.Fatal(err)
		}
		defer store.Close()
		measure(b, store)
	})
}
