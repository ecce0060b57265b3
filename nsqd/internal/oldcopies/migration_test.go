package oldcopies

import (
	"archive/tar"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/replication"
	"nsqraft/nsqd/internal/testkit"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// The fixtures 99b70b3-closed and 99b70b3-killed hold the replica store of version 0.4.0. Its primary had:
//
//	held      h0 to h9, in the topic itself
//	orders:b  o0 to o19, and the deferred message "later"
//	orders:a  the same, but o0 to o4 were finished, o5 was requeued, and o6 was requeued with a delay
//
// A killed replica has not saved finishes or requeues.
func ordersMessages(killed bool) []string {
	all := []string{"orders:a later 0 deferred", "orders:b later 0 deferred"}
	for i := range 20 {
		all = append(all, fmt.Sprintf("orders:b o%d 0", i))
		if i < 10 {
			all = append(all, fmt.Sprintf("held h%d 0", i))
		}
		if i > 6 || killed {
			all = append(all, fmt.Sprintf("orders:a o%d 0", i))
		}
	}
	if !killed {
		all = append(all, "orders:a o5 1", "orders:a o6 1 deferred")
	}
	return all
}

// ordersCopy is the directory of that copy.
const ordersCopy = "copies/ZLGGI4XGMLTTQZFEWUSBBCD6YB/1"

// A rig is a data directory with a fixture, and the queues that receive its messages.
type rig struct {
	*testing.T
	dir string
	log testkit.LogBuffer

	mu       sync.Mutex
	created  []string
	imported []string // "QUEUE BODY ATTEMPTS", and "deferred"
	imports  int
	fullAt   int // the number of imports after which the disk is full; negative if it never is
}

func newRig(t *testing.T, fixture string) *rig {
	r := &rig{T: t, dir: t.TempDir(), fullAt: -1}
	archive, err := os.Open("testdata/" + fixture + ".tar")
	r.must(err)
	defer archive.Close()
	for files := tar.NewReader(archive); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return r
		}
		r.must(err)
		if h.Typeflag == tar.TypeReg {
			content, err := io.ReadAll(files)
			r.must(err)
			r.write("copies/"+strings.TrimPrefix(h.Name, "copies/"), content)
		}
	}
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) write(name string, content []byte) {
	path := filepath.Join(r.dir, name)
	r.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)))
}

func (r *rig) Create(queues []replication.Queue) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, q := range queues {
		r.created = append(r.created, q.Name)
	}
	return nil
}

func (r *rig) Import(batches []replication.Batch) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.imports == r.fullAt {
		return syscall.ENOSPC
	}
	r.imports++
	for _, b := range batches {
		for rest := b.Frames; len(rest) > 0; {
			message := rest[4 : 4+binary.BigEndian.Uint32(rest)]
			rest = rest[4+len(message):]
			text := fmt.Sprintf("%s %s %d", b.Queues[0], message[headerSize:], binary.BigEndian.Uint16(message[attemptsOffset:]))
			if b.Until != 0 {
				text += " deferred"
			}
			if timestamp := int64(binary.BigEndian.Uint64(message)); timestamp < 0 {
				r.Errorf("%s has the timestamp %d", text, timestamp)
			}
			r.imported = append(r.imported, text)
		}
	}
	return nil
}

func (r *rig) fillDiskAt(imports int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fullAt = imports
}

// start starts a migration, and lets it run for a few retries.
func (r *rig) start() *Migration {
	m := New(simdisk.Unsynced, r.dir, diskqueue.Options{MaxMessage: 1 << 20}, r, hclog.New(&hclog.LoggerOptions{Output: &r.log}))
	m.Start()
	r.Cleanup(m.Stop)
	time.Sleep(10 * retryInterval)
	return m
}

// wantDone checks the queued messages, and the files and empty directories that remain.
func (r *rig) wantDone(m *Migration, messages []string, files ...string) {
	r.Helper()
	if !m.Done() {
		r.Fatalf("the migration is not done; the log is\n%s", &r.log)
	}
	if got, want := slices.Sorted(slices.Values(r.imported)), slices.Sorted(slices.Values(messages)); !slices.Equal(got, want) {
		r.Errorf("the queued messages are\n%q, want\n%q", got, want)
	}
	var left []string
	r.must(fs.WalkDir(os.DirFS(r.dir), ".", func(name string, _ fs.DirEntry, err error) error {
		if entries, _ := os.ReadDir(filepath.Join(r.dir, name)); name != "." && len(entries) == 0 {
			left = append(left, name)
		}
		return err
	}))
	if !slices.Equal(left, files) {
		r.Errorf("the data directory has %q, want %q", left, files)
	}
}

