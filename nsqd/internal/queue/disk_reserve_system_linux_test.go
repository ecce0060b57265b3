//go:build system

package queue

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/replication"
	"nsqraft/nsqd/internal/testkit"
)

const smallVolumeSize = 4 << 20

// fillDisk publishes 1,000-byte messages to topic t until one is refused, and returns how many
// were acknowledged.
func (l *lab) fillDisk(delay time.Duration) (n int) {
	topic, err := l.Topic("t")
	for ; err == nil && n < 2*smallVolumeSize/1000; n++ {
		if err = topic.Publish([][]byte{make([]byte, 1000)}, delay); errors.Is(err, syscall.ENOSPC) {
			return n
		}
	}
	l.T.Fatalf("after %d messages: error %v, want a full disk", n, err)
	return n
}

func TestShutdownOnAFullDiskLosesNothing(t *testing.T) {
	for name, tt := range map[string]struct {
		memQueueSize int64
		channels     []string
		delay        time.Duration
		drain        bool
	}{
		"memory only":    {10_000, []string{"c"}, 0, false},
		"overflow":       {1000, []string{"c"}, 0, false},
		"three channels": {500, []string{"a", "b", "c"}, 0, false},
		"no channel":     {1000, nil, 0, false},
		"deferred":       {1000, []string{"c"}, time.Second, false},
		"drain":          {1000, []string{"c"}, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			options := onVolume(t, smallVolumeSize, tt.memQueueSize)
			inLab(t, options, func(l *lab) {
				for _, channel := range tt.channels {
					l.Consumer("t", channel, 0)
				}
				acknowledged := l.fillDisk(tt.delay)
				if used := acknowledged * 1000 * max(1, len(tt.channels)); used < smallVolumeSize*85/100 || l.Health() == nil {
					l.T.Errorf("refused after %d of %d bytes, with health %v; want at least 85 %% and an error", used, smallVolumeSize, l.Health())
				}
				if slices.Contains(tt.channels, "c") {
					newDeliveryRig(l, 600).consume(600, func(Delivery) {})
				}
				if tt.drain {
					l.Drain()
				}
				l.Shutdown()
				r := newDeliveryRig(newLab(l.T, options), 100)
				seen := make(map[MessageID]bool)
				for i := 0; i < 200 && len(seen) < acknowledged; i++ {
					r.sleep(time.Second)
					r.consume(acknowledged, func(d Delivery) { seen[d.ID] = true; r.fin(d) })
				}
				if len(seen) != acknowledged {
					l.T.Errorf("%d of %d acknowledged messages were delivered", len(seen), acknowledged)
				}
			})
		})
	}
}

func TestParkedMessagesSurviveAFullDisk(t *testing.T) {
	for name, restart := range map[string]bool{"running": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			volume := onVolume(t, smallVolumeSize, 0)
			inLab(t, volume, func(l *lab) {
				r := newParkingRig(l, 100)
				other := filepath.Join(l.opts.DataPath, "other")
				r.check(os.WriteFile(other, make([]byte, 256<<10), 0o600))
				total := l.fillDisk(10 * time.Second)
				r.consume(1, r.unexpected)
				if restart {
					r.check(os.Remove(other)) // enough for the deadlines, but not for the messages
					l.Shutdown()
					r = newParkingRig(newLab(l.T, volume), 100)
					r.consume(1, r.unexpected)
				}
				r.sleep(15 * time.Second)
				if n := r.resident(); n > 400 {
					l.T.Errorf("%d of %d due messages are in memory, want at most 400", n, total)
				}
				for before := -1; before < int(r.counts().FinishCount); r.sleep(0) {
					before = int(r.counts().FinishCount)
					r.consume(total, r.fin)
				}
				if s := r.counts(); int(s.FinishCount) != total || s.DeferredCount != 0 {
					l.T.Errorf("%d of %d messages were delivered, and %d are deferred", s.FinishCount, total, s.DeferredCount)
				}
			})
		})
	}
}

func TestPublishingResumesAfterAFullDisk(t *testing.T) {
	inLab(t, onVolume(t, smallVolumeSize, 1000), func(l *lab) {
		r := newDeliveryRig(l, 100)
		first := l.fillDisk(0)
		l.Publish("e#ephemeral", "needs no disk")
		for name, free := range map[string]func(){
			"consuming": func() { r.consume(2*first, r.fin) },
			"emptying":  func() { r.check(r.c.Empty()) },
			"deleting":  func() { r.c.unsubscribe(r.co); r.check(l.DeleteTopic("t")); r = newDeliveryRig(l, 100) },
		} {
			free()
			r.sleep(3 * diskspace.ProbeInterval)
			r.check(l.Health())
			if n := l.fillDisk(0); n < first*98/100 {
				l.T.Errorf("after %s, %d messages fit, want about %d", name, n, first)
			}
		}
	})
}

