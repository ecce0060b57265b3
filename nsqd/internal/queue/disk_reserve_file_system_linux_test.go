//go:build system

package queue

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

const sharedVolumeSize = 48 << 20

// onSharedVolume returns the default options with a data path on a new volume.
func onSharedVolume(t *testing.T) func(*options.Options) {
	volume := onVolume(t, sharedVolumeSize, options.Default().MemQueueSize)
	return func(o *options.Options) {
		volume(o)
		o.DiskReserve = options.Default().DiskReserve
	}
}

// takeFreeSpace acts as another program that fills the disk.
func takeFreeSpace(t testing.TB, dir string) {
	f, err := os.OpenFile(filepath.Join(dir, "other"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	// XFS refuses a write that fits only in part, and a sync returns the space that it has set aside.
	for _, size := range []int{256 << 10, diskspace.BlockSize, diskspace.BlockSize} {
		err := f.Sync()
		for block := make([]byte, size); err == nil; {
			_, err = f.Write(block)
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
	}
}

// wantState checks /ping and the state that the nsqd reports to the registry.
func (l *lab) wantState(ping int, state string) {
	l.T.Helper()
	time.Sleep(2 * diskspace.ProbeInterval)
	synctest.Wait()
	if got := l.HTTPClient().Call("GET /ping", nil); !strings.HasPrefix(got, fmt.Sprint(ping)) || l.State() != state {
		l.T.Errorf("/ping returns %q and the state is %q, want %d and %q", got, l.State(), ping, state)
	}
}

// publishUntilRefused publishes messages of the size, and returns how many were acknowledged.
func (r *deliveryRig) publishUntilRefused(size int) (n int) {
	r.T.Helper()
	for ; n*size < sharedVolumeSize; n++ {
		if err := r.c.topic.Publish([][]byte{make([]byte, size)}, 0); errors.Is(err, diskspace.ErrReserved) {
			return n
		} else if err != nil {
			r.T.Fatal(err)
		}
	}
	r.T.Fatalf("%d messages of %d bytes were accepted", n, size)
	return n
}

func TestTrafficContinuesOnADiskThatAnotherProgramFills(t *testing.T) {
	t.Parallel()
	for name, reserve := range map[string]int64{"default": options.Default().DiskReserve, "no reserve": 0} {
		t.Run(name, func(t *testing.T) {
			volume := onSharedVolume(t)
			inLab(t, func(o *options.Options) { volume(o); o.DiskReserve = reserve }, func(l *lab) {
				takeFreeSpace(t, l.opts.DataPath)
				l.wantState(200, "")
				large := strings.Repeat("x", int(l.opts.MaxMsgSize))
				for i := range 200 {
					topic, body, channels := fmt.Sprint("new", i), "small", []string{"a", "b", "c"}
					if i%10 == 0 {
						body = large
					}
					for _, channel := range channels {
						queueOf(t, l.Broker, topic, channel)
					}
					l.Publish(topic, body)
					for _, channel := range channels {
						if got := (&browsedChannel{t: t, Channel: queueOf(t, l.Broker, topic, channel).channel}).consume(1, false); len(got) != 1 {
							t.Fatalf("%s/%s delivered %d messages, want 1", topic, channel, len(got))
						}
					}
				}
				l.wantState(200, "")
				if metrics := l.HTTPClient().Call("GET /metrics", nil); !strings.Contains(metrics, "nsqd_disk_free_bytes 0\n") {
					t.Error("the metrics do not report the full disk")
				}
				if reserve == 0 {
					os.Remove(filepath.Join(l.opts.DataPath, "other")) // for nsqd.dat
				}
				l.Shutdown()
				if topics := len(newLab(l.T, volume).topics.sorted()); topics != 200 {
					t.Errorf("%d topics were saved, want 200", topics)
				}
			})
		})
	}
}

func TestPublishesBeyondTheReserveAreRefusedUntilConsumersCatchUp(t *testing.T) {
	for name, size := range map[string]int{"reserve": 10_000, "memory queue": 10} {
		t.Run(name, func(t *testing.T) {
			inLab(t, onSharedVolume(t), func(l *lab) {
				r := newDeliveryRig(l, 100)
				r.sleep(diskspace.WatchInterval / 2)
				takeFreeSpace(t, l.opts.DataPath)
				r.sleep(diskspace.WatchInterval)
				want := min(int(l.opts.MemQueueSize), int(l.opts.DiskReserve)*(80-25)/100/size) // a backlog leaves a quarter
				for range 2 {
					if n := r.publishUntilRefused(size); n < want {
						t.Errorf("%d messages were accepted, want at least %d", n, want)
					}
					l.wantState(500, cluster.Failing)
					r.consume(math.MaxInt, r.fin)
					l.wantState(200, "")
				}
			})
		})
	}
}

func TestShutdownUsesTheReserve(t *testing.T) {
	parallelOnTmpfs(t)
	for name, tt := range map[string]struct {
		before int // messages that were acknowledged while the disk had space
		topics int
		drain  bool
	}{
		"empty":               {0, 1, false},
		"beyond the headroom": {2000, 1, false},
		"many topics":         {0, 300, false},
		"drain":               {2000, 1, true},
	} {
		t.Run(name, func(t *testing.T) {
			volume := onSharedVolume(t)
			inLab(t, volume, func(l *lab) {
				r := newDeliveryRig(l, 100)
				for range tt.before / 500 {
					r.put(500, 'm', 10_000, 0)
				}
				synctest.Wait()
				takeFreeSpace(t, l.opts.DataPath)
				for i := range tt.topics {
					r.check(queueOf(t, l.Broker, fmt.Sprint("new", i), "c").topic.Publish([][]byte{[]byte("later")}, time.Hour))
				}
				want := tt.before + tt.topics + r.publishUntilRefused(10_000)
				r.consume(100, func(Delivery) {})
				if tt.drain {
					l.Drain()
					if saved := l.killed().topics.unfinishedCount(); saved != want {
						t.Errorf("the drain saved %d messages, want %d", saved, want)
					}
				}
				l.Shutdown()
				if dataPathBytes(t, l.opts.DataPath, "nsqd.rescued.dat") > 0 {
					t.Error("some messages are not in upstream's format, although no other program took their space")
				}
				takeFreeSpace(t, l.opts.DataPath)
				r = newDeliveryRig(newLab(l.T, volume), 100)
				if saved := r.topics.unfinishedCount(); saved != want {
					t.Errorf("%d messages were saved, want %d", saved, want)
				}
				r.consume(math.MaxInt, r.fin)
				if finished := int(r.counts().FinishCount); finished != want-tt.topics {
					t.Errorf("%d messages were delivered on the full disk, want %d", finished, want-tt.topics)
				}
				r.wantState(200, "")
				r.put(100, 'm', 10_000, 0)
			})
		})
	}
}

func TestShutdownFreesTheReserveInPieces(t *testing.T) {
	inLab(t, onSharedVolume(t), func(l *lab) {
		takeFreeSpace(t, l.opts.DataPath)
		defer l.reserve.BeginSpending()()
		for i := range 50 {
			path, body := filepath.Join(l.opts.DataPath, fmt.Sprint(i)), make([]byte, 100_000)
			if err := l.reserve.Spend(int64(len(body)), func() error { return datadir.ReplaceFile(datadir.OS, path, body) }); err != nil {
				t.Fatalf("write %d: %v", i, err)
			}
			takeFreeSpace(t, l.opts.DataPath)
		}
	})
}

func TestRestartOnAFullDiskKeepsTheReserve(t *testing.T) {
	volume := onSharedVolume(t)
	inLab(t, volume, func(l *lab) {
		for i := range 3 {
			takeFreeSpace(t, l.opts.DataPath)
			r := newDeliveryRig(l, 100)
			r.consume(math.MaxInt, r.fin)
			if got, want := int(r.counts().FinishCount), min(i, 1)*100; got != want {
				t.Errorf("start %d: %d messages were delivered, want %d", i, got, want)
			}
			r.put(100, 'm', 10_000, 0)
			l.wantState(200, "")
			l.Shutdown()
			takeFreeSpace(t, l.opts.DataPath)
			l = newLab(l.T, volume)
		}
	})
}

// withoutAllocate is a file system that cannot allocate space without writing it.
type withoutAllocate struct{ datadir.FS }

type fileWithoutAllocate struct{ datadir.File }

func (w withoutAllocate) OpenFile(path string, flag int) (datadir.File, error) {
	f, err := w.FS.OpenFile(path, flag)
	if err != nil {
		return nil, err
	}
	return fileWithoutAllocate{f}, nil
}

func (fileWithoutAllocate) Allocate(int64, int64) error { return errors.ErrUnsupported }

func TestReserveFileFollowsTheMessagesInMemory(t *testing.T) {
	for name, fsys := range map[string]datadir.FS{"fallocate": datadir.OS, "written": withoutAllocate{datadir.OS}} {
		t.Run(name, func(t *testing.T) {
			inLabOn(t, fsys, onSharedVolume(t), func(l *lab) {
				r, idle := newDeliveryRig(l, 100), l.opts.DiskReserve
				want := func(when string, least int64) {
					t.Helper()
					if size := l.reserveFileSize(); size < least || size > least+least/8 {
						t.Errorf("%s: the file has %d bytes, want about %d", when, size, least)
					}
				}
				want("idle", idle)
				r.check(os.Remove(filepath.Join(l.opts.DataPath, "nsqd.reserve")))
				takeFreeSpace(t, l.opts.DataPath)
				want("deleted on a full disk", 0)
				l.wantState(200, cluster.Failing)
				r.check(os.Remove(filepath.Join(l.opts.DataPath, "other")))
				want("with space again", idle)
				r.put(2000, 'm', 10_000, 0)
				want("with messages", idle+19_200_000)
				r.consume(math.MaxInt, r.fin)
				want("after they were consumed", idle)
				l.Shutdown()
				want("after the shutdown", 0)
			})
		})
	}
}
