package session_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/liveness"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/session"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

// An nsqd that sends BYE is not absent. Neither is an upstream nsqd, which does not support BYE.
func TestNSQDThatDisconnectsWithoutByeIsAbsentUntilItReturns(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		identify := func(host string) string {
			return testkit.Identify(`{"broadcast_address":"` + host + `","tcp_port":4150,"http_port":4151,"version":"1","instance":"` + host + `1","farewell":true}`)
		}
		for i, host := range []string{"killed", "graceful"} {
			s := c.Connect(i, identify(host))
			s.Exchange("REGISTER t\nPING\n", 2)
			s.Close()
		}
		old := c.Connect(2, testkit.IdentifyAs(0))
		old.Exchange("REGISTER t\nPING\n", 2)
		old.Close()
		client := c.Members["n2"].Dial()
		client.Exchange("  V1BYE graceful:4151 graceful1\n", 1)
		client.Close()
		time.Sleep(2 * time.Second)
		if body := testkit.Request(c.Members["n1"].API, "GET /cluster").Body.String(); !strings.Contains(body, `"absent":[{"nsqd":"killed:4151"`) || strings.Contains(body, "graceful") {
			t.Errorf("after 2 s, /cluster returns %s; want only killed:4151 to be absent", body)
		}
		c.Eventually(10*time.Second, "the killed nsqd is absent", func() bool {
			absent := presence.Absences(c.Leader().View(), time.Now())
			return len(absent) == 1 && absent[0].NSQD == "killed:4151"
		})
		time.Sleep(time.Minute)
		if absent := c.Leader().ClusterStatus(t.Context()).Absent; len(absent) != 1 {
			t.Errorf("the absences are %v, want one", absent)
		}
		back := c.Connect(0, identify("killed"))
		back.Exchange("REGISTER t\nPING\n", 2)
		c.Eventually(time.Second, "no nsqd is absent", func() bool { return len(c.Leader().ClusterStatus(t.Context()).Absent) == 0 })
	})
}

func TestNewAbsenceDoesNotInheritTheMessageCountOfAnEarlierOne(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		before := fsm.Record(cluster.AbsencePrefix+"killed:4151/1", []byte(`{"nsqd":"killed:4151","since":"`+time.Now().UTC().Format(time.RFC3339)+`","messages":40}`))
		if _, err := c.Leader().Submit(t.Context(), before).Wait(); err != nil {
			t.Fatal(err)
		}
		status := func() string { return testkit.Request(c.Members["n1"].API, "GET /cluster").Body.String() }
		if body := status(); !strings.Contains(body, `"messages":40`) {
			t.Errorf("before the return, /cluster returns %s; want 40 messages", body)
		}
		time.Sleep(time.Second)
		back := c.Connect(0, testkit.Identify(`{"broadcast_address":"killed","tcp_port":4150,"http_port":4151,"version":"1","instance":"2","farewell":true}`))
		back.Exchange("REGISTER t\nPING\n", 2)
		back.Close()
		for range 20 {
			time.Sleep(500 * time.Millisecond)
			if body := status(); strings.Contains(body, `"messages":40`) {
				t.Fatalf("after the second disconnect, /cluster returns %s; want no message count", body)
			}
		}
		if body := status(); !strings.Contains(body, `"absent":[{"nsqd":"killed:4151"`) {
			t.Errorf("finally, /cluster returns %s; want killed:4151 to be absent", body)
		}
	})
}

// A draining nsqd registers no topics, but it leaves messages behind if it exits without BYE.
func TestDrainingNSQDThatExitsWithoutByeIsAbsent(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		nsqd := testkit.Identify(`{"broadcast_address":"drained","tcp_port":4150,"http_port":4151,"version":"1","instance":"i","farewell":true}`)
		s := c.Connect(0, nsqd)
		s.Exchange("REGISTER t\nPING\n", 2)
		s.Close()
		s = c.Connect(0, nsqd)
		s.Exchange("PING draining\n", 1)
		time.Sleep(20 * time.Second)
		if absent := c.Leader().ClusterStatus(t.Context()).Absent; len(absent) != 0 {
			t.Errorf("during the drain, the absences are %v, want none", absent)
		}
		s.Close()
		c.Eventually(10*time.Second, "the nsqd is absent", func() bool { return len(c.Leader().ClusterStatus(t.Context()).Absent) == 1 })
	})
}

