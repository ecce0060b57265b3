//go:build invariants

package queue

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/stats"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// poll looks topic t up, as a consumer does.
func (r *replicationRig) poll() {
	r.t.Helper()
	resp, err := r.machine.client.Get("http://" + r.lookupd.HTTP + "/lookup?topic=t")
	r.must(err)
	resp.Body.Close()
}

func (r *replicationRig) declare(channel string) {
	r.t.Helper()
	resp, err := r.machine.client.Post("http://"+r.lookupd.HTTP+"/channel/create?topic=t&channel="+channel, "", nil)
	r.must(err)
	resp.Body.Close()
}

// newRetainingRig returns an nsqd whose topic t retains 100 messages, which channel a has finished.
func newRetainingRig(t *testing.T, change func(*options.Options)) (*replicationRig, *Topic) {
	r := newReplicationRig(t)
	r.primary = r.start(change)
	r.poll()
	return r, r.publishAndFinish(r.primary, 0, 100)
}

func (r *replicationRig) publishAndFinish(s *testServer, from, to int) *Topic {
	r.t.Helper()
	topic, _ := r.queue(s, "t", "a")
	r.publish(topic, from, to, 0)
	r.wantDelivered(s, "t", "a", sortedNumbers(from, to))
	return topic
}

func (r *replicationRig) restart(change func(*options.Options)) {
	r.t.Helper()
	r.must(r.primary.Close())
	r.primary = r.start(inDir(r.primary.opts.DataPath), change)
}

// wantQueued checks the number of unfinished messages in a channel of t, which it creates if necessary.
func (r *replicationRig) wantQueued(s *testServer, channel string, want int64) {
	r.t.Helper()
	topic, err := s.Topic("t")
	r.must(err)
	c, err := topic.Channel(channel)
	r.must(err)
	time.Sleep(2 * time.Second)
	if got := c.stats(stats.Filter{}, nil); got.Depth+int64(got.InFlightCount+got.DeferredCount) != want {
		r.t.Errorf("channel %s has %d queued, %d in flight and %d deferred; want %d", channel, got.Depth, got.InFlightCount, got.DeferredCount, want)
	}
}

func retentionOf(b *Broker) stats.Retention {
	if r := b.QueueStats(stats.Filter{Topic: "t"}).Topics[0].Retention; r != nil {
		return *r
	}
	return stats.Retention{}
}

