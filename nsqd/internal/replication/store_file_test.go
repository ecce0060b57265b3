package replication

import (
	"bytes"
	"errors"
	"syscall"
	"testing"

	"nsqraft/nsqd/internal/testkit/simdisk"
)

const firstSegment = "copy/000000000000.log"

// A filledStore is a store that syncs each message, as a replica with SyncWrites does.
type filledStore struct {
	*store
	t        *testing.T
	device   *simdisk.Disk
	messages int
}

func newFilledStore(t *testing.T) *filledStore {
	s := &filledStore{t: t, device: newStoreDisk()}
	s.reopen()
	return s
}

// reopen opens the store again without closing it, as after a crash.
func (s *filledStore) reopen() (damaged bool) {
	s.t.Helper()
	var err error
	if s.store, damaged, err = openStore(openDisk(s.device), "copy", 1<<20); err != nil {
		s.t.Fatal(err)
	}
	return damaged
}

func (s *filledStore) put(size int) error {
	s.messages++
	return s.write(putRecord(numbered(s.messages).padded(size, "t")))
}

func (s *filledStore) commit(messages, size int) {
	s.t.Helper()
	for range messages {
		err := s.put(size)
		s.fillAhead()
		if err := errors.Join(err, s.sync()); err != nil {
			s.t.Fatal(err)
		}
	}
}

// commitUntilFilled returns when many zeros follow the entries.
func (s *filledStore) commitUntilFilled() {
	s.t.Helper()
	for s.commit(1, 100); s.zeros() < 4096; s.commit(1, 100) {
		if s.messages > 1000 {
			s.t.Fatal("the segment was not filled")
		}
	}
}

func (s *filledStore) zeros() int64 { return s.device.Files()[firstSegment] - s.segments[0].size }

func TestSmallCommitsRarelyExtendTheirSegment(t *testing.T) {
	s := newFilledStore(t)
	extensions := 0
	for len(s.segments) < 2 {
		before := s.device.Files()[firstSegment]
		s.commit(1, 200)
		size := s.device.Files()[firstSegment]
		if size > before {
			extensions++
		}
		if s.zeros() > s.segments[0].size/fillDivisor || (len(s.segments) == 1 && s.size() != size) {
			t.Fatalf("a file of %d bytes has %d zeros, and counts as %d bytes", size, s.zeros(), s.size())
		}
	}
	if extensions > s.messages/20 || s.zeros() != 0 {
		t.Errorf("%d of %d commits extended the file, which ends with %d zeros", extensions, s.messages, s.zeros())
	}
}

func TestLargeCommitsWriteNoZeros(t *testing.T) {
	s := newFilledStore(t)
	for range 20 {
		s.commit(1, 40<<10)
		if s.zeros() != 0 {
			t.Fatalf("%d zeros follow message %d", s.zeros(), s.messages)
		}
	}
}

// Earlier versions take the zeros for damage.
func TestClosedStoreHasNoZeros(t *testing.T) {
	s := newFilledStore(t)
	s.commitUntilFilled()
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
	s.device.LosePower()
	if s.zeros() != 0 {
		t.Errorf("%d zeros are left", s.zeros())
	}
}

func TestFilledSegmentKeepsItsCommitsInAPowerFailure(t *testing.T) {
	for unsynced := range 40 {
		s := newFilledStore(t)
		s.commitUntilFilled()
		committed := s.messages
		for range unsynced {
			err := s.put(300)
			s.fillAhead()
			if err != nil {
				t.Fatal(err)
			}
		}
		s.device.LosePower()
		damaged := s.reopen()
		if got := len(contents(t, s.store)["t"]); got < committed || (damaged && unsynced == 0) {
			t.Errorf("with %d unsynced messages, %d of %d committed ones are left; damaged: %t", unsynced, got, committed, damaged)
		}
	}
}

