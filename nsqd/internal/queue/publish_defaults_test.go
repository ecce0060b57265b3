//go:build invariants

// In these tests, a goroutine waits for an I/O lock while the simulated clock advances. That requires the locks of
// the build tag; see package iolock.

package queue

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/progress"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/datapath"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/testkit"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// A diskRig is an nsqd on a simulated disk whose fsyncs take time.
type diskRig struct {
	*lab
	disk *simdisk.Disk
	kill context.CancelFunc
}

func newDiskRig(t *testing.T, rng *rand.Rand, change func(*options.Options)) *diskRig {
	r := &diskRig{disk: simdisk.New(simdisk.Config{Size: 16 << 20, BlockSize: diskspace.BlockSize, Latency: simdisk.Rotating, Rand: rng})}
	r.start(t, change)
	return r
}

func (r *diskRig) start(t testing.TB, change func(*options.Options)) {
	process, kill := context.WithCancel(context.Background()) // the lab closes after the test's context has ended
	r.kill = kill
	r.lab = labWithBroker(testkit.NewLabOn(t, r.disk.Mount(process), hclog.NewNullLogger(), func(o *options.Options) {
		o.DataPath = simdisk.Root
		if change != nil {
			change(o)
		}
	}))
	r.CloseMayFail = true
}

// losePower restarts the nsqd after a power failure, with default options.
func (r *diskRig) losePower() {
	r.kill()
	r.Close()
	r.disk.LosePower()
	r.start(r.T, nil)
}

func (r *diskRig) wantResponse(request, want string) {
	r.T.Helper()
	if got := r.HTTPClient().Call(request, nil); !strings.HasPrefix(got, want) {
		r.T.Errorf("%s returned %q, want %q", request, got, want)
	}
}

func TestCreatedNameSurvivesAPowerFailure(t *testing.T) {
	for name, change := range map[string]func(*options.Options){"default": nil, "no memory queue": unsyncedWith(0)} {
		simulateSubtest(t, name, func(t *testing.T) {
			r := newDiskRig(t, seeded.Rand(t, 1, 2), change)
			r.wantResponse("POST /topic/create?topic=t", "200")
			r.losePower()
			if r.FindTopic("t") == nil {
				t.Fatal("the topic is missing")
			}
			r.wantResponse("POST /channel/create?topic=t&channel=c", "200")
			r.losePower()
			if r.FindTopic("t").FindChannel("c") == nil {
				t.Error("the channel is missing")
			}
		})
	}
}

func TestCreationFailsOnlyIfTheNameMustBeSavedAndCannot(t *testing.T) {
	const failed = "503"
	for request, want := range map[string]struct{ byDefault, inMemory string }{
		"/topic/create?topic=new":                             {failed, "200"},
		"/channel/create?topic=saved&channel=new":             {failed, "200"},
		"/topic/create?topic=saved":                           {"200", "200"},
		"/channel/create?topic=saved&channel=c":               {"200", "200"},
		"/topic/create?topic=new%23ephemeral":                 {"200", "200"},
		"/channel/create?topic=unsaved&channel=c%23ephemeral": {"200", "200"},
	} {
		for status, change := range map[*string]func(*options.Options){&want.byDefault: nil, &want.inMemory: unsynced} {
			synctest.Test(t, func(t *testing.T) {
				r := newDiskRig(t, seeded.Rand(t, 1, 2), change)
				queueOf(t, r.Broker, "saved", "c")
				time.Sleep(time.Second)
				r.disk.KeepFull()
				queueOf(t, r.Broker, "unsaved", "c")
				r.wantResponse("POST "+request, *status)
			})
		}
	}
}

func TestCrashReportFollowsTheSettingsOfTheCrashedProcess(t *testing.T) {
	for synced, change := range map[bool]func(*options.Options){true: nil, false: unsynced} {
		synctest.Test(t, func(t *testing.T) {
			r := newDiskRig(t, seeded.Rand(t, 1, 2), change)
			r.Publish("t", "m")
			time.Sleep(time.Second)
			r.losePower()
			if got := r.env.dir.Crashes(); got.Count != 1 || got.Synced != synced {
				t.Errorf("the crashes are %+v, want one with Synced %t", got, synced)
			}
		})
	}
}

