package lookupd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/replica"
)

// wantChannels checks the channels of a topic, separated by spaces.
func (d discovery) wantChannels(topic, want string) {
	d.t.Helper()
	w := ask(d, "GET /channels?topic="+topic)
	var list cluster.Channels
	if err := json.Unmarshal(w.Body.Bytes(), &list); err != nil || w.Code != http.StatusOK || strings.Join(list.Channels, " ") != want {
		d.t.Fatalf("the channels of %s are %d %s, want %q", topic, w.Code, w.Body, want)
	}
}

func (d discovery) wantStatus(request string, want int) {
	d.t.Helper()
	if w := ask(d, request); w.Code != want {
		d.t.Fatalf("%s returned %d %s, want %d", request, w.Code, w.Body, want)
	}
}

// fakeDiscovery returns the HTTP API of a member with a fakeRegistry.
func fakeDiscovery(t *testing.T, v *v1) discovery {
	return discovery{t, newHTTPAPI(t.Context(), v.reg, nil, v.sessions, v.metrics, hclog.NewNullLogger(), time.Minute).routes(nil)}
}

func TestClosedSessionDoesNotUndoADeletion(t *testing.T) {
	for name, impair := range map[string]func(c *members, leader, follower string){
		"partition":        func(c *members, _, follower string) { c.net.Isolate(follower) },
		"delayed response": func(c *members, leader, follower string) { c.net.DropLarge(leader, follower, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, func(t *testing.T, c *members) {
				leader, n := c.leader(), c.followers()[0]
				conn, majority := n.nsqd(t, "a", stockNSQD), leader.discovery(t)
				time.Sleep(time.Second)
				impair(c, leader.id, n.id)
				for _, names := range []string{"gone c", "t deleted", "t kept"} {
					conn.want([]string{conn.command("REGISTER " + names + "\n")}, "PENDING")
				}
				conn.close()
				majority.wantStatus("POST /topic/delete?topic=gone", http.StatusOK)
				ask(majority, "POST /channel/delete?topic=t&channel=deleted")

				c.net.Heal()
				c.eventually(10*time.Second, "the overlay is committed", func() bool { return !n.v1.sessions.Uncommitted() })
				majority.wantStatus("GET /lookup?topic=gone&consistent=true", http.StatusNotFound)
				majority.wantChannels("t&consistent=true", "kept")
				if got, want := ask(majority, "GET /unregistered").Body.String(), `{"topics":["t"],"channels":[{"topic":"t","channel":"kept","absent":1}]}`; got != want {
					t.Errorf("/unregistered returned %s, want %s", got, want)
				}
			})
		})
	}
}

// The member cannot know whether the deletion preceded the command, so the nsqd must decide.
func TestPendingRegistrationOfADeletedNameMakesTheNSQDReconnect(t *testing.T) {
	withMembers(t, func(t *testing.T, c *members) {
		n, majority := c.followers()[0], c.leader().discovery(t)
		conn := n.nsqd(t, "a", stockNSQD, "other")
		time.Sleep(time.Second)
		c.net.Isolate(n.id)
		majority.wantStatus("POST /topic/delete?topic=t", http.StatusOK)
		conn.want([]string{conn.command("REGISTER t c\n")}, "PENDING")

		c.net.Heal()
		c.eventually(10*time.Second, "the connection closes", conn.closed)
		majority.wantFor(30*time.Second, "other", "a") // as long as an upstream nsqd takes to reconnect
		majority.wantStatus("GET /lookup?topic=t&consistent=true", http.StatusNotFound)
		n.nsqd(t, "a", stockNSQD, "other", "t c")
		majority.want("t&consistent=true", "a")
	})
}

func TestCommandAfterADeletionSucceedsOnALaggingMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newTestV1(newFakeRegistry())
		c, d := identified(t, v, 0), fakeDiscovery(t, v)
		c.reg.apply(t, fsm.EnableLifeCycle())
		deleteUnseen := func() {
			c.reg.lag()
			c.reg.apply(t, fsm.DeleteTopic("t"))
		}
		deleteUnseen()
		c.want(c.send("REGISTER t a\nREGISTER u\nREGISTER t b\n"), "OK", "OK", "OK")
		d.wantChannels("t", "a b")

		deleteUnseen()
		d.wantStatus("POST /channel/create?topic=t&channel=c", http.StatusOK)
		d.wantChannels("t", "c")

		// Repeating this registration would reverse the order of the two commands.
		deleteUnseen()
		c.want(c.send("REGISTER t a\nUNREGISTER t\n"))
		if !c.closed() {
			t.Error("the connection is open")
		}
		d.want("t", "")
	})
}

