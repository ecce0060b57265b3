package lookupd

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/lookupd/replica"
)

// An older version in the cluster would have to stop at a mutation it does not know.
func TestMembersOfAnEarlierVersionGetWhatTheyKnow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newTestV1(newFakeRegistry())
		v.reg.(*fakeRegistry).commandSet = 1
		a := identified(t, v, 0)
		b := dialV1(t, v)
		b.want(b.send("  V1"+identifyAs(0)+"REGISTER t\nUNREGISTER t\n"), welcomeText, "OK", "OK")
		b.wantLog("open hosta:4150:4151", "register t", "unregister t")
		a.want(a.send("PING\n"))
		if !a.closed() {
			t.Error("the older connection is open, though its session has ended")
		}
		b.close()
	})
}

// An nsqd that connects again takes its older session's place at once, though that
// connection is half dead; which ends it.
func TestReconnectedNsqdReplacesItsOlderSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newTestV1(newFakeRegistry())
		older := identified(t, v, 0)
		older.want(older.send("REGISTER deleted\nREGISTER kept\nPING\n"), "OK", "OK", "OK")
		newer := dialV1(t, v)
		newer.want(newer.send("  V1"+identifyAs(0)+"REGISTER kept\nPING\n"), welcomeText, "OK", "OK")
		newer.wantListed("kept")
		for range 3 {
			time.Sleep(15 * time.Second)
			newer.want(newer.send("PING\n"), "OK")
			newer.wantListed("kept")
		}
		if !older.closed() {
			t.Error("the older connection is still open")
		}
		if n := v.sessions.Len(); n != 1 {
			t.Errorf("%d sessions are live, want 1", n)
		}
		newer.close()
	})
}

// Two nsqds that announce one address stay listed, each with what it has.
func TestNsqdsWithOneAddressStayListed(t *testing.T) {
	body := func(hostname, instance string) string {
		return identifyBody(fmt.Sprintf(`{"broadcast_address":"a","hostname":%q,"instance":%q,"http_port":2,"tcp_port":1,"version":"v"}`, hostname, instance))
	}
	for _, tt := range []struct {
		name     string
		one, two string
		atOnce   bool // it is plain from the start that there are two
		nsqds    int
	}{
		{"cloned hosts", body("h", ""), body("h", ""), false, 2},
		{"two hosts", body("h", ""), body("i", ""), true, 2},
		{"two processes", body("h", "x"), body("h", "y"), true, 2},
		{"one process, and two names of this nsqlookupd", body("h", "x"), body("h", "x"), false, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v := newTestV1(newFakeRegistry())
				one, two := dialV1(t, v), dialV1(t, v)
				one.want(one.send("  V1"+tt.one+"REGISTER both\nREGISTER mine\nPING\n"), welcomeText, "OK", "OK", "OK")
				time.Sleep(5 * time.Second)
				two.want(two.send("  V1"+tt.two+"REGISTER both\nREGISTER yours\nPING\n"), welcomeText, "OK", "OK", "OK")
				if tt.atOnce {
					two.wantListed("both", "mine", "yours")
				} else {
					two.wantListed("both", "yours")
				}
				for range 8 {
					time.Sleep(10 * time.Second)
					one.want(one.send("PING\n"), "OK")
					two.wantListed("both", "mine", "yours")
					time.Sleep(5 * time.Second)
					two.want(two.send("PING\n"), "OK")
					two.wantListed("both", "mine", "yours")
				}
				if got := two.reg.View().Producer("a:1:2").Namesakes(); len(got) != tt.nsqds {
					t.Errorf("%d nsqds are said to share the address, want %d", len(got), tt.nsqds)
				}

				// What one has no more the other still has.
				one.want(one.send("UNREGISTER both\nUNREGISTER mine\n"), "OK", "OK")
				two.wantListed("both", "yours")

				// Now it is known that there are two: none hides the other.
				two.close()
				two = dialV1(t, v)
				one.want(one.send("REGISTER mine\n"), "OK")
				two.want(two.send("  V1"+tt.two+"REGISTER yours\nPING\n"), welcomeText, "OK", "OK")
				two.wantListed("mine", "yours")
				one.close()
				two.close()
			})
		})
	}
}

// wantListed checks for which topics any producer is listed.
func (c *client) wantListed(want ...string) {
	c.t.Helper()
	synctest.Wait()
	if got := listed(c.reg); !slices.Equal(got, want) {
		c.t.Fatalf("topics with a producer are %q, want %q", got, want)
	}
}

// listed returns the topics for which consumers are sent to somebody.
func listed(reg replica.Registry) (topics []string) {
	v := reg.View()
	for _, name := range v.TopicNames() {
		for _, p := range v.Topic(name).Producers() {
			if p.Active {
				topics = append(topics, name)
				break
			}
		}
	}
	return topics
}

// say sends commands and waits for as many replies.
func (c *client) say(in string, replies int) {
	c.t.Helper()
	got := c.send(in)
	for range 1000 {
		if len(got) >= replies {
			return
		}
		time.Sleep(time.Millisecond)
		got = append(got, c.replies()...)
	}
	c.t.Fatalf("%q: got %q, want %d replies", in, got, replies)
}