func TestNewChannelReceivesRetainedMessagesOnlyIfItMayHaveWaited(t *testing.T) {
	recreate := func(r *replicationRig, topic *Topic) {
		r.queue(r.primary, "t", "b")
		r.must(topic.DeleteChannel("b"))
	}
	type scenario struct {
		before  func(*replicationRig, *Topic)
		channel string
		want    int64
	}
	cases := map[string]scenario{
		"at once":           {func(*replicationRig, *Topic) {}, "b", 100},
		"as the third":      {func(r *replicationRig, _ *Topic) { r.wantQueued(r.primary, "c", 100) }, "b", 100},
		"before the end":    {func(*replicationRig, *Topic) { time.Sleep(wire.RetentionPeriod - time.Second) }, "b", 100},
		"after the end":     {func(*replicationRig, *Topic) { time.Sleep(wire.RetentionPeriod + time.Second) }, "b", 0},
		"ephemeral":         {func(*replicationRig, *Topic) {}, "b#ephemeral", 0},
		"the internal name": {func(*replicationRig, *Topic) {}, "retained#ephemeral", 0},
		"created again":     {recreate, "b", 0},
		"topic emptied":     {func(r *replicationRig, topic *Topic) { r.must(topic.Empty()) }, "b", 0},
		"topic paused":      {func(r *replicationRig, topic *Topic) { r.must(topic.SetPaused(true)) }, "b", 0},
		"topic paused for long": {func(r *replicationRig, topic *Topic) {
			r.must(topic.SetPaused(true))
			_, err := topic.Channel("b")
			r.must(err)
			time.Sleep(2 * wire.RetentionPeriod)
			r.must(topic.SetPaused(false))
		}, "b", 100},
		"first one deleted":        {func(r *replicationRig, topic *Topic) { r.must(topic.DeleteChannel("a")) }, "b", 100},
		"topic deleted":            {func(r *replicationRig, _ *Topic) { r.must(r.primary.DeleteTopic("t")) }, "b", 0},
		"restarted":                {func(r *replicationRig, _ *Topic) { r.restart(nil) }, "b", 100},
		"created again, restarted": {func(r *replicationRig, topic *Topic) { recreate(r, topic); r.restart(nil) }, "b", 0},
		"served, restarted": {func(r *replicationRig, _ *Topic) {
			r.wantDelivered(r.primary, "t", "b", sortedNumbers(0, 100))
			time.Sleep(time.Second)
			r.restart(nil)
		}, "b", 0},
		"down for an hour": {func(r *replicationRig, _ *Topic) { r.restart(func(*options.Options) { time.Sleep(time.Hour) }) }, "b", 100},
		"registry down meanwhile": {func(r *replicationRig, _ *Topic) {
			r.lookupd.Close()
			time.Sleep(wire.RetentionPeriod + 90*time.Second)
			r.lookupd.reopen()
			time.Sleep(wire.RetentionPeriod - 10*time.Second)
		}, "b", 100},
	}
	for mode, change := range map[string]func(*options.Options){"default": nil, "unsynced": unsynced} {
		t.Run(mode, func(t *testing.T) {
			simulateEach(t, cases, func(t *testing.T, c scenario) {
				r, topic := newRetainingRig(t, change)
				c.before(r, topic)
				r.wantQueued(r.primary, c.channel, c.want)
				if topic := r.primary.FindTopic("t"); topic.FindChannel("a") != nil {
					r.wantQueued(r.primary, "a", 0)
				}
			})
		})
	}
}

func TestTopicRetainsNothingIfNoConsumerHasPolledBeforeIt(t *testing.T) {
	simulateEach(t, map[string]func(*replicationRig){
		"no poll":     func(*replicationRig) {},
		"an old poll": func(r *replicationRig) { r.poll(); time.Sleep(wire.RetentionPeriod + time.Minute) },
		"a loaded topic": func(r *replicationRig) {
			r.queue(r.primary, "t", "a")
			r.restart(func(*options.Options) { time.Sleep(time.Minute); r.poll() })
		},
	}, func(t *testing.T, before func(*replicationRig)) {
		r := newReplicationRig(t)
		r.primary = r.start()
		before(r)
		r.publishAndFinish(r.primary, 0, 100)
		r.wantUnfinished(r.primary, 0)
		r.wantQueued(r.primary, "b", 0)
	})
}

func TestRetentionIsHiddenAndLeavesNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r, _ := newRetainingRig(t, nil)
		topic := r.primary.QueueStats(stats.Filter{}).Topics[0]
		if want := (stats.Retention{Active: true, Messages: 100}); topic.Depth != 0 || len(topic.Channels) != 1 || *topic.Retention != want {
			t.Errorf("the topic has depth %d, %d channels and %+v", topic.Depth, len(topic.Channels), *topic.Retention)
		}
		time.Sleep(wire.RetentionPeriod + time.Second)
		if got := retentionOf(r.primary.Broker); got != (stats.Retention{}) {
			t.Errorf("after the period, the topic reports %+v", got)
		}
		r.restart(nil)
		r.wantUnfinished(r.primary, 0)
		wantNoRetainedFiles(t, r.primary.opts.DataPath)
	})
}

