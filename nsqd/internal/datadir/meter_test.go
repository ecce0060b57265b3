package datadir

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// In a delayingFS, a path is the duration of the call.
type delayingFS struct{ FS }

func delay(path string) error {
	d, err := time.ParseDuration(path)
	time.Sleep(d)
	return err
}

func (delayingFS) SyncDir(path string) error                 { return delay(path) }
func (delayingFS) Remove(path string) error                  { return delay(path) }
func (delayingFS) FreeSpace(path string) (int64, error)      { return 0, delay(path) }
func (delayingFS) OpenFile(path string, _ int) (File, error) { return nil, delay(path) }

func TestMeterTellsAHungDiskFromASlowOne(t *testing.T) {
	fsync := func(m *Meter, d string) { m.SyncDir(d) }
	write := func(m *Meter, d string) { m.Remove(d) }
	read := func(m *Meter, d string) { m.FreeSpace(d) }
	open := func(m *Meter, d string) { CreateTemp(m, "", d) }
	for name, tt := range map[string]struct {
		blocked, completing func(*Meter, string)
		seconds, want       time.Duration
	}{
		"hung device":                {fsync, write, 10, 10},
		"frozen file system":         {write, fsync, 10, 10},
		"writes hang, reads work":    {write, read, 10, 10},
		"writes hang, files open":    {write, open, 10, 10},
		"a creation hangs":           {open, read, 10, 10},
		"reads hang":                 {read, write, 10, 10},
		"one long fsync among short": {fsync, fsync, 29, 0},
		"one fsync never returns":    {fsync, fsync, 30, 30},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := NewMeter(delayingFS{}, func(time.Duration) {})
			var blocked sync.WaitGroup
			blocked.Go(func() { tt.blocked(m, "1m") })
			for range tt.seconds {
				tt.completing(m, "1s")
			}
			if got := m.Stall(); got != tt.want*time.Second {
				t.Errorf("%s: the stall is %v, want %d s", name, got, tt.want)
			}
			blocked.Wait()
			time.Sleep(time.Minute)
			if got := m.Stall(); got != 0 {
				t.Errorf("%s: the stall of an idle disk is %v", name, got)
			}
		})
	}
}

func TestMeterReportsTheDurationOfEachFsync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []time.Duration
		m := NewMeter(delayingFS{}, func(d time.Duration) { got = append(got, d) })
		m.SyncDir("3ms")
		m.Remove("1s")
		m.SyncDir("2s")
		if want := []time.Duration{3 * time.Millisecond, 2 * time.Second}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func BenchmarkCalls(b *testing.B) {
	var c Calls
	b.ReportAllocs()
	for b.Loop() {
		c.End(c.Begin())
	}
}