// What an nsqd says to one node counts, though another one died a moment ago, and nobody
// knows that yet.
func TestWordOfAnNsqdCountsWhenANodeHasDied(t *testing.T) {
	inMembers(t, func(t *testing.T, c *members, connect func(int, string) *client) {
		dying := slices.Index(c.ids, c.followers()[0].id)
		var nsqd []*client
		for i := range c.ids {
			nsqd = append(nsqd, connect(i, identifyAs(0)))
			nsqd[i].say("REGISTER deleted c\nREGISTER deleted c#ephemeral\nREGISTER kept\nPING\n", 4)
		}
		c.kill(c.ids[dying])
		nsqd = slices.Delete(nsqd, dying, dying+1)
		nsqd[0].say("UNREGISTER deleted\n", 1)
		other := c.followers()[0]
		c.eventually(100*time.Millisecond, "the topic is listed no more", func() bool { return slices.Equal(listed(other), []string{"kept"}) })
		if got := other.View().Topic("deleted").Channels(); !slices.Equal(got, []string{"c"}) {
			t.Errorf("channels of the deleted topic are %q", got)
		}
		nsqd[1].say("UNREGISTER deleted\n", 1)

		// Made again, it stays, whoever dies next.
		nsqd[1].say("REGISTER deleted c\n", 1)
		nsqd[0].say("REGISTER deleted c\n", 1)
		for range 8 {
			time.Sleep(15 * time.Second)
			for _, conn := range nsqd {
				conn.say("PING\n", 1)
			}
			if got := listed(other); !slices.Equal(got, []string{"deleted", "kept"}) {
				t.Fatalf("listed are %q", got)
			}
		}
		for _, conn := range nsqd {
			conn.close()
		}
	})
}

// An nsqd that closes its connections is gone, also from a node that has died.
func TestNsqdThatEndsIsGoneWhenANodeHasDied(t *testing.T) {
	for _, after := range []time.Duration{0, time.Second, 5 * time.Second} {
		inMembers(t, func(t *testing.T, c *members, connect func(int, string) *client) {
			dying := slices.Index(c.ids, c.followers()[0].id)
			var ending, staying []*client
			for i := range c.ids {
				ending = append(ending, connect(i, identifyAs(0)))
				staying = append(staying, connect(i, identifyAs(1)))
				ending[i].say("REGISTER t\nPING\n", 2)
				staying[i].say("REGISTER u\nPING\n", 2)
			}
			c.kill(c.ids[dying])
			time.Sleep(after)
			for i, conn := range ending {
				if i != dying {
					conn.close()
				}
			}
			// This one has only lost its connections.
			for i, conn := range staying {
				if i != dying {
					conn.close()
				}
			}
			time.Sleep(50 * time.Millisecond)
			if got := listed(c.leader()); !slices.Contains(got, "u") {
				t.Fatalf("listed are %q", got)
			}
			back := connect((dying+1)%3, identifyAs(1))
			back.say("REGISTER u\nPING\n", 2)
			c.eventually(2*departureTick+4*time.Second, "only the second nsqd is listed", func() bool { return slices.Equal(listed(c.leader()), []string{"u"}) })
			back.close()
		})
	}
}

// A topic that was deleted while its nsqd had no connection is not listed for the grace
// of a node that has died.
func TestReplayCountsWhenANodeHasDied(t *testing.T) {
	inMembers(t, func(t *testing.T, c *members, connect func(int, string) *client) {
		dying := slices.Index(c.ids, c.followers()[0].id)
		before := connect(dying, identifyAs(0))
		before.say("REGISTER deleted\nREGISTER kept\nPING\n", 3)
		c.kill(c.ids[dying])
		again := connect((dying+1)%3, identifyAs(0))
		again.say("REGISTER kept\nPING\n", 2)
		time.Sleep(15 * time.Second)
		again.say("PING\n", 1)
		c.eventually(100*time.Millisecond, "the deleted topic is listed no more", func() bool { return slices.Equal(listed(c.leader()), []string{"kept"}) })
		again.close()
	})
}

// An nsqd deletes and makes a topic over and over, and its nodes hear of it at different
// times. In the end each of them has it, so that no two deaths can hide it.
func TestTopicMadeAgainAtOnceIsHeldByEachSession(t *testing.T) {
	inMembers(t, func(t *testing.T, c *members, connect func(int, string) *client) {
		var nsqd []*client
		for i := range c.ids {
			nsqd = append(nsqd, connect(i, identifyAs(0)))
			nsqd[i].say("REGISTER t c\nPING\n", 2)
		}
		for i := range nsqd {
			nsqd[i].say("UNREGISTER t\nREGISTER t c\nUNREGISTER t\nREGISTER t c\n", 4)
			time.Sleep(10 * time.Millisecond)
			if got := listed(c.leader()); !slices.Equal(got, []string{"t"}) {
				t.Fatalf("listed are %q", got)
			}
		}
		for range 2 {
			time.Sleep(15 * time.Second)
			for _, conn := range nsqd {
				conn.say("PING\n", 1)
			}
		}
		time.Sleep(time.Second)
		v := c.leader().View()
		for _, l := range v.Lives() {
			for s := range v.Sessions(l.Node, l.Epoch) {
				if !v.Holds(s.ID, "t", "c") {
					t.Errorf("session %v has lost the topic", s.ID)
				}
			}
		}
		for _, conn := range nsqd {
			conn.close()
		}
	})
}

// A link that is cut in silence, and then the nsqd ends.
func TestSilentConnectionOfAnNsqdThatEndedElsewhere(t *testing.T) {
	inMembers(t, func(t *testing.T, c *members, connect func(int, string) *client) {
		var nsqd []*client
		for i := range c.ids {
			nsqd = append(nsqd, connect(i, identifyAs(0)))
			nsqd[i].say("REGISTER t\nPING\n", 2)
		}
		time.Sleep(15 * time.Second)
		for _, conn := range nsqd {
			conn.say("PING\n", 1)
		}
		nsqd[1].close()
		nsqd[2].close()
		c.eventually(missedPings+missedRetry, "nobody is listed", func() bool { return listed(c.leader()) == nil })
		nsqd[0].say("PING\n", 1) // it was only silent
		c.eventually(time.Second, "the nsqd is back", func() bool { return listed(c.leader()) != nil })
		nsqd[0].close()
	})
}