func TestDeclaredChannelMissesNothingIfItsTopicStartsDuringAnOutage(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicationRig(t)
		r.primary = r.start()
		r.lookupd.Close()
		r.publishAndFinish(r.primary, 0, 100)
		time.Sleep(5 * wire.RetentionPeriod)
		r.publishAndFinish(r.primary, 100, 200)

		r.lookupd.reopen()
		r.declare("b")
		r.await("the channel is copied", func() bool { return r.primary.FindTopic("t").FindChannel("b") != nil })
		r.wantDelivered(r.primary, "t", "b", sortedNumbers(0, 200))

		time.Sleep(wire.RetentionPeriod + time.Second)
		r.wantUnfinished(r.primary, 0)
	})
}

func TestChannelsCreatedUnderLoadReceiveEachMessageOnceAndInOrder(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r, topic := newRetainingRig(t, nil)
		const messages, channels = 1500, 8
		var creators sync.WaitGroup
		for i := 100; i < messages; i++ {
			r.publish(topic, i, i+1, 0)
			if n := i/100 - 1; i%100 == 0 && n < channels {
				creators.Go(func() { r.queue(r.primary, "t", fmt.Sprint("b", n)) })
			}
		}
		creators.Wait()
		time.Sleep(time.Second)

		for n := range channels {
			c := topic.FindChannel(fmt.Sprint("b", n))
			co, next := r.subscribe(c), 0
			for batch := c.take(co, nil); len(batch) > 0; batch = c.take(co, nil) {
				for _, d := range batch {
					if string(d.Body) != fmt.Sprint(next) {
						t.Fatalf("%s delivers %s, want %d", c.name, d.Body, next)
					}
					next++
				}
			}
			if next != messages {
				t.Errorf("%s delivers %d messages", c.name, next)
			}
		}
		r.wantQueued(r.primary, "a", messages-100)
	})
}

func TestRetainedMessageKeepsItsDeadline(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r, topic := newRetainingRig(t, nil)
		r.publish(topic, 100, 101, time.Minute)
		r.wantDelivered(r.primary, "t", "b", sortedNumbers(0, 100))
		if got := topic.FindChannel("b").stats(stats.Filter{}, nil).DeferredCount; got != 1 {
			t.Errorf("%d messages are deferred", got)
		}
	})
}

func TestRetainedMessagesNeitherMeetNorBreakAPolicy(t *testing.T) {
	for _, overflow := range []policy.Overflow{policy.Reject, policy.DropOldest} {
		simulateSubtest(t, string(overflow), func(t *testing.T) {
			r, topic := newRetainingRig(t, nil)
			setPolicies(t, r.primary.Broker, policy.Policy{Selector: testkit.On("t", ""), MaxDepth: 10, Overflow: overflow})
			r.wantQueued(r.primary, "b", 100)
			r.publish(topic, 100, 105, 0)
			r.wantQueued(r.primary, "b", 105)
			r.wantQueued(r.primary, "c", 105)
		})
	}
}

