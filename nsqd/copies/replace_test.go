package copies

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"nsqraft/nsqd/internal/diskqueue"
)

func putRecord(n int) []byte {
	frame := binary.BigEndian.AppendUint32(nil, uint32(frameHeader-4+1))
	frame = fmt.Appendf(append(frame, make([]byte, idOffset-4)...), "%016xx", n)
	return appendPut(nil, Batch{Queues: []string{"t:c"}, Frames: [][]byte{frame}, Count: 1})
}

func TestOldCopyStaysUntilTheNewOneIsSynced(t *testing.T) {
	dir := t.TempDir()
	k, err := OpenKeeper(dir, diskqueue.Options{SyncTimeout: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	keep, disconnect, err := k.Connect("A", nil)
	if err != nil {
		t.Fatal(err)
	}
	resend, end := slices.Concat(appendBegin(nil, "a:4151", 0, nil), putRecord(1)), beginRecord(nil, recordEnd, 0)
	// Without its directory the new copy cannot be synced.
	if err := errors.Join(keep(resend), keep(end), keep(resend), os.RemoveAll(filepath.Join(dir, "A", "2"))); err != nil {
		t.Fatal(err)
	}
	if keep(end) == nil {
		t.Error("the end of the resend was acknowledged")
	}
	disconnect()
	if n, err := k.Take("A", func(string, []Message) error { return nil }); n != 1 || err != nil {
		t.Errorf("the failover delivered %d messages, %v; want 1", n, err)
	}
}