func TestEphemeralNamesCauseNoWrite(t *testing.T) {
	var fsyncs atomic.Int64
	counting := unsyncableFS{datadir.OS, func(string) bool {
		fsyncs.Add(1)
		return false
	}}
	inLabOn(t, counting, nil, func(l *lab) {
		queueOf(t, l.Broker, "durable", "")
		time.Sleep(time.Minute)
		fsyncs.Store(0)

		for _, topic := range []string{"reply#ephemeral", "durable"} {
			consumer := l.Consumer(topic, "c#ephemeral", 1)
			l.Publish(topic, "m")
			consumer.Fin(consumer.WantMessage("m", 1))
			if err := l.FindTopic(topic).FindChannel("c#ephemeral").SetPaused(true); err != nil {
				t.Error(err)
			}
			l.FindTopic(topic).DeleteChannel("missing#ephemeral")
			consumer.Conn.Close()
			time.Sleep(time.Minute)
		}
		if n := fsyncs.Load(); n > 0 || l.FindTopic("reply#ephemeral") != nil {
			t.Errorf("ephemeral names caused %d fsyncs, want none; the ephemeral topic is %v, want nil", n, l.FindTopic("reply#ephemeral"))
		}
	})
}

func TestPublishToEphemeralQueuesNeedsNoDisk(t *testing.T) {
	for name, fail := range map[string]func(*simdisk.Disk){
		"full":      (*simdisk.Disk).KeepFull,
		"hung":      func(d *simdisk.Disk) { d.SetCondition(simdisk.Hanging) },
		"read-only": func(d *simdisk.Disk) { d.SetCondition(simdisk.ReadOnly) },
	} {
		simulateSubtest(t, name, func(t *testing.T) {
			r := newDiskRig(t, seeded.Rand(t, 1, 2), nil)
			defer r.disk.SetCondition(simdisk.Working)
			tail := r.Consumer("tailed", "c#ephemeral", 10)
			r.Publish("busy", "m")

			// Both the message log and nsqd.dat have changes that cannot be written.
			fail(r.disk)
			r.Dial(testkit.Pub("busy", strings.Repeat("x", 500_000)))
			r.Dial(testkit.Sub("busy", "new"))
			time.Sleep(time.Minute)

			began := time.Now()
			reply := r.Consumer("reply#ephemeral", "c#ephemeral", 10)
			for topic, consumer := range map[string]*testkit.Peer{"tailed": tail, "reply#ephemeral": reply} {
				r.Publish(topic, "tcp")
				consumer.WantMessage("tcp", 1)
				if got := r.HTTPClient().Call("POST /pub?topic="+strings.Replace(topic, "#", "%23", 1), strings.NewReader("http")); got != "200 OK" {
					t.Errorf("/pub to %s returned %s", topic, got)
				}
				consumer.WantMessage("http", 1)
			}
			if took := time.Since(began); took > time.Second {
				t.Errorf("the publishes took %v", took)
			}
		})
	}
}

func TestStartLogWarnsOnlyAnNSQDThatOptsOut(t *testing.T) {
	for warned, change := range map[bool]func(*options.Options){false: nil, true: unsynced} {
		synctest.Test(t, func(t *testing.T) {
			var log testkit.LogBuffer
			testkit.NewLabLogging(t, hclog.New(&hclog.LoggerOptions{Output: &log}), change)
			if strings.Contains(log.String(), "[WARN]  --sync-every is not 1") != warned {
				t.Errorf("want a warning: %t; the log is\n%s", warned, &log)
			}
		})
	}
}

func requiringReplica(o *options.Options) { o.Copies = 2 }