func TestRetentionSurvivesAFailover(t *testing.T) {
	// The values are the messages that channels a and b have on the replica afterwards.
	type want struct{ a, b int64 }
	simulateEach(t, map[string]func(*replicationRig) want{
		"the channel appears later": func(r *replicationRig) want {
			r.publishAndFinish(r.primary, 0, 100)
			time.Sleep(time.Second)
			r.failOver(100)
			time.Sleep(wire.RetentionPeriod - 10*time.Second)
			return want{0, 100}
		},
		"the channel appears on the replica first": func(r *replicationRig) want {
			r.publishAndFinish(r.primary, 0, 100)
			time.Sleep(time.Second)
			r.crash()
			r.wantQueued(r.replica, "b", 0)
			time.Sleep(2 * wire.RetentionPeriod)
			r.takeOver(100)
			return want{0, 100}
		},
		"the channel has finished them": func(r *replicationRig) want {
			r.publishAndFinish(r.primary, 0, 100)
			r.wantDelivered(r.primary, "t", "b", sortedNumbers(0, 100))
			time.Sleep(time.Second)
			r.failOver(100)
			return want{0, 0}
		},
		"a backfill waits on the replica": func(r *replicationRig) want {
			r.publishAndFinish(r.primary, 0, 100)
			own := r.publishAndFinish(r.replica, 100, 110)
			r.must(own.SetPaused(true))
			time.Sleep(time.Second)
			r.crash()
			_, err := own.Channel("b")
			r.must(err)
			r.takeOver(100)
			r.must(own.SetPaused(false))
			return want{0, 110}
		},
		"the channel was deleted": func(r *replicationRig) want {
			topic := r.publishAndFinish(r.primary, 0, 100)
			r.wantQueued(r.primary, "b", 100)
			r.must(topic.DeleteChannel("b"))
			time.Sleep(time.Second)
			r.failOver(100)
			return want{0, 0}
		},
		"an earlier topic had the channel": func(r *replicationRig) want {
			r.publishAndFinish(r.primary, 0, 10)
			r.wantQueued(r.primary, "b", 10)
			r.must(r.primary.DeleteTopic("t"))
			resp, err := r.machine.client.Post("http://"+r.lookupd.HTTP+"/topic/delete?topic=t", "", nil)
			r.must(err)
			resp.Body.Close()
			r.publishAndFinish(r.primary, 0, 100)
			time.Sleep(time.Second)
			r.failOver(100)
			return want{0, 100}
		},
		"the backfill has not run": func(r *replicationRig) want {
			topic := r.publishAndFinish(r.primary, 0, 100)
			r.primary.env.gate.quiesced.Store(true)
			_, err := topic.Channel("b")
			r.must(err)
			time.Sleep(time.Second)
			r.failOver(100)
			return want{0, 100}
		},
		"the topic has no channel yet": func(r *replicationRig) want {
			topic, err := r.primary.Topic("t")
			r.must(err)
			r.publish(topic, 0, 100, 0)
			time.Sleep(time.Second)
			r.crash()
			time.Sleep(2 * wire.RetentionPeriod) // the registry forgets the poll
			r.takeOver(100)
			r.wantDelivered(r.replica, "t", "a", sortedNumbers(0, 100))
			return want{0, 100}
		},
	}, func(t *testing.T, scenario func(*replicationRig) want) {
		r := newReplicatedPair(t)
		r.poll()
		want := scenario(r)
		r.wantQueued(r.replica, "b", want.b)
		r.wantQueued(r.replica, "a", want.a)
	})
}

func TestInterruptedBackfillIsRepeated(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r, topic := newRetainingRig(t, nil)
		r.primary.env.gate.quiesced.Store(true)
		_, err := topic.Channel("b")
		r.must(err)
		r.restart(nil)
		r.wantQueued(r.primary, "b", 100)
	})
}

func TestRestoredRetainedMessagesReachALateChannel(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		r.poll()
		r.publishAndFinish(r.primary, 0, 100)
		time.Sleep(time.Second)
		r.must(r.primary.Close())
		files, err := filepath.Glob(filepath.Join(r.primary.opts.DataPath, "*retained*"))
		r.must(err)
		for _, file := range files {
			r.must(os.Remove(file))
		}

		r.declare("b")
		r.primary = r.start(inDir(r.primary.opts.DataPath), withReplica)
		r.awaitSync()
		r.wantDelivered(r.primary, "t", "b", sortedNumbers(0, 100))
		r.wantQueued(r.primary, "a", 0)
	})
}