func TestVolumeOfUnknownSizeAcceptsPublishes(t *testing.T) {
	inLab(t, onVolume(t, 0, 1000), func(l *lab) { l.Publish("t", "accepted") })
}

func TestShutdownWithoutAReserveSavesTheMessagesThatFit(t *testing.T) {
	o := testkit.Options(t)
	onVolume(t, smallVolumeSize, 10_000)(o)
	o.DiskReserve = 0
	s := newMachine(t).newNSQD(o, nil)
	if err := s.Open(); err != nil {
		t.Fatal(err)
	}
	newDeliveryRig(labWithBroker(&testkit.Lab{Server: s.Server, T: t}), 0).put(2000, 'm', 1000, 0)
	other := filepath.Join(o.DataPath, "other")
	if err := os.WriteFile(other, make([]byte, smallVolumeSize-1<<20), 0o600); err != nil {
		t.Error(err)
	}
	if err := s.Close(); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("Close returned %v, want a full disk", err)
	}
	if err := os.Remove(other); err != nil {
		t.Fatal(err)
	}
	if saved := openServer(t, o).topics.unfinishedCount(); saved < 900 {
		t.Errorf("%d messages were saved in 1 MiB, want at least 900", saved)
	}
}

func TestReplicationLeavesTheReserveIntact(t *testing.T) {
	for _, writer := range []string{"replica store", "failover"} {
		t.Run(writer, func(t *testing.T) {
			options := onVolume(t, smallVolumeSize, 10_000)
			inLab(t, options, func(l *lab) {
				r := newDeliveryRig(l, 0)
				r.put(2000, 'm', 1000, 0)
				q, err := replication.Disk{FS: datadir.OS, Path: l.opts.DataPath, Admit: l.reserve.AdmitWrite}.CreateSegment("replica")
				r.check(err)
				body := make([]byte, 50_000)
				for n := 0; err == nil && n <= smallVolumeSize; n += len(body) {
					if writer == "failover" {
						err = l.replication.Import([]replication.Batch{{Queues: []string{"u:c"}, Frames: (&Message{Body: body}).appendFrame(nil)}})
					} else {
						_, err = q.Append(body)
					}
				}
				if !errors.Is(err, syscall.ENOSPC) {
					l.T.Errorf("error %v, want a full disk", err)
				}
				r.check(q.Close())
				l.Shutdown()
				if depth := newLab(l.T, options).Channel("t", "c").Depth; depth != 2000 {
					l.T.Errorf("%d messages were saved, want 2000", depth)
				}
			})
		})
	}
}

// queueInTopic publishes n distinct 1,000-byte messages to the paused topic t, and returns a
// consumer for each of the channels.
func (l *lab) queueInTopic(n int, channels ...string) (*Topic, []*deliveryRig) {
	topic, err := l.Topic("t")
	r := &deliveryRig{lab: l}
	r.check(err)
	topic.SetPaused(true) // takes effect even if nsqd.dat cannot be written
	var rigs []*deliveryRig
	for _, name := range channels {
		r := &deliveryRig{lab: l, co: &Consumer{timeout: int64(time.Hour), wake: make(chan struct{}, 1)}}
		r.c, err = topic.Channel(name)
		r.check(err)
		r.check(r.c.subscribe(r.co, 0))
		r.c.setReady(r.co, 100)
		rigs = append(rigs, r)
	}
	for range n {
		r.check(topic.Publish([][]byte{make([]byte, 1000)}, 0))
	}
	return topic, rigs
}

// finishUpTo finishes about limit messages in each channel without letting time pass, and adds
// their IDs to seen. It returns the number of deliveries.
func finishUpTo(limit int, rigs []*deliveryRig, seen map[string]bool) (deliveries int) {
	for before := -1; before < deliveries && deliveries < limit*len(rigs); {
		before = deliveries
		for _, r := range rigs {
			r.sleep(0)
			r.consume(1, func(d Delivery) {
				seen[r.c.name+d.ID.String()] = true
				deliveries++
				r.fin(d)
			})
		}
	}
	return deliveries
}

