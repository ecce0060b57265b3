package maintenance_test

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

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

func TestChannelExpiresAfterEveryNSQDHasDeletedIt(t *testing.T) {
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
		first.Want(first.Send("UNREGISTER t\n"), "OK")
		want := fmt.Sprintf(`{"topics":["t"],"channels":[{"topic":"t","channel":"absent","absent":1},{"topic":"t","channel":"declared","declared":true},`+
			`{"topic":"t","channel":"paused","paused":true},{"topic":"t","channel":"unused","expires":%q}]}`, time.Now().Add(24*time.Hour).UTC().Format(time.RFC3339))
		if got := testkit.Request(d, "GET /unregistered").Body.String(); got != want {
			t.Errorf("/unregistered returned\n%s\nwant\n%s", got, want)
		}

		// A restart of the member does not restart the retention.
		sweepFor(t, f, 20*time.Hour)
		f = simcluster.NewFrontEnds(t, reg)
		sweepFor(t, f, 4*time.Hour)
		d.WantChannels("t", "absent declared paused unused")
		sweepFor(t, f, time.Hour)
		d.WantChannels("t", "absent declared paused")
		sweepFor(t, f, 60*24*time.Hour)
		d.WantChannels("t", "absent declared paused")

		// The absent nsqd returns without the channel. A member that starts late must see it unused twice.
		second = f.Identified(1)
		second.Want(second.Send("PING\n"), "OK")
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
		c.Kill(failing.ID)
		conn.Command("UNREGISTER t deleted\n")
		conn.Command("REGISTER t late\n")
		conn.Close()
		c.Eventually(time.Minute, "the sessions have ended", func() bool { return leader.View().Counts().Sessions == 0 })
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
		d.WantChannels(topic, "")
	})
}