func TestBackfillReceivesCorruptRetainedMessagesFromTheReplica(t *testing.T) {
	for name, restart := range map[string]bool{"at once": false, "after a restart": true} {
		simulateSubtest(t, name, func(t *testing.T) {
			r := newReplicatedPair(t)
			r.poll()
			topic := r.publishAndFinish(r.primary, 0, 100)
			time.Sleep(10 * time.Second)
			files, err := filepath.Glob(filepath.Join(r.primary.opts.DataPath, "*retained*.diskqueue.0*.dat"))
			r.must(err)
			content, err := os.ReadFile(files[0])
			r.must(err)
			content[len(content)-1]++
			r.must(os.WriteFile(files[0], content, 0o600))

			if restart {
				r.primary.env.disk.Health().OnDamage(func() {}) // as if the stop preceded the repair
			}
			_, err = topic.Channel("b")
			r.must(err)
			time.Sleep(5 * time.Second)
			if restart {
				r.restart(withReplica)
			}
			r.awaitSync()
			r.wantDelivered(r.primary, "t", "b", sortedNumbers(0, 100))
			r.wantQueued(r.primary, "a", 0)
		})
	}
}

func TestReturningPrimaryBackfillsNothingThatItsReplicaHasTakenOver(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		r.poll()
		r.publishAndFinish(r.primary, 0, 1000)
		time.Sleep(time.Second)
		dir := r.failOver(1000)
		r.wantDelivered(r.replica, "t", "b", sortedNumbers(0, 1000))
		time.Sleep(5 * time.Second)

		r.primary = r.start(inDir(dir), withReplica)
		r.awaitSync()
		r.wantQueued(r.primary, "b", 0)
	})
}

func TestMoveSelectsItsDestinationsAgainIfARetainingTopicHasANewChannel(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r, topic := newRetainingRig(t, nil)
		channels, err := topic.beginReceive(nil)
		r.must(err)
		topic.endReceive()
		if topic.isOutdated(channels) {
			t.Error("the current destinations are outdated")
		}
		r.queue(r.primary, "t", "b")
		if _, _, err := (destination{topic: topic}).write(channels, [][]byte{{'m'}}); !errors.Is(err, errOutdatedDestinations) {
			t.Errorf("the write returns %v", err)
		}
	})
}

func TestReplicationCanEndARetention(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r, _ := newRetainingRig(t, nil)
		r.primary.replication.EndRetentions(errShortOfSpace)
		time.Sleep(time.Second)
		if got := retentionOf(r.primary.Broker); got.Active || got.Aborted == 0 {
			t.Errorf("the topic reports %+v", got)
		}
		r.wantQueued(r.primary, "b", 0)
	})
}

// newRetainingDisk returns an nsqd without an nsqlookupd on a disk of 16 MiB, whose topic t retains its messages.
func newRetainingDisk(t *testing.T) (*diskRig, *Topic) {
	r := newDiskRig(t, seeded.Rand(t, 1, 2), nil)
	queueOf(t, r.Broker, "t", "a")
	topic := r.FindTopic("t")
	topic.retain(false)
	time.Sleep(2 * time.Second) // for the measurement of the free space
	return r, topic
}