func TestFixturesAreQueuedOnceAndDeleted(t *testing.T) {
	for fixture, want := range map[string][]string{
		"99b70b3-closed": ordersMessages(false),
		"99b70b3-killed": ordersMessages(true),
		"requeued":       {"t third 0", "t:c first 2", "t:c fourth 0 deferred"},
		"salvage":        slices.Repeat([]string{"t:c x 0"}, 4), // one in the current copy, and three in the replaced one
	} {
		t.Run(fixture, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, fixture)
				r.write("copies.boot", nil)
				r.write("copies.taken", nil)
				r.wantDone(r.start(), want)
				r.wantDone(r.start(), want)
				if log := r.log.String(); strings.Count(log, fmt.Sprintf("messages=%d complete=true", len(want))) != 1 {
					t.Errorf("the log is\n%swant one report of %d messages", log, len(want))
				}
			})
		})
	}
}

func TestChannelsAreCreatedBeforeTheMessagesOfTheirTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "99b70b3-closed")
		r.write(ordersCopy+"/held:empty.unfinished", nil)
		r.write(ordersCopy+"/unused:c.unfinished", nil)
		r.fillDiskAt(0)
		r.start().Stop()
		if got := slices.Compact(slices.Sorted(slices.Values(r.created))); !slices.Equal(got, []string{"held", "held:empty"}) {
			t.Errorf("%q were created before the first import, want the topic held and its channel", got)
		}
		r.fillDiskAt(-1)
		r.wantDone(r.start(), ordersMessages(false))
		if slices.Contains(r.created, "unused:c") {
			t.Error("a topic without messages was created")
		}
	})
}

func TestFullDiskLosesAndRepeatsNoMessage(t *testing.T) {
	for imports := range 5 {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("after %d imports, restart %t", imports, restart), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newRig(t, "99b70b3-closed")
					want := append(ordersMessages(false), r.addQueue("large", batchMessages+1)...)
					r.fillDiskAt(imports)
					m := r.start()
					if log := r.log.String(); m.Done() || strings.Count(log, syscall.ENOSPC.Error()) != 1 {
						t.Fatalf("done is %t on a full disk, and the log is\n%swant one report", m.Done(), log)
					}

					if restart {
						m.Stop()
						if m.Done() {
							t.Fatal("an interrupted migration is done")
						}
					}
					r.fillDiskAt(-1)
					if restart {
						m = r.start()
					}
					time.Sleep(2 * retryInterval)
					r.wantDone(m, want)
				})
			})
		}
	}
}

// addQueue adds a queue with n messages to ordersCopy, and returns them.
func (r *rig) addQueue(name string, n int) (messages []string) {
	q, err := diskqueue.Open(filepath.Join(r.dir, ordersCopy), name, diskqueue.Options{FS: simdisk.Unsynced})
	r.must(err)
	var stored [][]byte
	for i := range n {
		stored = append(stored, fmt.Appendf(make([]byte, idOffset), "%016x%d", i, i))
		messages = append(messages, fmt.Sprintf("%s %d 0", name, i))
	}
	var frames []byte
	for _, m := range stored {
		frames = append(binary.BigEndian.AppendUint32(frames, uint32(len(m))), m...)
	}
	r.must(errors.Join(q.PutFrames(frames, len(stored)), q.Close()))
	return messages
}

func TestInvalidListMakesAllMessagesUnfinished(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"empty":     func([]byte) []byte { return nil },
		"truncated": func(b []byte) []byte { return b[:len(b)-1] },
		"corrupt":   func(b []byte) []byte { return append(b[:len(b)-1], 1) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, "99b70b3-closed")
				const list = ordersCopy + "/orders:a.unfinished"
				content, err := os.ReadFile(filepath.Join(r.dir, list))
				r.must(err)
				r.write(list, damage(content))
				r.wantDone(r.start(), ordersMessages(true))
			})
		})
	}
}

func TestFilesOfOtherProgramsStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "99b70b3-closed")
		others := []string{"copies/2024/1/a b.unfinished", "copies/2024/1/photo.jpg", "copies/README", "copies/backup/t.diskqueue.000000.dat"}
		for _, name := range others {
			r.write(name, []byte("content"))
		}
		r.wantDone(r.start(), ordersMessages(false), others...)
	})
}

func TestUnreadableCopyStaysAndDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "99b70b3-closed")
		loop := filepath.Join(r.dir, "copies/A")
		r.must(os.Symlink("A", loop))
		m := r.start()
		if log := r.log.String(); m.Done() || !strings.Contains(log, loop) {
			t.Errorf("done is %t, and the log is\n%swant a report of %s", m.Done(), log, loop)
		}
		r.mu.Lock()
		if got, want := len(r.imported), len(ordersMessages(false)); got != want {
			t.Errorf("%d messages of the other copy are queued, want %d", got, want)
		}
		r.mu.Unlock()

		r.must(os.Remove(loop))
		time.Sleep(2 * retryInterval)
		r.wantDone(m, ordersMessages(false))
	})
}