func TestLaggingMemberDoesNotShowARejectedCreateRequest(t *testing.T) {
	withMembers(t, func(t *testing.T, c *members) {
		leader, n := c.leader(), c.followers()[0]
		majority, lagging := leader.discovery(t), n.discovery(t)
		majority.wantStatus("POST /channel/create?topic=t&channel=kept", http.StatusOK)
		time.Sleep(time.Second)
		c.net.Block(leader.id, n.id) // its proposals still arrive
		ask(majority, "POST /channel/delete?topic=t&channel=c")
		lagging.wantStatus("POST /channel/create?topic=t&channel=c", http.StatusServiceUnavailable)
		for range 10 {
			time.Sleep(100 * time.Millisecond)
			lagging.wantChannels("t", "kept")
		}
	})
}

func TestLifeCycleWaitsForAllMembersAndItsFirstUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := newFakeRegistry()
		reg.commandSet = lifeCycleCommandSet - 1
		c := identified(t, newTestV1(reg), 0)
		c.want(c.send("REGISTER t old\n"), "OK")
		reg.set(func(f *fakeRegistry) { f.commandSet++ })
		c = identified(t, c.v1, 1)
		if c.want(c.send("REGISTER t old\nPING\n"), "OK", "OK"); reg.View().LifeCycleEnabled() {
			t.Fatal("the life cycle is enabled without a need, which prevents a downgrade")
		}
		c.want(c.send("REGISTER t new\nUNREGISTER t\n"), "OK", "OK")
		if got := slices.Collect(reg.View().UnregisteredChannels()); len(got) != 1 || got[0].Unused.IsZero() {
			t.Errorf("the unregistered channels are %+v, want the first new one to expire", got)
		}
	})
}

func TestOverlayEnablesTheLifeCycle(t *testing.T) {
	for _, disconnects := range []bool{false, true} {
		withMembers(t, func(t *testing.T, c *members) {
			n := c.all["n1"]
			c.killOthers(n)
			time.Sleep(2 * time.Second)
			if conn := n.nsqd(t, "a", stockNSQD, "t c"); disconnects {
				conn.close()
			} else {
				defer conn.close()
			}
			c.restoreQuorum()
			c.eventually(10*time.Second, "the overlay is committed", func() bool { return !n.v1.sessions.Uncommitted() })
			c.leader().discovery(t).wantChannels("t&consistent=true", "c")
			if v := c.leader().View(); !v.LifeCycleEnabled() || v.Topic("t").Declared("c") != 0 {
				t.Errorf("disconnected %t: life cycle enabled %t, declared at %d", disconnects, v.LifeCycleEnabled(), v.Topic("t").Declared("c"))
			}
		})
	}
}

func TestHealedMemberDoesNotReviveADeadNSQD(t *testing.T) {
	const dying = currentNSQD + `,"farewell":true,"instance":"1"`
	for name, connectsBefore := range map[string]bool{"session ended by the leader": true, "session never committed": false} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, func(t *testing.T, c *members) {
				leader, n := c.leader(), c.followers()[0]
				var halfOpen *client
				if connectsBefore {
					halfOpen = n.nsqd(t, "dead", dying, "t")
				}
				conn := leader.nsqd(t, "dead", dying, "t")
				time.Sleep(time.Second)
				c.net.Isolate(n.id)
				if time.Sleep(2 * time.Second); !connectsBefore {
					halfOpen = n.nsqd(t, "dead", dying, "t")
				}
				for range 5 {
					time.Sleep(10 * time.Second)
					halfOpen.command("PING\n")
					conn.command("PING\n")
				}
				conn.close()
				time.Sleep(10 * time.Second)
				before := replica.Absences(leader.View(), time.Now())
				if len(before) != 1 {
					t.Fatalf("the absences before the partition heals are %+v, want one", before)
				}

				c.net.Heal()
				leader.discovery(t).wantFor(missedPings, "t", "")
				if after := replica.Absences(leader.View(), time.Now()); len(after) != 1 || !after[0].Since.Equal(before[0].Since) {
					t.Errorf("the absences changed from %+v to %+v", before, after)
				}
				if n.discovery(t).want("t", ""); !halfOpen.closed() || n.v1.sessions.Uncommitted() {
					t.Errorf("the silent connection is closed: %t, uncommitted changes: %t", halfOpen.closed(), n.v1.sessions.Uncommitted())
				}
			})
		})
	}
}

