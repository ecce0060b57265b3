package diskspace

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
)

func TestHungDiskFailsWhenPublishesDependOnIt(t *testing.T) {
	const never = time.Hour
	for name, tt := range map[string]struct {
		change  func(*options.Options)
		blocked bool // a message waits for the disk
		from    time.Duration
	}{
		"memory":                   {func(o *options.Options) { o.SyncEvery = 2500 }, false, never},
		"memory overflows":         {func(o *options.Options) { o.SyncEvery = 2500 }, true, datadir.HangTime},
		"fsync":                    {func(o *options.Options) { o.SyncEvery = 1 }, false, datadir.HangTime},
		"page cache":               {func(o *options.Options) { o.SyncEvery, o.MemQueueSize = 2500, 0 }, false, datadir.LongHangTime},
		"replicated page cache":    {func(o *options.Options) { o.SyncEvery, o.Copies = 2500, 2 }, false, datadir.LongHangTime},
		"replicated, writes block": {func(o *options.Options) { o.SyncEvery, o.Copies = 2500, 2 }, true, datadir.HangTime},
	} {
		synctest.Test(t, func(t *testing.T) {
			o := options.Default()
			tt.change(o)
			var disk datadir.Calls
			d := New(Config{FS: datadir.OS, Stall: disk.Stall, Options: o, Log: hclog.NewNullLogger()})
			go d.watchStalls(t.Context(), func() {})

			call := disk.Begin()
			if tt.blocked {
				d.health.Storing.Begin()
			}
			for start := time.Now(); time.Since(start) < time.Minute; time.Sleep(time.Second / 4) {
				age := time.Since(start)
				if s := d.Stall(); s.Hung() != (age >= datadir.HangTime) || s.Failing != (age >= tt.from) {
					t.Fatalf("%s: after %v, the stall is %+v", name, age, s)
				}
			}
			disk.End(call)
			if s := d.Stall(); s != (datadir.Stall{}) {
				t.Errorf("%s: after the recovery, the stall is %+v", name, s)
			}
		})
	}
}

func TestFrozenProcessIsNoHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk datadir.Calls
		d := New(Config{FS: datadir.OS, Stall: disk.Stall, Options: options.Default(), Log: hclog.NewNullLogger()})
		disk.Begin()
		time.Sleep(time.Minute)
		go d.watchStalls(t.Context(), func() {})
		synctest.Wait()
		if s := d.Stall(); s.Hung() {
			t.Errorf("before the call could return, the stall is %+v", s)
		}
	})
}
