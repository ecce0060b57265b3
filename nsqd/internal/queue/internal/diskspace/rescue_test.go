package diskspace

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

func TestRescueFileFormat(t *testing.T) {
	stored, err := os.ReadFile("testdata/rescued-1.dat")
	if err != nil {
		t.Fatal(err)
	}
	describe := func(queues []RescuedQueue) (text string) {
		for _, q := range queues {
			for _, m := range q.Messages {
				text += fmt.Sprintf("%s %s %s %d %d; ", q.Name, m.Header[10:], m.Body, binary.BigEndian.Uint16(m.Header[8:]), m.Until)
			}
		}
		return text
	}
	const first, second = "t:c 0123456789abcdef one 2 0; ", "u 0123456789abcdf0 two 0 77; "
	queues, err := decodeRescued(stored)
	if got := describe(queues); err != nil || got != first+second {
		t.Fatalf("got %q, %v; want %q", got, err, first+second)
	}

	path := filepath.Join(t.TempDir(), "reserve")
	for size, want := range map[int]string{len(stored): first + second, len(stored) - 1: first} {
		os.WriteFile(path, bytes.Repeat([]byte{0xff}, size), 0o600)
		writeRescued(datadir.OS, path, int64(size), queues)
		written, _ := os.ReadFile(path)
		if read, err := decodeRescued(written); err != nil || describe(read) != want || len(written) != size {
			t.Errorf("a file of %d bytes has %d bytes with %q, %v; want %q", size, len(written), describe(read), err, want)
		}
	}

	for i := len(rescueHeader); i < len(stored); i++ {
		damaged := bytes.Clone(stored)
		damaged[i] ^= 0x80
		if _, err := decodeRescued(damaged); !errors.Is(err, errRescueDamaged) {
			t.Errorf("damage at byte %d: got %v, want it reported", i, err)
		}
	}
	if _, err := decodeRescued([]byte(rescueMagic + "2\n")); !errors.Is(err, errRescueFormat) {
		t.Errorf("a later format: got %v, want a refusal", err)
	}
}

func TestRescueIsDurableAfterTheFailedFsyncOfAnEarlierOne(t *testing.T) {
	disk := simdisk.New(simdisk.Config{Size: 1 << 20, BlockSize: BlockSize, Rand: seeded.Rand(t, 1, 1)})
	f := reserveFile{fs: disk.Mount(t.Context()), path: simdisk.Root + "/" + reserveFileName}
	if err := f.allocate(0, BlockSize); err != nil {
		t.Fatal(err)
	}
	queues := []RescuedQueue{{"t", []RescuedMessage{{Header: make([]byte, protocol.HeaderSize), Body: []byte("m")}}}}
	for _, condition := range []simdisk.Condition{simdisk.LosingWrites, simdisk.Working} {
		disk.SetCondition(condition)
		if _, err := writeRescued(f.fs, f.path, BlockSize, queues); (err == nil) != (condition == simdisk.Working) {
			t.Fatalf("the rescue on a disk that is %v returned %v", condition, err)
		}
	}

	disk.Remount()
	stored, _ := datadir.ReadFile(f.fs, f.path)
	if read, err := decodeRescued(stored); err != nil || !reflect.DeepEqual(read, queues) {
		t.Errorf("read %v with error %v, want %v", read, err, queues)
	}
}

func TestFailedStartKeepsTheRescueFile(t *testing.T) {
	opts := testkit.Options(t)
	opts.SyncEvery = 2500 // only messages in memory need a rescue
	d := New(Config{FS: datadir.OS, Options: opts, Log: hclog.NewNullLogger()})
	stored, err := os.ReadFile("testdata/rescued-1.dat")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(opts.DataPath, rescueFileName)
	d.reserve.file.path = reservePath(opts)
	if err := errors.Join(os.WriteFile(path, stored, 0o600), os.WriteFile(d.reserve.file.path, make([]byte, BlockSize), 0o600)); err != nil {
		t.Fatal(err)
	}

	// The first queue fits in memory, so the shutdown after the failure rescues it again.
	var loaded []RescuedQueue
	err = d.LoadRescued(func(q RescuedQueue) (bool, error) {
		if len(loaded) > 0 {
			return false, syscall.ENOSPC
		}
		loaded = append(loaded, q)
		return true, nil
	})
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("the load returned %v, want the second queue's error", err)
	}
	d.reserve.Rescue(loaded[0])
	if err := d.SaveRescued(); err != nil {
		t.Fatal(err)
	}

	if kept, err := os.ReadFile(path); err != nil || !bytes.Equal(kept, stored) {
		t.Errorf("the rescue file has changed, or is unreadable: %v", err)
	}
}

// A fullDirectory has no space for a new name, as happens on XFS.
type fullDirectory struct{ datadir.FS }

func (fullDirectory) Rename(string, string) error { return syscall.ENOSPC }

func TestRescuedMessagesAreLoadedOnceIfTheFileCannotBeRenamed(t *testing.T) {
	for _, laterReserve := range []bool{true, false} {
		opts := testkit.Options(t)
		opts.SyncEvery, opts.DiskReserve = 2500, 64<<10
		start := func(reserve bool) *Monitor {
			d := New(Config{
				FS: fullDirectory{datadir.OS}, Options: opts, Log: hclog.NewNullLogger(), NoReserve: !reserve,
				HasDeadLetterTopics: func() bool { return false },
			})
			d.Open()
			return d
		}

		rescued := RescuedQueue{"t", []RescuedMessage{{Header: make([]byte, protocol.HeaderSize), Body: []byte("m")}}}
		d := start(true)
		d.Reserve().Rescue(rescued)
		if err := d.SaveRescued(); err != nil {
			t.Fatal(err)
		}
		d.Close()
		start(laterReserve).Close() // a start that fails before it loads the messages

		for _, want := range [][]RescuedQueue{{rescued}, nil} { // the second start follows a crash
			var got []RescuedQueue
			err := start(laterReserve).LoadRescued(func(q RescuedQueue) (bool, error) {
				got = append(got, q)
				return false, nil
			})
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("loaded %v with error %v, want %v", got, err, want)
			}
		}
	}
}
