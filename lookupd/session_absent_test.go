package lookupd

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/replica"
)

// Who goes without BYE is remembered once it does not come back; who says it is not, nor is one
// that does not know the word.
func TestAbsentNSQDs(t *testing.T) {
	inMembers(t, func(t *testing.T, c *members, connect func(int, string) *client) {
		knows := func(host string) string {
			return identifyBody(`{"broadcast_address":"` + host + `","tcp_port":4150,"http_port":4151,"version":"1","instance":"` + host + `1","farewell":true}`)
		}
		for i, host := range []string{"killed", "polite"} {
			s := connect(i, knows(host))
			s.say("REGISTER t\nPING\n", 2)
			s.close()
		}
		old := connect(2, identifyAs(0))
		old.say("REGISTER t\nPING\n", 2)
		old.close()
		client := dialV1(t, c.all["n2"].v1)
		client.say("  V1BYE polite:4151 polite1\n", 1)
		client.close()
		time.Sleep(2 * time.Second)
		if said := ask(c.api(c.all["n1"]), "GET /cluster").Body.String(); !strings.Contains(said, `"absent":[{"nsqd":"killed:4151"`) || strings.Contains(said, "polite") {
			t.Errorf("after 2 s /cluster says %s", said)
		}
		c.eventually(10*time.Second, "one is missed", func() bool {
			missed := replica.Absences(c.leader().View(), time.Now())
			return len(missed) == 1 && missed[0].NSQD == "killed:4151"
		})
		time.Sleep(time.Minute)
		if missed := c.leader().ClusterStatus(t.Context()).Absent; len(missed) != 1 {
			t.Errorf("missed are %v", missed)
		}
		back := connect(0, knows("killed"))
		back.say("REGISTER t\nPING\n", 2)
		c.eventually(time.Second, "nobody is missed", func() bool { return len(c.leader().ClusterStatus(t.Context()).Absent) == 0 })
	})
}

// How many messages one left when it went before says nothing of what it has when it goes again.
func TestWhoGoesAgainHasOtherMessages(t *testing.T) {
	inMembers(t, func(t *testing.T, c *members, connect func(int, string) *client) {
		before := fsm.Record(cluster.AbsencePrefix+"killed:4151/1", []byte(`{"nsqd":"killed:4151","since":"`+time.Now().UTC().Format(time.RFC3339)+`","messages":40}`))
		if _, err := c.leader().Submit(t.Context(), before).Wait(); err != nil {
			t.Fatal(err)
		}
		asked := func() string { return ask(c.api(c.all["n1"]), "GET /cluster").Body.String() }
		if said := asked(); !strings.Contains(said, `"messages":40`) {
			t.Errorf("before it is back /cluster says %s", said)
		}
		time.Sleep(time.Second)
		back := connect(0, identifyBody(`{"broadcast_address":"killed","tcp_port":4150,"http_port":4151,"version":"1","instance":"2","farewell":true}`))
		back.say("REGISTER t\nPING\n", 2)
		back.close()
		for range 20 {
			time.Sleep(500 * time.Millisecond)
			if said := asked(); strings.Contains(said, `"messages":40`) {
				t.Fatalf("once it has gone again /cluster says %s", said)
			}
		}
		if said := asked(); !strings.Contains(said, `"absent":[{"nsqd":"killed:4151"`) {
			t.Errorf("in the end /cluster says %s", said)
		}
	})
}

// One that drains has no topics any more; if it ends without BYE, it leaves messages all the same.
func TestWhoDrainsAndLeavesMessagesIsMissed(t *testing.T) {
	inMembers(t, func(t *testing.T, c *members, connect func(int, string) *client) {
		nsqd := identifyBody(`{"broadcast_address":"drained","tcp_port":4150,"http_port":4151,"version":"1","instance":"i","farewell":true}`)
		s := connect(0, nsqd)
		s.say("REGISTER t\nPING\n", 2)
		s.close()
		s = connect(0, nsqd)
		s.say("PING draining\n", 1)
		time.Sleep(20 * time.Second)
		if missed := c.leader().ClusterStatus(t.Context()).Absent; len(missed) != 0 {
			t.Errorf("while it drains, missed are %v", missed)
		}
		s.close()
		c.eventually(10*time.Second, "it is missed", func() bool { return len(c.leader().ClusterStatus(t.Context()).Absent) == 1 })
	})
}

