package maintenance_test

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/testing/seeded"
	"nsqraft/lookupd/internal/maintenance"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

// sweepFor runs the hourly maintenance of f for the given time.
func sweepFor(t *testing.T, f *simcluster.FrontEnds, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(maintenance.SweepInterval) {
		f.Maintenance.Step(t.Context())
	}
}

// holdTopic registers topic t for an nsqd that needs no PINGs.
func holdTopic(t *testing.T, reg *testkit.Registry) {
	const session = 1000
	reg.Apply(t, fsm.OpenSession(session, testkit.Producer(9)))
	reg.Apply(t, fsm.Register(session, "t", ""))
}

func TestChannelExpiresAfterItsLastConnectedNSQDHasDeletedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		f := simcluster.NewFrontEnds(t, reg)
		d, first, second := f.API, f.Identified(0), f.Identified(1)
		for _, channel := range []string{"absent", "declared", "paused", "unused"} {
			first.Want(first.Send("REGISTER t "+channel+"\n"), "OK")
		}
		second.Want(second.Send("REGISTER t absent\n"), "OK")
		second.Close()
		d.WantStatus("POST /channel/create?topic=t&channel=declared", http.StatusOK)
		d.WantStatus("POST /channel/pause?topic=t&channel=paused", http.StatusOK)
		time.Sleep(time.Minute)
		first.Want(first.Send("UNREGISTER t declared\nUNREGISTER t paused\nUNREGISTER t unused\n"), "OK", "OK", "OK")
		holdTopic(t, reg)
		want := fmt.Sprintf(`{"topics":[],"channels":[{"topic":"t","channel":"declared","declared":true},`+
			`{"topic":"t","channel":"paused","paused":true},{"topic":"t","channel":"unused","expires":%q}]}`, time.Now().Add(24*time.Hour).UTC().Format(time.RFC3339))
		if got := testkit.Request(d, "GET /unregistered").Body.String(); got != want {
			t.Errorf("/unregistered returned\n%s\nwant\n%s", got, want)
		}

		first.Close()

		// A restart of the member does not restart the retention.
		sweepFor(t, f, 20*time.Hour)
		f = simcluster.NewFrontEnds(t, reg)
		sweepFor(t, f, 4*time.Hour)
		d.WantChannels("t", "absent declared paused unused")
		sweepFor(t, f, time.Hour)
		d.WantChannels("t", "absent declared paused")
		sweepFor(t, f, 60*24*time.Hour)
		d.WantChannels("t", "absent declared paused")

		// The nsqds that have left do not keep the channel. A member that starts late must see it unused twice.
		third := f.Identified(2)
		third.Want(third.Send("REGISTER t absent\nUNREGISTER t absent\n"), "OK", "OK")
		time.Sleep(2 * maintenance.ChannelRetention)
		f = simcluster.NewFrontEnds(t, reg)
		sweepFor(t, f, time.Hour)
		d.WantChannels("t", "absent declared paused")
		sweepFor(t, f, time.Hour)
		d.WantChannels("t", "declared paused")
	})
}

func TestMemberFailureDoesNotReleaseOrRetainChannels(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		leader, failing := c.Leader(), c.Followers()[0]
		conn := leader.NSQD("a", simcluster.UpstreamNSQD, "t deleted")
		failing.NSQD("a", simcluster.UpstreamNSQD, "t deleted")
		leader.NSQD("b", simcluster.UpstreamNSQD, "t")
		c.Kill(failing.ID)
		conn.Command("UNREGISTER t deleted\n")
		conn.Command("REGISTER t late\n")
		conn.Close()
		c.Eventually(time.Minute, "the sessions of a have ended", func() bool { return leader.View().Counts().Sessions == 1 })
		var got []string
		for channel := range leader.View().UnregisteredChannels() {
			got = append(got, fmt.Sprintf("%s expires=%t", channel.Channel, !channel.Unused.IsZero()))
		}
		conn.Want(got, "deleted expires=true", "late expires=false")
	})
}

