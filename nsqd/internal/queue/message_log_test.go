//go:build invariants

package queue

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/msglog"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/testkit"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

var deadAfterOne = policy.Policy{Selector: testkit.On("t", "c"), MaxAttempts: 1, DeadLetterTopic: "dead"}

// newLogRig returns an nsqd whose message log has a budget of 4 MiB, and whose move reserve has 1 MiB.
func newLogRig(t *testing.T, syncTimeout time.Duration) *diskRig {
	r := &diskRig{disk: simdisk.New(simdisk.Config{Size: 1 << 30, BlockSize: diskspace.BlockSize, Rand: seeded.Rand(t, 1, 0)})}
	r.start(t, func(o *options.Options) { o.SyncTimeout, o.DiskReserve = syncTimeout, 1<<20 })
	return r
}

func (r *diskRig) crash() {
	r.kill()
	r.Close()
}

func (r *diskRig) removeFiles(prefix string) {
	r.disk.RemoveFiles(func(path string) bool { return strings.HasPrefix(path, prefix) })
}

func TestDeadLettersMoveWhileSpillsLackMoreThanTheReserve(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newLogRig(t, 2*time.Second)
		r.setPolicies(deadAfterOne)
		d := newDeliveryRig(r.lab, 1)
		d.sleep(2 * diskspace.WatchInterval)
		queueOf(t, r.Broker, "t", "stopped")
		d.put(150, 'm', 10_000, 0)
		r.disk.Fill(0)

		for range 50 { // separate moves, between which the spills fail
			d.consume(1, func(m Delivery) { d.req(m, 0) })
			d.sleep(time.Second)
		}
		if d.c.topic.Publish([][]byte{{1}}, 0) == nil {
			t.Error("a publish has used the credit of the moves")
		}
		d.consume(math.MaxInt, d.fin)
		d.sleep(time.Minute)
		if s := r.status("t", "c"); s.Pending != 0 || s.DeadLettered.Total != 50 {
			t.Errorf("the status is %+v, want 50 moved dead letters", s)
		}

		r.losePower()
		if n := len(r.bodies("dead", "c")); n != 50 {
			t.Errorf("a power failure has left %d dead letters", n)
		}
	})
}

func TestMoveReserveLeavesTheSpaceOfTheSpills(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newLogRig(t, time.Hour)
		d := newDeliveryRig(r.lab, 0)
		d.put(100, 'm', 10_000, 0)
		r.disk.Fill(1500_000)
		r.setPolicies(deadAfterOne)
		d.sleep(2 * diskspace.WatchInterval)
		if size := r.disk.Files()["nsqd.moves.reserve"]; size == 0 {
			t.Error("the reserve has not taken the spare space")
		}
		if err := r.Close(); err != nil {
			t.Errorf("the stop returned %v", err)
		}
	})
}

// rewrittenMetadata is the nsqd.dat of an upstream nsqd that has only the channel t/c.
const rewrittenMetadata = `{"topics":[{"name":"t","channels":[{"name":"c"}]}],"version":"1.3.0"}`

func TestStaleOrDamagedMessageLogIsDeliveredOnce(t *testing.T) {
	faults := map[string]func(*diskRig){
		"stale": func(r *diskRig) { r.disk.Overwrite("nsqd.dat", []byte(rewrittenMetadata)) },
		"damaged": func(r *diskRig) {
			for _, name := range msglog.FileNames {
				r.disk.Overwrite(name, bytes.ReplaceAll(r.disk.Contents()[name], []byte("victim"), []byte("VICTIM")))
			}
		},
	}
	for fault, inject := range faults {
		for space, fill := range map[string]func(*simdisk.Disk){"free": func(*simdisk.Disk) {}, "full": (*simdisk.Disk).KeepFull} {
			simulateSubtest(t, fault+"/"+space, func(t *testing.T) {
				r := newLogRig(t, 2*time.Second)
				queueOf(t, r.Broker, "t", "c")
				r.Publish("t", "stored")
				time.Sleep(time.Minute)
				want := append([]string{"stored"}, r.publishEach("t", 0, 20)...)
				r.Publish("other", "victim")
				r.crash()
				inject(r)
				fill(r.disk)

				r.start(t, nil)
				r.losePower()
				r.losePower()
				if damaged := r.env.dir.Damage().BadFiles > 0; damaged != (fault == "damaged") {
					t.Errorf("damage is reported: %v", damaged)
				}
				if got := r.bodies("t", "c"); !slices.Equal(got, want) {
					t.Errorf("received %q, want %q", got, want)
				}

				r.disk.Unfill()
				time.Sleep(time.Minute)
				r.Publish("t", "later")
				r.losePower()
				if got := r.bodies("t", "c"); !slices.Equal(got, []string{"later"}) {
					t.Errorf("after the recovery, received %q", got)
				}
			})
		}
	}
}