func TestSessionOfAnNSQDThatIsConnectedElsewhereReopensAtOnce(t *testing.T) {
	const running = currentNSQD + `,"instance":"1"`
	withMembers(t, func(t *testing.T, c *members) {
		leader, n := c.leader(), c.followers()[0]
		n.nsqd(t, "a", running, "t")
		time.Sleep(time.Second)
		c.net.Isolate(n.id)
		time.Sleep(5 * time.Second)
		leader.nsqd(t, "a", running, "t") // its replay ends the orphaned session
		sessions := func() int { return leader.View().Counts().Sessions }
		c.eventually(time.Second, "the orphaned session has ended", func() bool { return sessions() == 1 })

		c.net.Heal()
		c.eventually(5*time.Second, "the session is open again", func() bool { return sessions() == 2 && !n.discovery(t).marked() })
	})
}

// sweepFor runs the hourly maintenance of v for the given time.
func sweepFor(t *testing.T, v *v1, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(sweepInterval) {
		v.maintainRecords(t.Context())
	}
}

func TestChannelExpiresAfterEveryNSQDHasDeletedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newTestV1(newFakeRegistry())
		d, first, second := fakeDiscovery(t, v), identified(t, v, 0), identified(t, v, 1)
		for _, channel := range []string{"absent", "declared", "paused", "unused"} {
			first.want(first.send("REGISTER t "+channel+"\n"), "OK")
		}
		second.want(second.send("REGISTER t absent\n"), "OK")
		second.close()
		d.wantStatus("POST /channel/create?topic=t&channel=declared", http.StatusOK)
		d.wantStatus("POST /channel/pause?topic=t&channel=paused", http.StatusOK)
		time.Sleep(time.Minute)
		first.want(first.send("UNREGISTER t\n"), "OK")
		want := fmt.Sprintf(`{"topics":["t"],"channels":[{"topic":"t","channel":"absent","absent":1},{"topic":"t","channel":"declared","declared":true},`+
			`{"topic":"t","channel":"paused","paused":true},{"topic":"t","channel":"unused","expires":%q}]}`, time.Now().Add(24*time.Hour).UTC().Format(time.RFC3339))
		if got := ask(d, "GET /unregistered").Body.String(); got != want {
			t.Errorf("/unregistered returned\n%s\nwant\n%s", got, want)
		}

		// A restart of the member does not restart the retention.
		sweepFor(t, v, 20*time.Hour)
		v = newTestV1(v.reg)
		sweepFor(t, v, 4*time.Hour)
		d.wantChannels("t", "absent declared paused unused")
		sweepFor(t, v, time.Hour)
		d.wantChannels("t", "absent declared paused")
		sweepFor(t, v, 60*24*time.Hour)
		d.wantChannels("t", "absent declared paused")

		// The absent nsqd returns without the channel. A member that starts late must see it unused twice.
		second = identified(t, v, 1)
		second.want(second.send("PING\n"), "OK")
		time.Sleep(2 * channelRetention)
		v = newTestV1(v.reg)
		sweepFor(t, v, time.Hour)
		d.wantChannels("t", "absent declared paused")
		sweepFor(t, v, time.Hour)
		d.wantChannels("t", "declared paused")
	})
}

func TestMemberFailureDoesNotReleaseOrRetainChannels(t *testing.T) {
	withMembers(t, func(t *testing.T, c *members) {
		leader, failing := c.leader(), c.followers()[0]
		conn := leader.nsqd(t, "a", stockNSQD, "t deleted")
		failing.nsqd(t, "a", stockNSQD, "t deleted")
		c.kill(failing.id)
		conn.command("UNREGISTER t deleted\n")
		conn.command("REGISTER t late\n")
		conn.close()
		c.eventually(time.Minute, "the sessions have ended", func() bool { return leader.View().Counts().Sessions == 0 })
		var got []string
		for channel := range leader.View().UnregisteredChannels() {
			got = append(got, fmt.Sprintf("%s expires=%t", channel.Channel, !channel.Unused.IsZero()))
		}
		conn.want(got, "deleted expires=true", "late expires=false")
	})
}

func TestDurableChannelsOutliveTheirEphemeralTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newTestV1(newFakeRegistry())
		c, d := identified(t, v, 0), fakeDiscovery(t, v)
		const topic = "t%23ephemeral"
		c.want(c.send("REGISTER t#ephemeral c\nREGISTER t#ephemeral e#ephemeral\nUNREGISTER t#ephemeral\n"), "OK", "OK", "OK")
		d.wantStatus("GET /lookup?topic="+topic, http.StatusNotFound)
		d.wantChannels(topic, "c")
		d.wantChannels("*", "c")
		if got := ask(d, "GET /topics").Body.String(); got != `{"topics":[]}` {
			t.Errorf("/topics returned %s", got)
		}
		view := v.reg.View()
		if s := topicSettings(view, view, "t#ephemeral"); s.Exists || len(s.Channels) != 1 {
			t.Errorf("a subscriber receives %+v, want only the channel", s)
		}
		sweepFor(t, v, channelRetention+sweepInterval)
		d.wantChannels(topic, "")
	})
}