// publishAndEmpty publishes n messages of 100 kB, as if channel a kept up.
func publishAndEmpty(t *testing.T, topic *Topic, n int) {
	t.Helper()
	for i := range n {
		if err := topic.Publish([][]byte{bytes.Repeat([]byte{'m'}, 100_000)}, 0); err != nil {
			t.Fatalf("publish %d: %v", i, err)
		}
		if err := topic.FindChannel("a").Empty(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestRetainedMessagesSurviveAPowerFailure(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r, topic := newRetainingDisk(t)
		publishAndEmpty(t, topic, 10)
		r.losePower()
		queueOf(t, r.Broker, "t", "b")
		time.Sleep(5 * time.Second)
		r.losePower()
		time.Sleep(5 * time.Second)
		if got := r.FindTopic("t").FindChannel("b").unfinished(); got != 10 {
			t.Errorf("the new channel has %d messages", got)
		}
	})
}

func TestRetentionEndsInsteadOfRefusingAPublish(t *testing.T) {
	simulateEach(t, map[string]func(*testing.T, *diskRig, *Topic){
		"it outgrows its share": func(t *testing.T, _ *diskRig, topic *Topic) { publishAndEmpty(t, topic, 50) },
		"another topic needs the space": func(t *testing.T, r *diskRig, topic *Topic) {
			publishAndEmpty(t, topic, 20)
			time.Sleep(5 * time.Second)
			queueOf(t, r.Broker, "other", "a")
			time.Sleep(time.Second)
			r.disk.Fill(50_000)
			time.Sleep(2 * time.Second)
			publishAndEmpty(t, r.FindTopic("other"), 3)
		},
	}, func(t *testing.T, load func(*testing.T, *diskRig, *Topic)) {
		r, topic := newRetainingDisk(t)
		load(t, r, topic)
		time.Sleep(time.Second)
		if got := retentionOf(r.Broker); got.Active || got.Aborted == 0 {
			t.Errorf("the topic reports %+v", got)
		}
		for path := range r.disk.Files() {
			if strings.Contains(path, "retained") {
				t.Errorf("%s remains", path)
			}
		}
	})
}

func TestPublishThatEndsARetentionReachesEachChannelOnce(t *testing.T) {
	for free := int64(100_000); free <= 800_000; free += 50_000 { // some suffice for only one channel
		simulateSubtest(t, fmt.Sprint(free), func(t *testing.T) {
			r, topic := newRetainingDisk(t)
			publishAndEmpty(t, topic, 20)
			queueOf(t, r.Broker, "other", "a")
			queueOf(t, r.Broker, "other", "b")
			time.Sleep(5 * time.Second)
			r.disk.Fill(free)
			time.Sleep(2 * time.Second)

			other := r.FindTopic("other")
			for range 4 {
				if err := other.Publish([][]byte{make([]byte, 100_000)}, 0); err != nil {
					t.Fatal(err)
				}
			}
			if a, b := other.FindChannel("a").unfinished(), other.FindChannel("b").unfinished(); a != 4 || b != 4 {
				t.Errorf("the channels have %d and %d of 4 messages", a, b)
			}
		})
	}
}

func TestOnlyALargeRetentionYieldsToTheOthers(t *testing.T) {
	var all retentions
	small, large := new(retention), new(retention)
	all.add(small)
	all.add(large)
	all.grow(large, 100)
	_, smallIsLarge := all.grow(small, 10)
	total, largeIsLarge := all.grow(large, 1)
	if got := []bool{smallIsLarge, largeIsLarge}; total != 111 || !slices.Equal(got, []bool{false, true}) {
		t.Errorf("the total is %d; large: %v", total, got)
	}
}

func wantNoRetainedFiles(t *testing.T, dir string) {
	t.Helper()
	if files, _ := filepath.Glob(filepath.Join(dir, "*retained*")); files != nil {
		t.Errorf("these files remain: %q", files)
	}
}

func TestStoredRetentionOpens(t *testing.T) {
	for name, c := range map[string]struct {
		key  string
		want map[string]int64 // by channel
	}{
		"this version":             {`,"retention":{"late":["b"],"backfills":["b"],"deleted":["gone"]}`, map[string]int64{"a": 0, "b": 100, "gone": 0, "new": 100}},
		"rewritten by another one": {``, map[string]int64{"a": 0, "b": 0, "new": 0}},
	} {
		simulateSubtest(t, name, func(t *testing.T) {
			r, _ := newRetainingRig(t, nil)
			dir := r.primary.opts.DataPath
			r.restart(func(*options.Options) {
				if c.key == "" { // as after a removal that has failed halfway
					r.must(os.Remove(filepath.Join(dir, "t:retained#ephemeral.diskqueue.meta.dat")))
				}
				stored := `{"topics":[{"name":"t","channels":[{"name":"a"},{"name":"b"}]` + c.key + `}]}`
				r.must(os.WriteFile(filepath.Join(dir, "nsqd.dat"), []byte(stored), 0o600))
			})
			for channel, want := range c.want {
				r.wantQueued(r.primary, channel, want)
			}
			if c.key == "" {
				wantNoRetainedFiles(t, dir)
			}
		})
	}
}
