package redo

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestCheckpointSpreadsItsFsyncsOverAGeneration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const files = 200
		r := newRig(t, 1, 400_000)
		for i := range files {
			r.log.Announce(pathOf(fmt.Sprintf("%d.dat", i)))
		}
		var synced atomic.Int64
		r.onSync = func(name string) error {
			if strings.HasSuffix(name, ".dat") {
				synced.Add(1)
			}
			return nil
		}

		for i := 0; r.log.writer.header.generation < 3; i++ {
			before := synced.Load()
			r.must(r.commit(fmt.Sprintf("%d.dat", i%files), strings.Repeat("x", 1000)))
			synctest.Wait()
			if n := synced.Load() - before; n > checkpointGroup {
				t.Fatalf("commit %d started %d fsyncs of files", i, n)
			}
		}
		if n := synced.Load(); n != files {
			t.Errorf("the checkpoint synced %d files, want %d", n, files)
		}
	})
}
