package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/replica/internal/storage"
	"nsqraft/lookupd/internal/wal"
)

// laterBatch returns a log entry with a mutation kind that no version has yet.
func laterBatch(t *testing.T) []byte {
	t.Helper()
	mutation := protowire.AppendTag(nil, 9999, protowire.BytesType)
	mutation = protowire.AppendBytes(mutation, []byte("later"))
	batch, err := proto.Marshal(&fsmpb.Batch{Writer: "n1", Epoch: 1, Sequence: 1})
	if err != nil {
		t.Fatal(err)
	}
	return protowire.AppendBytes(protowire.AppendTag(batch, 5, protowire.BytesType), mutation)
}

// laterState returns the beginning of a snapshot in a later format.
func laterState(t *testing.T) []byte {
	t.Helper()
	record, err := proto.Marshal(&fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Header{Header: &fsmpb.SnapshotHeader{Version: 99, Index: 500, Term: 9}}})
	if err != nil {
		t.Fatal(err)
	}
	frame := append(binary.AppendUvarint(nil, uint64(len(record))), record...)
	frame = binary.LittleEndian.AppendUint32(frame, crc32.Checksum(frame, crc32.MakeTable(crc32.Castagnoli)))
	return append([]byte("NSQRAFT1"), frame...)
}

// writeLater adds a snapshot whose metadata has the given version.
func writeLater(t *testing.T, dir string, state []byte, version raft.SnapshotVersion) {
	t.Helper()
	s := mustOpenStorage(t, dir, "n1")
	defer s.Close()
	sink, err := s.Snapshots.Create(raft.SnapshotVersionMax, 500, 9, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := sink.Write(state); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	snapshot := filepath.Join(dir, snapshotsDir, sink.ID())
	meta := strings.Replace(string(read(t, filepath.Join(snapshot, snapshotMetaFile))), `"Version":1`, fmt.Sprintf(`"Version":%d`, version), 1)
	overwrite(t, snapshot, snapshotMetaFile, meta)
	overwrite(t, snapshot, snapshotSumFile, fmt.Sprintf("%08x\n", crc32.Checksum([]byte(meta), crc32.MakeTable(crc32.Castagnoli))))
}

// Data from a later version is intact, and the error must say so. An operator who was told that it
// is corrupt would move it away and lose the registry.
func TestDataOfALaterVersionIsRejectedButNotReportedAsCorrupt(t *testing.T) {
	intact := intactDirectory(t)
	appendEntry := func(t *testing.T, dir string, entry raft.Log) {
		s := mustOpenStorage(t, dir, "n1")
		last, err := s.Log.LastIndex()
		if err != nil {
			t.Fatal(err)
		}
		entry.Index, entry.Term = last+1, 9
		refused := len(entry.Extensions) > 0 // the store rejects entries that have extensions
		if !refused {
			err = s.Log.StoreLog(&entry)
		}
		if err := errors.Join(err, s.Mark.Store(last+1), s.Close()); err != nil {
			t.Fatal(err)
		}
		if refused {
			inLog(t, dir, &entry)
		}
	}
	tests := []struct {
		name  string
		write func(t *testing.T, dir string)
	}{
		{"data directory", func(t *testing.T, dir string) {
			overwrite(t, dir, identityFile, `{"format": 3, "node_id": {"name": "n1"}, "instance": 7}`)
		}},
		{"checksum of a log entry", func(t *testing.T, dir string) {
			appendEntry(t, dir, raft.Log{Data: []byte("x"), Extensions: []byte{2, 1, 2, 3, 4, 5, 6, 7, 8}})
		}},
		{"mutation in a log entry", func(t *testing.T, dir string) { appendEntry(t, dir, raft.Log{Data: laterBatch(t)}) }},
		{"metadata of a snapshot", func(t *testing.T, dir string) {
			writeLater(t, dir, []byte("state"), 2)
		}},
		{"content of a snapshot", func(t *testing.T, dir string) { writeLater(t, dir, laterState(t), raft.SnapshotVersionMax) }},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := copyDirectory(t, intact)
				tt.write(t, dir)
				n, _, err := startAlone(dir)
				if err == nil {
					n.Close()
					t.Fatal("the member started, want an error")
				}
				wantLaterVersionError(t, err)
			})
		})
	}
}

func wantLaterVersionError(t *testing.T, err error) {
	t.Helper()
	message := err.Error()
	if !strings.Contains(message, "written by a later version") || !strings.Contains(message, "the data is intact: start this member with that version or a later one") || strings.Contains(message, "damaged") || strings.Contains(message, "away") {
		t.Errorf("got %q, want an error that a later version wrote the data and that it is intact", message)
	}
}

// inLog appends an entry to the log in dir without adding a checksum.
func inLog(t *testing.T, dir string, entry *raft.Log) {
	t.Helper()
	id, err := storage.ReadIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	log, err := wal.Open(filepath.Join(dir, logDir), id.Instance, raftguard.Verify)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(log.StoreLog(entry), log.Close()); err != nil {
		t.Fatal(err)
	}
}

// A leader of a later version may replicate an unknown mutation. The member reports the same fatal
// error as at startup, and does not panic.
func TestEntryOfALaterVersionIsFatal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := memoryDir(t)
		failed := make(chan error, 1)
		n, err := openAlone(mustOpenStorage(t, dir, "n1"), dir, func(err error) { failed <- err })
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		if _, err := n.Submit(t.Context(), fsm.CreateTopic("before")).Wait(); err != nil {
			t.Fatal(err)
		}
		// The new leader's empty entry may still be on its way. Raft never resolves an entry that follows the
		// fatal one, so its goroutine would outlive the test.
		synctest.Wait()
		n.raft.Apply(laterBatch(t), time.Second)
		select {
		case err := <-failed:
			wantLaterVersionError(t, err)
		case <-time.After(30 * time.Second):
			t.Error("the member still runs after 30s, want a fatal error")
		}
	})
}