// A primary selects its replica after a random delay, which the publish nearly always precedes.
func TestPublishWaitsForTheFirstReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplicationRig(t)
		r.replica = r.start()
		r.primary = r.start(requiringReplica)
		topic, _ := r.queue(r.primary, "t", "c")
		r.must(topic.Publish([][]byte{[]byte("m")}, 0))
		r.awaitHeld(1)
	})
}

func TestRefusalWithoutAReplicaLogsBothRemediesOncePerMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplicationRig(t)
		r.primary = r.start(requiringReplica)
		publish := func(body string, status, advices int) {
			t.Helper()
			response := httptest.NewRecorder()
			r.primary.Server.Routes().ServeHTTP(response, httptest.NewRequest("POST", "/pub?topic=t", strings.NewReader(body)))
			if got := strings.Count(r.log.String(), progress.ReplicaRemedies); response.Code != status || got != advices {
				t.Errorf("the status is %d, and the log has the remedies %d times; want %d and %d", response.Code, got, status, advices)
			}
		}
		publish("", http.StatusBadRequest, 0)
		for minute := range 2 {
			publish("m", http.StatusServiceUnavailable, minute+1)
			publish("m", http.StatusServiceUnavailable, minute+1)
			time.Sleep(adviceInterval)
		}
	})
}

func TestRefusalLogsAnExclusionInsteadOfTheRemedies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplicationRig(t)
		r.primary = r.start(requiringReplica)
		r.primary.env.refusals.exclusion = func() error { return errors.New("the others are excluded") }
		r.primary.CountRefusedPublish(progress.NotReplicated, "t", "client")
		if log := r.log.String(); !strings.Contains(log, "the others are excluded") || strings.Contains(log, progress.ReplicaRemedies) {
			t.Errorf("the log is %s, want only the exclusion", log)
		}
	})
}

// The space of a tmpfs is counted by the names of the files.
func TestEveryFileOfTheDataDirectoryIsRecognized(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.badDeploy(3)
		l.Dial(testkit.DPub("orders", "60000", "m")).Want("OK")
		time.Sleep(10 * time.Second)
		entries, err := os.ReadDir(l.opts.DataPath)
		if err != nil || len(entries) < 10 {
			t.Fatalf("the directory has %d entries, with error %v", len(entries), err)
		}
		for _, e := range entries {
			if !datapath.IsOwnFile(e.Name()) {
				t.Errorf("%s is not recognized", filepath.Join(l.opts.DataPath, e.Name()))
			}
		}
	})
	for name, own := range map[string]bool{"replicas": true, "copies.ledger": true, "notes.dat": false, "nsqd": false, "old replicas": false} {
		if datapath.IsOwnFile(name) != own {
			t.Errorf("%s belongs to nsqd: %t, want %t", name, !own, own)
		}
	}
}

// The disk reserve does not grow for a batch that finds the memory queues full. A shutdown on a full disk would
// therefore lose the batch if it entered memory that has become free since.
func TestTopicBacklogStaysOutOfMemoryThatTheReserveDoesNotCover(t *testing.T) {
	inLab(t, func(o *options.Options) { o.SyncEvery, o.MemQueueSize, o.DiskReserve = 2500, 1, 64<<10 }, func(l *lab) {
		rigs := []*deliveryRig{newDeliveryRigOf(l, "t", "a", 1), newDeliveryRigOf(l, "t", "b", 1), newDeliveryRigOf(l, "t", "c", 1)}
		topic := l.FindTopic("t")
		l.Publish("t", "fills the memory queues")
		rigs[0].check(topic.SetPaused(true))
		l.Publish("t", strings.Repeat("x", 1<<20))

		topic.putting.Lock() // stops the pump between its claim and the channels
		rigs[0].check(topic.SetPaused(false))
		synctest.Wait()
		for _, r := range rigs {
			r.consume(1, r.fin)
		}
		topic.putting.Unlock()
		synctest.Wait()

		for _, r := range rigs {
			if s := r.counts(); s.Depth != 1 || s.BackendDepth != 1 {
				t.Errorf("%d of %d messages are on disk, want 1 of 1", s.BackendDepth, s.Depth)
			}
		}
	})
}
