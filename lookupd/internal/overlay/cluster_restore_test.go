package overlay_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/seeded"
	"nsqraft/lookupd/internal/overlay"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

// oneProcess gives all connections of an nsqd the same instance ID.
const oneProcess = simcluster.CurrentNSQD + `,"instance":"1"`

// registrations lists the registrations of all sessions in the leader's registry.
func registrations(c *simcluster.Cluster) string {
	view, names := c.Leader().View(), make(map[string]bool)
	for _, life := range view.Lives() {
		for s := range view.Sessions(life.Node, life.Epoch) {
			for topic, channel := range view.Registered(s.ID) {
				names[strings.TrimSpace(topic+" "+channel)] = true
			}
		}
	}
	return strings.Join(slices.Sorted(maps.Keys(names)), ",")
}

// keepAlive sends PINGs for long enough that the member has corrected the session.
func keepAlive(conn *testkit.Conn) {
	for range 4 {
		time.Sleep(3 * time.Second)
		conn.Command("PING\n")
	}
}

// healAtOnce discards the entries that were under way to n, so that n catches up in one step.
func healAtOnce(c *simcluster.Cluster, leader, n *simcluster.Member) {
	c.Net.Reset(nsqtest.Route{From: leader.ID, To: n.ID})
	c.Net.Heal()
}

func TestRestoredSessionHasExactlyTheAcknowledgedRegistrations(t *testing.T) {
	for name, tt := range map[string]struct {
		setAside       bool
		before, during string // the commands immediately before the partition, and during it
		deleted        string // the topic that an operator deletes during the partition
		want           string
	}{
		"set aside":                    {setAside: true, want: "t,t c"},
		"set aside and unregistered":   {setAside: true, during: "UNREGISTER t c", want: "t"},
		"set aside and deleted":        {setAside: true, deleted: "t", want: ""},
		"registered late":              {before: "REGISTER u d", want: "t,t c,u,u d"},
		"registered late and deleted":  {before: "REGISTER u d", deleted: "u", want: "t,t c"},
		"registered late, then undone": {before: "REGISTER u d", during: "UNREGISTER u", want: "t,t c"},
		"unregistered late":            {before: "UNREGISTER t c", want: "t"},
	} {
		t.Run(name, func(t *testing.T) {
			simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
				leader, n := c.Leader(), c.Followers()[0]
				conn := n.NSQD("a", oneProcess, "t c")
				time.Sleep(time.Second)
				if tt.setAside {
					// A member that was paused can read an abandoned connection of an nsqd after the live one.
					n.NSQD("a", oneProcess).Close()
					time.Sleep(time.Second)
				}
				if tt.before != "" {
					c.Net.Block(leader.ID, n.ID) // the member can still commit, but receives no entries
					conn.Want(conn.Send(tt.before+"\n"), "OK")
				}
				c.Net.Isolate(n.ID)
				time.Sleep(5 * time.Second)
				if tt.during != "" {
					conn.Command(tt.during + "\n")
				}
				fallback := leader.NSQD("a", oneProcess)
				c.Eventually(time.Second, "the fallback's replay has ended the orphaned session", func() bool {
					return leader.View().Counts().Sessions == 1
				})
				if tt.deleted != "" {
					leader.API.WantStatus("POST /topic/delete?topic="+tt.deleted, 200)
				}

				healAtOnce(c, leader, n)
				keepAlive(conn)
				fallback.Close()
				keepAlive(conn)
				if got := registrations(c); got != tt.want {
					t.Errorf("the registrations are %q, want %q", got, tt.want)
				}
			})
		})
	}
}

func TestLostSessionKeepsItsRegistrationsBeyondTheSubmissionLimit(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		leader, n := c.Leader(), c.Followers()[0]
		d := &modelNSQD{member: n, names: map[string]bool{"t": true}}
		d.conn = d.connect(n)
		o := n.Table.Overlay()
		time.Sleep(time.Second)
		if got := o.Submissions(); got != 0 {
			t.Errorf("a member that has applied the log keeps %d submissions, want 0", got)
		}

		c.Net.Block(leader.ID, n.ID) // the member can still commit, but receives no entries
		d.names["first"], d.names["u"] = true, true
		d.conn.Exchange("REGISTER first\n"+strings.Repeat("REGISTER u\n", overlay.MaxSubmissions), 1+overlay.MaxSubmissions)
		c.Net.Isolate(n.ID)
		time.Sleep(5 * time.Second)
		if got := o.Submissions(); got != overlay.MaxSubmissions {
			t.Errorf("the member keeps %d submissions, want %d", got, overlay.MaxSubmissions)
		}
		leader.NSQD("a", oneProcess)
		time.Sleep(time.Second)

		healAtOnce(c, leader, n)
		n.API.WantHostsFor(5*time.Second, "t", "a")
		d.send("PING")
		time.Sleep(time.Second)
		if got, want := registrations(c), "first,t,u"; got != want {
			t.Errorf("the registrations are %q, want %q", got, want)
		}
	})
}