func TestDurableChannelsOutliveTheirEphemeralTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		f := simcluster.NewFrontEnds(t, reg)
		c, d := f.Identified(0), f.API
		const topic = "t%23ephemeral"
		c.Want(c.Send("REGISTER t#ephemeral c\nREGISTER t#ephemeral e#ephemeral\nUNREGISTER t#ephemeral\n"), "OK", "OK", "OK")
		d.WantStatus("GET /lookup?topic="+topic, http.StatusNotFound)
		d.WantChannels(topic, "c")
		d.WantChannels("*", "c")
		if got := testkit.Request(d, "GET /topics").Body.String(); got != `{"topics":[]}` {
			t.Errorf("/topics returned %s, want no topics", got)
		}
		sweepFor(t, f, maintenance.ChannelRetention+maintenance.SweepInterval)
		d.WantChannels(topic, "c")
	})
}

// Two nsqds create, delete and lose a channel at random. Only a deletion on the last of them that has it
// may start the expiry, and the channel must then expire after a day in which an nsqd had the topic.
func TestOnlyADeletionStartsTheExpiry(t *testing.T) {
	expiries := 0
	for seed := range uint64(100) {
		synctest.Test(t, func(t *testing.T) {
			r, reg := seeded.Rand(t, seed, 0), testkit.NewRegistry()
			f := simcluster.NewFrontEnds(t, reg)
			reg.Apply(t, fsm.EnableLifeCycle())
			reg.Apply(t, fsm.CreateTopic("t"))
			f.Maintenance.Step(t.Context())
			var hasTopic, hasChannel [2]bool
			var listed, abandoned bool
			var counted time.Duration
			for step := range 30 {
				i, event := r.IntN(2), r.IntN(7)
				if step < 2 {
					i, event = step, 0
				}
				session := uint64(i + 1)
				switch event {
				case 0: // it starts with an empty disk
					reg.Apply(t, fsm.OpenSession(session, testkit.Producer(i)))
					reg.Apply(t, fsm.Fenced(fsm.FinishReplay(session), reg.View().Fence()))
					hasTopic[i], hasChannel[i] = false, false
				case 1: // it deletes the topic
					for _, j := range r.Perm(2) {
						reg.Apply(t, fsm.Withdraw(session, "t", []string{"", "c"}[j]))
					}
					hasTopic[i], hasChannel[i] = false, false
				case 2:
					reg.Apply(t, fsm.Register(session, "t", ""))
					hasTopic[i] = true
				case 3, 4:
					reg.Apply(t, fsm.Register(session, "t", "c"))
					hasTopic[i], hasChannel[i], listed, abandoned = true, true, true, false
				default:
					reg.Apply(t, fsm.Withdraw(session, "t", "c"))
					abandoned = abandoned || (hasChannel[i] && !hasChannel[1-i])
					hasChannel[i] = false
				}
				wait := time.Duration(1+r.IntN(30)) * time.Hour
				sweepFor(t, f, wait)
				counted += wait
				if !abandoned || !slices.Contains(hasTopic[:], true) {
					counted = 0
				}
				if counted > maintenance.ChannelRetention {
					listed, abandoned = false, false
					expiries++
				}
				got := slices.Contains(reg.View().Topic("t").Channels(), "c")
				if got != listed {
					t.Fatalf("seed %d: the channel is listed: %t, want %t after %v of expiry; log: %q", seed, got, listed, counted, reg.Log())
				}
			}
		})
	}
	if expiries == 0 {
		t.Error("no channel has expired")
	}
}

func TestUpgradedMemberExpiresNothingByTheOldRule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		reg.ApplyBatch(&fsmpb.Batch{Writer: "old", Epoch: 1, Sequence: 1, Time: time.Now().UnixNano(), Mutations: []*fsmpb.Mutation{
			fsm.EnableLifeCycle(), fsm.OpenSession(1, testkit.Producer(0)), fsm.Register(1, "t", "c"), fsm.Withdraw(1, "t", ""), fsm.Register(1, "t", ""),
		}})
		f := simcluster.NewFrontEnds(t, reg)
		for _, enabled := range []bool{false, true} {
			sweepFor(t, f, 2*maintenance.ChannelRetention)
			f.API.WantChannels("t", "c")
			if reg.View().AbandonmentEnabled() != enabled {
				t.Errorf("abandonment is enabled: %t, want %t", !enabled, enabled)
			}
			reg.Apply(t, fsm.CreateTopic("other"))
		}
	})
}