func TestTopicBacklogDrainsOnAFullDisk(t *testing.T) {
	parallelOnTmpfs(t)
	const n = 3600
	for name, tt := range map[string]struct {
		memQueueSize int64
		channels     []string
		filler       bool // another process takes all free space
	}{
		"on disk":                   {0, []string{"a"}, true},
		"on disk, three channels":   {0, []string{"a", "b", "c"}, true},
		"half in memory":            {n / 2, []string{"a"}, true},
		"overflow, three channels":  {500, []string{"a", "b", "c"}, false},
		"in memory, three channels": {n, []string{"a", "b", "c"}, false},
	} {
		for _, event := range []string{"none", "restart", "drain", "space returns"} {
			t.Run(name+"/"+event, func(t *testing.T) {
				options := onVolume(t, smallVolumeSize, tt.memQueueSize)
				inLab(t, options, func(l *lab) {
					topic, rigs := l.queueInTopic(n, tt.channels...)
					r, filler := rigs[0], filepath.Join(l.opts.DataPath, "filler")
					r.check(topic.SetPaused(true))
					r.sleep(2 * l.opts.SyncTimeout)
					if tt.filler {
						os.WriteFile(filler, make([]byte, smallVolumeSize), 0o600) // fails when the disk is full
						r.sleep(2 * diskspace.WatchInterval)
					}
					topic.SetPaused(false) // takes effect even if nsqd.dat cannot be written
					seen, want := make(map[string]bool), n*len(rigs)
					deliveries := finishUpTo(2000, rigs, seen)
					switch event {
					case "drain":
						l.Drain()
						fallthrough
					case "restart":
						if err := l.Close(); tt.filler && tt.memQueueSize == 0 && errors.Is(err, syscall.ENOSPC) {
							l.CloseMayFail = true // nsqd.dat and the read position do not fit
						}
						l = newLab(l.T, options)
						topic, rigs = l.queueInTopic(0, tt.channels...)
						topic.SetPaused(false)
					case "space returns": // the first channel no longer waits for the others
						enlargeVolume(l.T, l.opts.DataPath)
						r.sleep(3 * readRetry)
						if depth := l.Stats(stats.Filter{}).Topics[0].Depth; depth != 0 {
							l.T.Errorf("%d messages are still in the topic, want 0", depth)
						}
					}
					deliveries += finishUpTo(2*n, rigs, seen)
					if len(seen) != want || ((event == "none" || event == "space returns") && deliveries != want) {
						l.T.Errorf("%d deliveries of %d distinct messages, want %d", deliveries, len(seen), want)
					}
					r.sleep(3 * diskspace.ProbeInterval)
					if err, left := l.Health(), l.topics.unfinishedCount(); err != nil || left != 0 {
						l.T.Errorf("after the backlog was consumed: health %v, %d messages left; want no error and 0\n%s",
							err, left, describeVolume(l.opts.DataPath))
					}
				})
			})
		}
	}
}

// A removed file keeps its space while another program, such as a backup, has it open.
func TestFullDiskRecoversWhenAnotherProgramClosesRemovedSegments(t *testing.T) {
	const n = 3600
	for name, tt := range map[string]struct {
		channels []string
		restart  bool
	}{
		"three channels": {[]string{"a", "b", "c"}, false},
		"restart":        {[]string{"a"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			options := onVolume(t, smallVolumeSize, 0)
			inLab(t, options, func(l *lab) {
				topic, rigs := l.queueInTopic(n, tt.channels...)
				r, dir := rigs[0], l.opts.DataPath
				r.sleep(3 * l.opts.SyncTimeout)
				segment, err := os.Open(filepath.Join(dir, "t.diskqueue.000000.dat"))
				r.check(err)
				defer segment.Close()
				takeFreeSpace(l.T, dir)

				if tt.restart {
					l.CloseMayFail = errors.Is(l.Close(), syscall.ENOSPC)
					l = newLab(l.T, options)
					topic, rigs = l.queueInTopic(0, tt.channels...)
				}
				topic.SetPaused(false) // takes effect even if nsqd.dat cannot be written
				if got, want := finishUpTo(2*n, rigs, make(map[string]bool)), n*len(rigs); got != want {
					l.T.Errorf("%d deliveries, want %d", got, want)
				}
				r.sleep(3 * diskspace.ProbeInterval)
				if _, err := os.Stat(segment.Name()); !errors.Is(err, os.ErrNotExist) || !datadir.IsFull(l.Health()) {
					l.T.Errorf("while the segment is open: health %v; want a full disk without the segment\n%s", l.Health(), describeVolume(dir))
				}

				r.check(segment.Close())
				r.sleep(3 * diskspace.ProbeInterval)
				if err := l.Health(); err != nil {
					l.T.Errorf("after the segment was closed: health %v, want no error\n%s", err, describeVolume(dir))
				}
				l.Shutdown()
				if left := newLab(l.T, options).topics.unfinishedCount(); left != 0 {
					l.T.Errorf("%d messages returned after a restart, want 0", left)
				}
			})
		})
	}
}
