package copies

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/diskqueue"
)

// A Keeper frees the disk space of finished messages, and a failover delivers each remaining message once.
func TestKeeperFreesTheSpaceOfFinishedMessages(t *testing.T) {
	dir := t.TempDir()
	k, err := OpenKeeper(dir, diskqueue.Options{MaxBytesPerFile: 4 << 20, SyncTimeout: 20 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	keep, end, err := k.Connect("A", nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := keep(beginRecord(appendBegin(nil, "a:4151", 0, nil), recordEnd, 0)); err != nil {
		t.Fatal(err)
	}
	const messages, size = 6000, 16 << 10
	want := make(map[ID]bool)
	for i := range messages {
		id := ID([]byte(fmt.Sprintf("%016x", i)))
		frame := binary.BigEndian.AppendUint32(nil, uint32(frameHeader-4+size))
		frame = append(append(append(frame, make([]byte, idOffset-4)...), id[:]...), bytes.Repeat([]byte("x"), size)...)
		records := appendPut(nil, Batch{Queues: []string{"t:c"}, Frames: [][]byte{frame}, Count: 1})
		if i%10 == 0 {
			want[id] = true
		} else {
			records = appendNamed(records, recordFinished, "t:c", id[:]...)
		}
		if err := keep(records); err != nil {
			t.Fatal(err)
		}
	}
	end()
	used := int64(messages * size)
	for end := time.Now().Add(nsqtest.Timeout); used > messages*size*2/3 && time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		used = 0
		files, _ := filepath.Glob(filepath.Join(dir, "A", "*", "*"))
		for _, f := range files {
			if info, err := os.Stat(f); err == nil {
				used += info.Size()
			}
		}
	}
	if used > messages*size*2/3 {
		t.Errorf("%d MB are used for %d MB of unfinished messages, want at most two thirds of the written bytes", used>>20, len(want)*size>>20)
	}
	taken, err := k.Take("A", func(_ string, some []Message) error {
		for _, m := range some {
			if !want[m.ID] {
				t.Errorf("message %s is finished or a duplicate", m.ID)
			}
			delete(want, m.ID)
		}
		return nil
	})
	if err != nil || taken != messages/10 || len(want) > 0 {
		t.Errorf("Take returned %d, %v, and %d messages are missing; want %d and none missing", taken, err, len(want), messages/10)
	}
}

// During the registry query that finds a copy outdated, its primary may send a new copy and disconnect.
func TestNewCopiesAreNotForgotten(t *testing.T) {
	k, err := OpenKeeper(t.TempDir(), diskqueue.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	send := func() (kept cluster.Kept) {
		t.Helper()
		keep, end, err := k.Connect("A", nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := keep(beginRecord(appendBegin(nil, "a:4151", 0, nil), recordEnd, 0)); err != nil {
			t.Fatal(err)
		}
		end()
		return k.List()[0]
	}
	before := send()
	now := send()
	if err := k.ForgetListed(before); err != ErrConnected || len(k.List()) != 1 {
		t.Errorf("ForgetListed of a replaced copy returned %v and left %+v, want ErrConnected and the new copy", err, k.List())
	}
	if err := k.ForgetListed(now); err != nil || len(k.List()) != 0 {
		t.Errorf("ForgetListed of the current copy returned %v and left %+v, want no copy", err, k.List())
	}
}

// If a primary is lost during a resend, the failover delivers its earlier copy, except the queues that it has
// deleted or emptied since.
func TestFailoverOmitsDeletedAndEmptiedQueues(t *testing.T) {
	k, err := OpenKeeper(t.TempDir(), diskqueue.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	put := func(queue string, n int) []byte {
		frame := binary.BigEndian.AppendUint32(nil, uint32(frameHeader-4+1))
		frame = append(append(append(frame, make([]byte, idOffset-4)...), fmt.Sprintf("%016x", n)...), 'x')
		return appendPut(nil, Batch{Queues: []string{queue}, Frames: [][]byte{frame}, Count: 1})
	}
	queues := []string{"t", "t:gone", "t:emptied", "t:deleted", "t.diskqueue.old:c"}
	connect := func(records ...[]byte) {
		t.Helper()
		keep, end, err := k.Connect("A", nil)
		if err != nil {
			t.Fatal(err)
		}
		defer end()
		for _, r := range records {
			if err := keep(r); err != nil {
				t.Fatal(err)
			}
		}
	}
	before := [][]byte{appendBegin(nil, "a:4151", 0, queues)}
	for i, q := range queues {
		before = append(before, put(q, i))
	}
	connect(append(before, beginRecord(nil, recordEnd, 0))...)
	connect(
		appendBegin(nil, "a:4151", 0, []string{"t", "t:emptied", "t:deleted", "t.diskqueue.old:c"}),
		appendNamed(nil, recordEmptied, "t:emptied"), appendNamed(nil, recordDeleted, "t:deleted"), put("t:emptied", 9),
	)
	var got []string
	if _, err := k.Take("A", func(queue string, some []Message) error {
		for _, m := range some {
			got = append(got, fmt.Sprint(queue, " ", string(m.ID[15:])))
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if want := []string{"t 0", "t.diskqueue.old:c 4", "t:emptied 9"}; !slices.Equal(got, want) {
		t.Errorf("the failover delivered %q, want %q", got, want)
	}
}