func TestDamageOfAFilledSegmentIsDetected(t *testing.T) {
	for name, damage := range map[string]func(data []byte, last, end int64){
		"zeroed last entry":     func(data []byte, last, _ int64) { clear(data[last:]) },
		"zeroed file":           func(data []byte, _, _ int64) { clear(data) },
		"changed last entry":    func(data []byte, _, end int64) { data[end-1] ^= 1 },
		"outdated mark":         func(data []byte, last, _ int64) { copy(data[last:], endMark) },
		"bytes after the zeros": func(data []byte, _, _ int64) { data[len(data)-1] = 1 },
	} {
		t.Run(name, func(t *testing.T) {
			s := newFilledStore(t)
			s.commitUntilFilled()
			last := s.file.end
			s.commit(1, 100)
			data := s.device.Contents()[firstSegment]
			damage(data, last, s.file.end)
			s.device.Overwrite(firstSegment, data)
			if !s.reopen() {
				t.Error("the store was opened as intact")
			}
		})
	}
}

func TestWritesDoNotHideTheTruncationOfASegment(t *testing.T) {
	for name, next := range map[string]func(*filledStore){
		"entry within the zeros": func(s *filledStore) { s.put(100) },
		"entry beyond the zeros": func(s *filledStore) { s.put(100 << 10) },
		"seal":                   func(s *filledStore) { s.seal() },
		"entry and seal":         func(s *filledStore) { s.put(100); s.seal() },
	} {
		t.Run(name, func(t *testing.T) {
			s := newFilledStore(t)
			s.commitUntilFilled()
			if err := s.file.Truncate(10); err != nil {
				t.Fatal(err)
			}
			next(s)
			if err := s.check(); !errors.Is(err, errDamaged) {
				t.Errorf("check = %v, want %v", err, errDamaged)
			}
		})
	}
}

func TestTruncationJustBeforeAWriteIsDetected(t *testing.T) {
	for name, next := range map[string]func(*filledStore){
		"entry":                 func(s *filledStore) { s.put(100) },
		"entry and further one": func(s *filledStore) { s.put(100); s.put(100) },
		"zeros":                 func(s *filledStore) { s.fillAhead() },
		"zeros and entry":       func(s *filledStore) { s.fillAhead(); s.put(100) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newFilledStore(t)
			s.commit(1, 100<<10)
			file, admit := s.file, s.file.admit
			file.admit = func(size int64) (func(), error) {
				file.admit = admit
				if err := file.Truncate(10); err != nil {
					t.Fatal(err)
				}
				return admit(size)
			}
			next(s)
			if err := s.check(); !errors.Is(err, errDamaged) {
				t.Errorf("check = %v, want %v", err, errDamaged)
			}
		})
	}
}

func TestEntryThatEndsWithZerosIsNotTakenForDamage(t *testing.T) {
	s := newFilledStore(t)
	s.commit(1, 100)
	for _, entry := range []string{"entry\x00\x00", "\x00\x00", "entry\x00"} {
		if _, err := s.file.Append([]byte(entry)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.check(); err != nil {
		t.Error(err)
	}
}

func TestFullDiskFailsNoCommitForItsZeros(t *testing.T) {
	s := newFilledStore(t)
	s.commit(1, 100<<10)
	s.device.Fill(1000)
	s.commit(3, 100)
	if s.zeros() != 0 || bytes.Contains(s.device.Contents()[firstSegment], []byte(endMark)) {
		t.Errorf("the failed fills have left %d bytes", s.zeros())
	}
	if err := s.put(1000); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("write = %v, want a full disk", err)
	}
	s.reopen()
	if len(contents(t, s.store)["t"]) != 4 {
		t.Errorf("%d messages are left, want 4", s.ledger.count())
	}
}

func TestReplicaFillsItsSegmentOnlyIfItSyncsEachWrite(t *testing.T) {
	for _, syncWrites := range []bool{false, true} {
		s := newScenario(t, 2)
		s.syncWrites, s.segmentSize = syncWrites, DefaultSegmentSize
		s.restartAll()
		filled := false
		for range 200 {
			s.fill(s.a, 1)
			for _, data := range s.b.disk.Contents() {
				filled = filled || bytes.Contains(data, []byte(endMark))
			}
		}
		if filled != syncWrites {
			t.Errorf("SyncWrites is %t, and filled is %t", syncWrites, filled)
		}
	}
}