// A drain reconnects, and may complete before the new session has sent the nsqd's state.
func TestExitDuringAReconnectIsAnAbsence(t *testing.T) {
	inMembers(t, func(t *testing.T, c *members, connect func(int, string) *client) {
		nsqd := identifyBody(`{"broadcast_address":"drained","tcp_port":4150,"http_port":4151,"version":"1","instance":"i","farewell":true}`)
		s := connect(0, nsqd)
		s.say("REGISTER t\nPING\n", 2)
		s.close()
		time.Sleep(100 * time.Millisecond)
		connect(0, nsqd).close()
		c.eventually(10*time.Second, "it is absent", func() bool { return len(replica.Absences(c.leader().View(), time.Now())) == 1 })
	})
}

// One that is started again with another address is not missed at the old one; one is that had
// another beside it.
func TestMovedNSQDIsNotMissed(t *testing.T) {
	inMembers(t, func(t *testing.T, c *members, connect func(int, string) *client) {
		at := func(address string) *client {
			s := connect(0, identifyBody(`{"hostname":"h","broadcast_address":"`+address+`","tcp_port":4150,"http_port":4151,"version":"1","instance":"`+address+`","farewell":true}`))
			s.say("REGISTER t\nPING\n", 2)
			return s
		}
		missed := func() (all []string) {
			for _, a := range c.leader().ClusterStatus(t.Context()).Absent {
				all = append(all, a.NSQD)
			}
			return all
		}
		at("before").close()
		after := at("after")
		time.Sleep(10 * time.Second)
		if got := missed(); len(got) != 0 {
			t.Errorf("missed are %v", got)
		}
		at("beside").close()
		c.eventually(10*time.Second, "one is missed", func() bool { return slices.Equal(missed(), []string{"beside:4151"}) })
		at("beside").close()
		third := at("third")
		third.say("UNREGISTER t\nPING\n", 2) // it has ended soon after
		c.eventually(10*time.Second, "it has moved, too", func() bool { return len(missed()) == 0 })
		third.close()
		after.close()
	})
}

// Who is missed is remembered, however much else is written to the journal, until it is back.
func TestTheJournalKeepsWhoIsMissed(t *testing.T) {
	inMembers(t, func(t *testing.T, c *members, connect func(int, string) *client) {
		killed := func() *client {
			s := connect(0, identifyBody(`{"broadcast_address":"killed","tcp_port":4150,"http_port":4151,"version":"1","instance":"i","farewell":true}`))
			s.say("REGISTER t\nPING\n", 2)
			return s
		}
		missed := func() int { return len(c.leader().ClusterStatus(t.Context()).Absent) }
		write := func(what string) {
			for round := range 5 { // 2,500 entries: the journal holds 2,000
				leader := c.leader()
				for i := range 500 {
					if _, err := leader.Submit(t.Context(), fsm.Record(fmt.Sprintf("%s-%d-%d", what, round, i), []byte("{}"))).Wait(); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(2 * departureTick)
			}
		}
		killed().close()
		c.eventually(10*time.Second, "it is missed", func() bool { return missed() == 1 })
		loss := fsm.Record(cluster.LossPrefix+"other:4151/1", []byte(`{"nsqd":"other:4151","since":"`+time.Now().UTC().Format(time.RFC3339)+`","messages":7}`))
		if _, err := c.leader().Submit(t.Context(), loss).Wait(); err != nil {
			t.Fatal(err)
		}
		write("first")
		st := c.leader().ClusterStatus(t.Context())
		if len(st.Absent) != 1 || st.Absent[0].NSQD != "killed:4151" || len(st.Lost) != 1 || st.Lost[0].Messages != 7 {
			t.Errorf("after 2,500 entries absent are %v, lost %v", st.Absent, st.Lost)
		}
		back := killed()
		c.eventually(time.Second, "it is back", func() bool { return missed() == 0 })
		write("second")
		for _, n := range c.leader().View().Journal() {
			if strings.HasPrefix(n.ID, cluster.AbsencePrefix) {
				t.Errorf("%s is kept, though the nsqd is back", n.ID)
			}
		}
		back.close()
	})
}
