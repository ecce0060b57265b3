//go:build invariants

package diskqueue

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	upstream "github.com/nsqio/go-diskqueue"

	"nsqraft/internal/testing/seeded"
)

// The log forgets spilled messages, and upstream's queue overwrites a segment to which the meta file does not refer.
func TestUpstreamOverwritesNoSpilledSegmentAfterACrash(t *testing.T) {
	for name, tt := range map[string]struct{ recorded, spilled int }{
		"first segment": {0, 1}, "same segment": {1, 1}, "next segment": {1, 2},
	} {
		t.Run(name, func(t *testing.T) {
			dir, maxBytes := t.TempDir(), int64(len(serialMessage(1))+prefix)*2
			synctest.Test(t, func(t *testing.T) {
				r := newLoggedRig(t, seeded.Rand(t, 1, 0), 1<<20, maxBytes)
				spill := func(messages int) {
					time.Sleep(time.Minute)
					for range messages {
						must(t, r.queues[0].Put(serialMessage(1)))
					}
					must(t, r.queues[0].stream.Spill())
					synctest.Wait()
				}
				spill(tt.recorded)
				spill(tt.spilled)
				r.crash(false)
				for name, content := range r.disk.Contents() {
					if filepath.Ext(name) == ".dat" { // nsqd removes the checksums that upstream has ignored
						must(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
					}
				}
			})

			u := upstream.New("q0", dir, maxBytes, 1, 1<<20, 2500, time.Hour, func(upstream.LogLevel, string, ...any) {})
			must(t, errors.Join(u.Put(serialMessage(2)), u.Close()))

			q, err := Open(dir, "q0", Options{MaxBytesPerFile: maxBytes, MinMessage: headerSize})
			must(t, err)
			defer q.Close()
			want := append(slices.Repeat([]int{1}, tt.recorded+tt.spilled), 2)
			var got []int
			for q.Depth() > 0 { // upstream's depth omits the messages after the recorded tail
				messages, err := q.Next(1, 1)
				must(t, err)
				got = append(got, numberOf(t, messages[0]))
			}
			if !slices.Equal(got, want) {
				t.Errorf("the queue has %v, want %v", got, want)
			}
		})
	}
}
