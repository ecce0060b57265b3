package queue

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

// A denyingDisk refuses to open some files, as if they belonged to another user.
type denyingDisk struct {
	datadir.FS
	denied atomic.Value // a pattern of file names
}

func (d *denyingDisk) OpenFile(path string, flag int) (datadir.File, error) {
	pattern, _ := d.denied.Load().(string)
	if denied, _ := filepath.Match(pattern, filepath.Base(path)); denied {
		return nil, &fs.PathError{Op: "open", Path: path, Err: syscall.EACCES}
	}
	return d.FS.OpenFile(path, flag)
}

// wantSteadyHealth waits for two test writes, and then checks that the health stays at want during five more.
func (l *lab) wantSteadyHealth(when string, want error) {
	l.T.Helper()
	time.Sleep(2 * diskspace.ProbeInterval)
	for range 50 {
		time.Sleep(diskspace.ProbeInterval / 10)
		if err := l.Health(); !errors.Is(err, want) {
			l.T.Fatalf("%s: health is %v, want %v", when, err, want)
		}
	}
}

func TestHealthRecoversWhenPermissionsAreRepaired(t *testing.T) {
	for name, change := range map[string]func(*options.Options){
		"--mem-queue-size=0": unsyncedWith(0),
		"--sync-every=1":     func(o *options.Options) { o.SyncEvery = 1 },
	} {
		t.Run(name, func(t *testing.T) {
			disk := &denyingDisk{FS: datadir.OS}
			inLabOn(t, disk, change, func(l *lab) {
				l.Publish("t", "before")
				time.Sleep(3 * l.opts.SyncTimeout) // an idle queue closes its files

				disk.denied.Store("*")
				want := []string{"before", "later"}
				if l.opts.SyncEvery == 1 { // the log is open, so only the spill of a message meets the error
					l.Publish("t", "logged")
					time.Sleep(2 * l.opts.SyncTimeout)
					want = []string{"before", "logged", "later"}
				}
				if err := l.FindTopic("t").Publish([][]byte{[]byte("refused")}, 0); !errors.Is(err, fs.ErrPermission) {
					l.T.Errorf("the publish returned %v, want a permission error", err)
				}
				l.wantSteadyHealth("before the repair", fs.ErrPermission)
				disk.denied.Store("t.*")
				l.wantSteadyHealth("after the repair of the directory alone", fs.ErrPermission)
				disk.denied.Store("")
				l.wantSteadyHealth("after the repair of all files", nil)

				l.Publish("t", "later")
				if got := l.bodies("t", "c"); !slices.Equal(got, want) {
					l.T.Errorf("delivered %q, want %q", got, want)
				}
			})
		})
	}
}

func TestTestWriteDoesNotHideAReplacedDataDirectory(t *testing.T) {
	away := filepath.Join(t.TempDir(), "away")
	inLab(t, nil, func(l *lab) {
		r, dir := newDeliveryRig(l, 0), l.opts.DataPath
		r.sleep(diskspace.WatchInterval / 2)
		r.check(errors.Join(os.Rename(dir, away), os.Mkdir(dir, 0o700)))
		l.health.Failed("t", syscall.EACCES)
		l.wantSteadyHealth("with another directory", fsutil.ErrLost)

		r.sleep(0)
		r.check(errors.Join(os.RemoveAll(dir), os.Rename(away, dir)))
		l.wantSteadyHealth("with the original directory", nil)
	})
}

func TestTestWriteDoesNotHideAFailureOfReplication(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.replication.SetFailure(syscall.EIO)
		time.Sleep(3 * diskspace.ProbeInterval)
		if l.Health() == nil {
			l.T.Error("the server is healthy before replication has reported its recovery")
		}
	})
}