// A drain reconnects, and may complete before the new session has sent the nsqd's state.
func TestExitDuringAReconnectIsAnAbsence(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		nsqd := testkit.Identify(`{"broadcast_address":"drained","tcp_port":4150,"http_port":4151,"version":"1","instance":"i","farewell":true}`)
		s := c.Connect(0, nsqd)
		s.Exchange("REGISTER t\nPING\n", 2)
		s.Close()
		time.Sleep(100 * time.Millisecond)
		c.Connect(0, nsqd).Close()
		c.Eventually(10*time.Second, "the nsqd is absent", func() bool { return len(presence.Absences(c.Leader().View(), time.Now())) == 1 })
	})
}

// An nsqd that restarts with another broadcast address is not absent at the old one. An nsqd that ran
// at the same time as the other one is absent.
func TestMovedNSQDIsNotAbsent(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		at := func(address string) *testkit.Conn {
			s := c.Connect(0, testkit.Identify(`{"hostname":"h","broadcast_address":"`+address+`","tcp_port":4150,"http_port":4151,"version":"1","instance":"`+address+`","farewell":true}`))
			s.Exchange("REGISTER t\nPING\n", 2)
			return s
		}
		absent := func() (all []string) {
			for _, a := range c.Leader().ClusterStatus(t.Context()).Absent {
				all = append(all, a.NSQD)
			}
			return all
		}
		at("before").Close()
		after := at("after")
		time.Sleep(10 * time.Second)
		if got := absent(); len(got) != 0 {
			t.Errorf("the absences are %v, want none", got)
		}
		at("beside").Close()
		c.Eventually(10*time.Second, "only beside:4151 is absent", func() bool { return slices.Equal(absent(), []string{"beside:4151"}) })
		at("beside").Close()
		third := at("third")
		third.Exchange("UNREGISTER t\nPING\n", 2) // without topics, its own close is not an absence
		c.Eventually(10*time.Second, "the absence ends with the next move", func() bool { return len(absent()) == 0 })
		third.Close()
		after.Close()
	})
}

func TestAbsencesAndLossesSurviveAuditLogEviction(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		killed := func() *testkit.Conn {
			s := c.Connect(0, testkit.Identify(`{"broadcast_address":"killed","tcp_port":4150,"http_port":4151,"version":"1","instance":"i","farewell":true}`))
			s.Exchange("REGISTER t\nPING\n", 2)
			return s
		}
		absent := func() int { return len(c.Leader().ClusterStatus(t.Context()).Absent) }
		write := func(what string) {
			for round := range 5 { // 2,500 entries; the audit log holds 2,000
				leader := c.Leader()
				for i := range 500 {
					if _, err := leader.Submit(t.Context(), fsm.Record(fmt.Sprintf("%s-%d-%d", what, round, i), []byte("{}"))).Wait(); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(2 * liveness.CheckInterval)
			}
		}
		killed().Close()
		c.Eventually(10*time.Second, "the nsqd is absent", func() bool { return absent() == 1 })
		loss := fsm.Record(cluster.LossPrefix+"other:4151/1", []byte(`{"nsqd":"other:4151","since":"`+time.Now().UTC().Format(time.RFC3339)+`","messages":7}`))
		if _, err := c.Leader().Submit(t.Context(), loss).Wait(); err != nil {
			t.Fatal(err)
		}
		write("first")
		st := c.Leader().ClusterStatus(t.Context())
		if len(st.Absent) != 1 || st.Absent[0].NSQD != "killed:4151" || len(st.Lost) != 1 || st.Lost[0].Messages != 7 {
			t.Errorf("after 2,500 entries, the absences are %v and the losses %v; want killed:4151, and 7 lost messages", st.Absent, st.Lost)
		}
		back := killed()
		c.Eventually(time.Second, "the absence has ended", func() bool { return absent() == 0 })
		write("second")
		for _, n := range c.Leader().View().Journal() {
			if strings.HasPrefix(n.ID, cluster.AbsencePrefix) {
				t.Errorf("the audit log still has %s after the nsqd's return, want no absence entry", n.ID)
			}
		}
		back.Close()
	})
}