// One member commits the deletion and the recreation of a topic at once. Another member commits them later, when the
// first one is partitioned.
func TestLateRecreationOfATopicKeepsItInAnOrphanedSession(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		configured, late := c.Followers()[0], c.Followers()[1]
		for _, id := range []string{"n4", "n5"} { // the leader needs a quorum without those two members
			c.Start(id)
			if _, refusal, err := c.Leader().Add(t.Context(), id+":4162"); refusal != "" || err != nil {
				t.Fatalf("add %s: %s, %v", id, refusal, err)
			}
			time.Sleep(15 * time.Second)
		}
		conn, fallback := configured.NSQD("a", oneProcess, "t c"), late.NSQD("a", oneProcess, "t c")
		time.Sleep(time.Second)
		c.Net.Isolate(late.ID)
		time.Sleep(2 * time.Second)
		for _, command := range []string{"UNREGISTER t\n", "REGISTER t d\n"} {
			conn.Command(command)
			fallback.Command(command)
		}

		time.Sleep(time.Second)
		c.Net.Isolate(configured.ID)
		time.Sleep(5 * time.Second)
		c.Net.Heal()
		c.Net.Isolate(configured.ID)
		time.Sleep(5 * time.Second)
		c.Net.Heal()
		keepAlive(conn)
		fallback.Close()
		keepAlive(conn)
		if got, want := registrations(c), "t,t d"; got != want {
			t.Errorf("the registrations are %q, want %q", got, want)
		}
	})
}

// A modelNSQD is an nsqd with one configured member. It reconnects if that member closes the connection.
type modelNSQD struct {
	member   *simcluster.Member
	conn     *testkit.Conn
	fallback *testkit.Conn // to another member, or nil
	names    map[string]bool
}

func (d *modelNSQD) connect(m *simcluster.Member) *testkit.Conn {
	conn := m.Dial()
	conn.Send(simcluster.Handshake("a", oneProcess))
	for _, name := range slices.Sorted(maps.Keys(d.names)) {
		d.sendOn(conn, "REGISTER "+name)
	}
	d.sendOn(conn, "PING")
	return conn
}

// sendOn sends a command, and waits for a response or for the close of the connection.
func (d *modelNSQD) sendOn(conn *testkit.Conn, command string) {
	for got := conn.Send(command + "\n"); len(got) == 0 && !conn.Closed(); got = conn.Replies() {
		time.Sleep(10 * time.Millisecond)
	}
}

func (d *modelNSQD) send(command string) {
	if d.fallback != nil {
		d.sendOn(d.fallback, command)
	}
	d.sendOn(d.conn, command)
	if d.conn.Closed() {
		d.conn = d.connect(d.member)
	}
}

// toggle creates a topic or channel, or deletes it if it exists.
func (d *modelNSQD) toggle(topic, channel string) {
	name := strings.TrimSpace(topic + " " + channel)
	if d.names[name] {
		maps.DeleteFunc(d.names, func(other string, _ bool) bool { return strings.HasPrefix(other, name) })
		d.send("UNREGISTER " + name)
		return
	}
	d.names[topic], d.names[name] = true, true
	d.send("REGISTER " + name)
}

func (d *modelNSQD) endFallback() {
	if d.fallback != nil {
		d.fallback.Close()
		d.fallback = nil
	}
}

// TestRegistryConvergesToAConnectedNSQD mixes the commands of one nsqd with partitions of its member, abandoned
// connections and fallbacks. The registry must then have exactly the names of the nsqd.
func TestRegistryConvergesToAConnectedNSQD(t *testing.T) { testRegistryConverges(t, 0, *overlaySeeds) }

// testRegistryConverges runs the seeds from first up to, but not including, end.
func testRegistryConverges(t *testing.T, first, end int) {
	for seed := first; seed < end; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
				rng := seeded.Rand(t, uint64(seed), 0)
				d := &modelNSQD{member: c.Members[c.IDs[0]], names: make(map[string]bool)}
				d.conn = d.connect(d.member)
				act := func() {
					for range rng.IntN(6) {
						switch rng.IntN(8) {
						case 0: // an abandoned connection, with a part of its replay
							abandoned := d.member.Dial()
							abandoned.Send(simcluster.Handshake("a", oneProcess) + strings.Repeat("PING\n", rng.IntN(2)))
							abandoned.Close()
						case 1:
							d.send("PING")
						case 2:
							time.Sleep(time.Duration(rng.IntN(600)) * time.Millisecond)
						default:
							d.toggle([]string{"t", "u", "e#ephemeral"}[rng.IntN(3)], []string{"", "c", "d#ephemeral"}[rng.IntN(3)])
						}
					}
				}

				for round := range 4 {
					act()
					c.Net.Isolate(d.member.ID)
					act()
					time.Sleep(7 * time.Second) // the majority has a leader, which has orphaned the sessions
					switch rng.IntN(5) {
					case 0: // the leader ends the sessions after --session-grace
						for range 8 {
							time.Sleep(5 * time.Second)
							d.send("PING")
						}
					case 1: // the sessions survive the partition
					default:
						d.fallback = d.connect(c.Members[c.IDs[1]])
					}
					act()
					c.Net.Heal()
					act()
					if rng.IntN(2) == 0 { // another partition interrupts the recovery
						c.Net.Isolate(c.IDs[rng.IntN(3)])
						act()
						time.Sleep(time.Duration(rng.IntN(6000)) * time.Millisecond)
						act()
						c.Net.Heal()
					}
					act()
					d.endFallback()
					for range 5 {
						time.Sleep(3 * time.Second)
						d.send("PING")
					}
					if got, want := registrations(c), strings.Join(slices.Sorted(maps.Keys(d.names)), ","); got != want {
						t.Fatalf("round %d: the registrations are %q, want %q", round, got, want)
					}
				}
			})
		})
	}
}
