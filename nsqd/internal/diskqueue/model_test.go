package diskqueue

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"nsqraft/internal/testing/seeded"
)

// TestQueueIsAFIFO compares a queue with a slice under random operations. The slice has all written messages, and
// two indexes mark the released and the read ones.
func TestQueueIsAFIFO(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp("", "diskqueue")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { os.RemoveAll(dir) }()
		o := Options{
			MaxBytesPerFile: rapid.SampledFrom([]int64{40, 100, 131, 100000}).Draw(t, "max"),
			MinMessage:      22, MaxMessage: 100,
			SyncEvery: -1,
		}
		if rapid.Bool().Draw(t, "budget") {
			o.Budget = new(Budget)
		}
		var r reports
		o.Failed = r.add
		if rapid.Bool().Draw(t, "plausible") {
			o.Plausible = plausible
		}
		// In a queue with nsqd's header, each process may write checksums or not.
		shortest, generate := 22, message
		withHeader := rapid.Bool().Draw(t, "header")
		if withHeader {
			shortest, o.MinMessage = headerSize, headerSize
			generate = func(i int) string { return nsqMessages(i, i+1)[0] }
			if o.Plausible != nil {
				o.Plausible = hasHexID
			}
		}
		reopen := func() *Queue {
			o.Checksums = withHeader && rapid.IntRange(0, 3).Draw(t, "checksums") < 3
			if b := o.Budget; b != nil && (b.used.Load() != 0 || b.queues.Load() != 0 || b.open.Load() != 0) {
				t.Fatalf("without an open queue, the budget is %+v", b)
			}
			q, err := openTest(dir, o)
			if err != nil {
				t.Fatal(err)
			}
			return q
		}
		q := reopen()
		defer func() { q.Close() }()
		var all []string
		serial, released, taken := 0, 0, 0
		put := func(n int) {
			var b [][]byte
			for range n {
				m := generate(serial)[:rapid.IntRange(shortest, shortest+5).Draw(t, "length")]
				serial++
				all = append(all, m)
				b = append(b, []byte(m))
			}
			if err := q.Put(b...); err != nil {
				t.Fatal(err)
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"put": func(t *rapid.T) { put(rapid.IntRange(1, 12).Draw(t, "n")) },
			"next": func(t *rapid.T) {
				n := rapid.IntRange(1, 12).Draw(t, "n")
				got, err := q.Next(n, rapid.IntRange(0, 300).Draw(t, "bytes"))
				if err != nil || len(got) > n || (len(got) == 0) != (taken == len(all)) {
					t.Fatalf("Next returned %d messages, %v, with %d unread", len(got), err, len(all)-taken)
				}
				for _, m := range got {
					if string(m) != all[taken] {
						t.Fatalf("got %q, want %q", m, all[taken])
					}
					taken++
				}
			},
			"release": func(t *rapid.T) {
				n := rapid.IntRange(0, taken-released).Draw(t, "n")
				q.Release(int64(n))
				released += n
			},
			"sync": func(t *rapid.T) {
				if err := q.Sync(); err != nil {
					t.Fatal(err)
				}
			},
			"flush": func(t *rapid.T) {
				if err := q.flush(rapid.Bool().Draw(t, "shut")); err != nil {
					t.Fatal(err)
				}
			},
			"trim": func(*rapid.T) {
				q.mu.Lock()
				defer q.mu.Unlock()
				q.trimLocked(1)
			},
			"damage checksums": func(t *rapid.T) {
				files, _ := filepath.Glob(filepath.Join(dir, "*.crc"))
				if len(files) == 0 {
					t.Skip("there is no checksum file")
				}
				f, err := os.OpenFile(rapid.SampledFrom(files).Draw(t, "file"), os.O_WRONLY, 0)
				if err != nil {
					t.Fatal(err)
				}
				defer f.Close()
				f.WriteAt(rapid.SliceOfN(rapid.Byte(), 1, 50).Draw(t, "bytes"), rapid.Int64Range(0, 200).Draw(t, "offset"))
			},
			"empty": func(t *rapid.T) {
				if err := q.Empty(); err != nil {
					t.Fatal(err)
				}
				all, released, taken = nil, 0, 0
			},
			"close": func(t *rapid.T) {
				if err := q.Close(); err != nil {
					t.Fatal(err)
				}
				q = reopen()
				all = all[released:]
				released, taken = 0, 0
			},
			"crash": func(t *rapid.T) {
				to, err := os.MkdirTemp("", "diskqueue")
				if err != nil {
					t.Fatal(err)
				}
				if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
					t.Fatal(err)
				}
				q.Close()
				os.RemoveAll(dir)
				dir = to
				if files, _ := filepath.Glob(filepath.Join(dir, "*.0*.dat")); len(files) > 0 {
					slices.Sort(files)
					suffix := rapid.SampledFrom([]string{"", "\x00", "\x00\x00\x00\x1babc", string(make([]byte, 50))}).Draw(t, "suffix")
					f, err := os.OpenFile(files[len(files)-1], os.O_WRONLY|os.O_APPEND, 0)
					if err != nil {
						t.Fatal(err)
					}
					f.WriteString(suffix)
					f.Close()
				}
				q = reopen()
				// Messages read since the positions were last written may be returned again, but none may be
				// missing.
				var got []string
				for {
					m, err := q.Next(100, 1<<20)
					if err != nil {
						t.Fatal(err)
					}
					if m == nil {
						break
					}
					for _, m := range m {
						got = append(got, string(m))
					}
				}
				missing := all[released:]
				if len(got) < len(missing) || !slices.Equal(got[len(got)-len(missing):], missing) {
					t.Fatalf("after a crash: got %q, want at least %q", got, missing)
				}
				if err := q.Empty(); err != nil {
					t.Fatal(err)
				}
				all, released, taken = nil, 0, 0
			},
			"": func(t *rapid.T) {
				if got := q.Depth(); got != int64(len(all)-taken) {
					t.Fatalf("depth %d, want %d", got, len(all)-taken)
				}
				if bad, _ := filepath.Glob(filepath.Join(dir, "*.bad")); len(bad) > 0 {
					t.Fatalf("unexpected .bad files: %q", bad)
				}
				checksums, _ := filepath.Glob(filepath.Join(dir, "*.crc"))
				for _, name := range checksums {
					if _, err := os.Stat(strings.TrimSuffix(name, ".crc") + ".dat"); err != nil {
						t.Fatalf("%s has no segment: %v", name, err)
					}
				}
				for _, d := range damages(&r) {
					if d.Reason != "removed an incomplete message from the end of the file" {
						t.Fatalf("unexpected damage: %v", d)
					}
				}
			},
		})
	})
}