// An absence needs no audit log entry, and ends when the data directory registers
// at another address.
func TestAbsenceFollowsTheDataDirectory(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		absent := func() []cluster.Absence { return c.Leader().ClusterStatus(t.Context()).Absent }
		a := c.Connect(0, testkit.IdentifyWithID("A", "a", "a1"))
		a.Exchange("REGISTER t\nPING\n", 2)
		a.Close()
		c.Eventually(10*time.Second, "the nsqd is absent", func() bool { return len(absent()) == 1 })
		bye := c.Members["n1"].Dial()
		bye.Exchange("  V1BYE a:4151 other\n", 1) // from a new disk at the same address
		bye.Close()
		time.Sleep(time.Second)
		log := c.Leader().View().Journal()
		if got := absent(); len(got) != 1 || got[0].ID != "A" || len(log) != 1 || log[0].ID != session.DisconnectPrefix+"a:4151/a1" {
			t.Errorf("absent: %v, audit log: %v; want A, and only the entry that logs its disconnect", got, log)
		}
		c.Connect(1, testkit.IdentifyWithID("A", "moved", "a2")).Close()
		time.Sleep(10 * time.Second)
		if got := absent(); len(got) != 0 {
			t.Errorf("the absences after the return are %v, want none", got)
		}
	})
}

func TestManySimultaneousAbsencesAreAllRecorded(t *testing.T) {
	for _, outage := range []bool{false, true} {
		simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
			n := c.Leader()
			var conns []*testkit.Conn
			for i := range 150 {
				conns = append(conns, n.NSQD(fmt.Sprint("h", i), fmt.Sprintf(`%s,"farewell":true,"instance":"%d"`, simcluster.CurrentNSQD, i), "t"))
			}
			if outage {
				c.KillOthers(n)
			}
			for _, conn := range conns {
				conn.Close()
			}
			time.Sleep(15 * time.Second)
			c.RestoreQuorum()
			time.Sleep(15 * time.Second)
			if got := len(presence.Absences(n.View(), time.Now())); got != len(conns) {
				t.Errorf("outage %v: %d of %d absences are recorded", outage, got, len(conns))
			}
		})
	}
}

// The nsqd's BYE reaches only one side of a partition.
func TestByeDuringAPartitionLeavesNoAbsence(t *testing.T) {
	for _, tt := range []struct {
		name       string
		partition  time.Duration
		toMinority bool
	}{
		{"the minority misses it", 5 * time.Second, false},
		{"the minority misses it and loses its sessions", 2 * time.Minute, false},
		{"the majority misses it", 2 * time.Minute, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
				const kind = simcluster.CurrentNSQD + `,"farewell":true,"instance":"i","data_id":"A"`
				informed, uninformed := c.Leader(), c.Followers()[0]
				isolated := uninformed.ID
				if tt.toMinority {
					informed, uninformed = uninformed, informed
				}
				first, second := informed.NSQD("a", kind, "t"), uninformed.NSQD("a", kind, "t")
				c.Net.Isolate(isolated)
				first.Close()
				informed.Dial().Send("  V1BYE a:4151 i\n")
				if tt.toMinority {
					second.Close()
				}
				time.Sleep(tt.partition)
				c.Net.Heal()
				second.Close()
				time.Sleep(30 * time.Second)
				for id, n := range c.Members {
					body := testkit.Request(n.API, "GET /cluster").Body.String()
					if strings.Contains(body, "a:4151") {
						t.Errorf("/cluster of %s reports the nsqd: %s", id, body)
					}
				}
			})
		})
	}
}

func TestByeWithInvalidUTF8IsRejected(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		conn := c.Leader().Dial()
		conn.Want(conn.Send("  V1BYE a:4151 \xff\n")[:1], "E_INVALID BYE requires an address and an instance ID")
	})
}

func TestAbsenceHasTheMessageCountOfTheLastPing(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		nsqds := []struct {
			host, ping string
			messages   int64
		}{
			{"counted", "PING  42", 42},
			{"draining", "PING draining 42", 42},
			{"uncounted", "PING", 0},
			{"negative", "PING  -1", 0},
			{"overflowing", "PING  99999999999999999999", 0},
		}
		for _, n := range nsqds {
			const body = `{"hostname":%[1]q,"broadcast_address":%[1]q,"tcp_port":4150,"http_port":4151,"version":"1","instance":%[1]q,"farewell":true}`
			s := c.Connect(0, testkit.Identify(fmt.Sprintf(body, n.host)))
			s.Exchange("REGISTER t\nPING  7\n"+n.ping+"\n", 3)
			s.Close()
		}
		time.Sleep(2 * time.Minute)

		absent := c.Leader().ClusterStatus(t.Context()).Absent
		if len(absent) != len(nsqds) {
			t.Errorf("the absences are %+v, want one for each nsqd", absent)
		}
		for _, n := range nsqds {
			if !slices.ContainsFunc(absent, func(a cluster.Absence) bool { return a.NSQD == n.host+":4151" && a.Messages == n.messages }) {
				t.Errorf("after %q, the absences are %+v; want %s with %d messages", n.ping, absent, n.host, n.messages)
			}
		}
	})
}