func TestStaleMessageLogKeepsDeadlinesAndOmitsFinishedMessages(t *testing.T) {
	for mode, change := range map[string]func(*options.Options){"synced": nil, "unsynced": unsynced} {
		simulateSubtest(t, mode, func(t *testing.T) {
			r := newLogRig(t, time.Hour)
			d := newDeliveryRig(r.lab, 1)
			d.put(3, 'm', 1, 0) // one append, of which a part is released
			d.consume(1, d.fin)
			d.put(1, 'd', 1, time.Minute)
			r.crash()
			r.disk.Overwrite("nsqd.dat", []byte(rewrittenMetadata))

			r.start(t, change)
			d = newDeliveryRig(r.lab, 10)
			for _, want := range []string{"mm", "d"} {
				got := ""
				d.consume(math.MaxInt, func(m Delivery) {
					got += string(m.Body)
					d.fin(m)
				})
				if got != want {
					t.Errorf("received %q, want %q", got, want)
				}
				d.sleep(2 * time.Minute)
			}
		})
	}
}

func TestStaleMessageLogFillsNoSuccessorOfADeletedQueue(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*diskRig)
		want   int // in each queue that nsqd.dat does not list
	}{
		"upstream":          {func(r *diskRig) { r.disk.Overwrite("nsqd.dat", []byte(rewrittenMetadata)) }, 0},
		"deleted nsqd.dat":  {func(r *diskRig) { r.removeFiles("nsqd.dat") }, 1},
		"restored nsqd.dat": {func(r *diskRig) { r.disk.Overwrite("nsqd.dat", []byte(`{"topics":[],"checksums":false}`)) }, 1},
	} {
		simulateSubtest(t, name, func(t *testing.T) {
			r := newLogRig(t, time.Hour)
			queueOf(t, r.Broker, "t", "c")
			newDeliveryRigOf(r.lab, "t", "deleted.dat", 0).put(1, 'm', 1, time.Millisecond)
			r.Publish("deleted", "m")
			r.crash()
			tt.change(r)

			r.start(t, nil)
			time.Sleep(time.Minute)
			files := slices.Sorted(maps.Keys(r.disk.Files()))
			if tt.want == 0 && strings.Contains(fmt.Sprint(files), "deleted") {
				t.Errorf("the directory has %q", files)
			}
			got := []int{len(r.bodies("t", "c")), len(r.bodies("t", "deleted.dat")), len(r.bodies("deleted", "c"))}
			if want := []int{1, tt.want, tt.want}; !slices.Equal(got, want) {
				t.Errorf("the queues have %v messages, want %v", got, want)
			}
		})
	}
}

func TestStaleMessageLogKeepsADurableChannelOfAnEphemeralTopic(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newLogRig(t, time.Hour)
		newDeliveryRigOf(r.lab, "e#ephemeral", "c", 0).put(1, 'm', 1, 0)
		r.crash()
		r.disk.Overwrite("nsqd.dat", []byte(rewrittenMetadata))

		r.start(t, nil)
		if got := r.bodies("e#ephemeral", "c"); !slices.Equal(got, []string{"m"}) {
			t.Errorf("received %q", got)
		}
	})
}

func TestRecoveryOfTheMessageLogKeepsABacklogWithoutPositions(t *testing.T) {
	for mode, change := range map[string]func(*options.Options){"synced": nil, "unsynced": unsynced} {
		simulateSubtest(t, mode, func(t *testing.T) {
			r := newLogRig(t, time.Hour)
			d := newDeliveryRig(r.lab, 1)
			for range 5 { // each takes a segment
				d.put(1, 'm', 1, 0)
				d.consume(1, d.fin)
			}
			r.Publish("t", "stored")
			if err := r.Close(); err != nil {
				t.Fatal(err)
			}
			r.disk.Overwrite("t:c.diskqueue.meta.dat", nil) // as after a stop on a full disk

			r.start(t, nil)
			r.Publish("t", "logged")
			r.crash()
			r.start(t, change)
			if got, want := r.bodies("t", "c"), []string{"stored", "logged"}; !slices.Equal(got, want) {
				t.Errorf("received %q, want %q", got, want)
			}
		})
	}
}

func TestMissingMessageLogIsReportedAsDamage(t *testing.T) {
	overwrite := func(size int) func(*diskRig) {
		return func(r *diskRig) {
			for _, name := range msglog.FileNames {
				r.disk.Overwrite(name, make([]byte, size))
			}
		}
	}
	for name, lose := range map[string]func(*diskRig){
		"deleted": func(r *diskRig) { r.removeFiles("nsqd.messages.") }, "empty": overwrite(0), "zeroed": overwrite(8192),
	} {
		simulateSubtest(t, name, func(t *testing.T) {
			r := newLogRig(t, time.Hour)
			r.Publish("t", "lost")
			r.crash()
			lose(r)
			r.start(t, nil)
			if d := r.env.dir.Damage(); d.BadFiles != 2 {
				t.Errorf("the damage is %+v, want two .bad files", d)
			}
		})
	}
}
