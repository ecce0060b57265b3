package queue

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

func (l *lab) reserveFileSize() int64 {
	time.Sleep(2 * diskspace.WatchInterval)
	synctest.Wait()
	return dataPathBytes(l.T, l.opts.DataPath, "nsqd.reserve")
}

func TestModesWithoutAReserveRemoveItsFile(t *testing.T) {
	for name, mode := range map[string]func(*options.Options){
		"--disk-reserve=0":   func(o *options.Options) { o.DiskReserve = 0 },
		"--mem-queue-size=0": unsyncedWith(0),
		"--sync-every=1":     func(o *options.Options) { o.SyncEvery = 1 },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, "nsqd.reserve"), []byte("left by a crash"), 0o600); err != nil {
				t.Fatal(err)
			}
			inLab(t, func(o *options.Options) { o.DataPath = dir; mode(o) }, func(l *lab) {
				if size := l.reserveFileSize(); size != 0 {
					t.Errorf("the file has %d bytes, want none", size)
				}
			})
		})
	}
}
