package lookupd

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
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

var overlaySeeds = flag.Int("overlay-seeds", 6, "number of random histories in TestOverlayInvariants")

// The IDENTIFY fields that distinguish the three kinds of nsqd.
const (
	stockNSQD    = `"version":"1.3.0"`
	releasedNSQD = `"version":"1.3.0+raft.0.4.0"`
	currentNSQD  = `"version":"1.3.0+raft.0.5.0","accepts_pending":true`
)

func hello(host, kind string) string {
	return "  V1" + identifyBody(fmt.Sprintf(`{"broadcast_address":%q,"hostname":%[1]q,"tcp_port":4150,"http_port":4151,%s}`, host, kind))
}

// command returns the answer to one command, which must arrive within upstream's deadline.
func (c *client) command(in string) string {
	c.t.Helper()
	got := c.send(in)
	for start := time.Now(); len(got) == 0; got = c.replies() {
		if time.Sleep(10 * time.Millisecond); time.Since(start) >= stockAnswerTimeout {
			c.t.Fatalf("%q: no answer within %v", in, stockAnswerTimeout)
		}
	}
	return got[0]
}

// nsqd connects an nsqd that registers names and completes its replay.
func (n *served) nsqd(t *testing.T, host, kind string, names ...string) *client {
	t.Helper()
	c := dialV1(t, n.v1)
	c.command(hello(host, kind))
	for _, name := range names {
		c.command("REGISTER " + name + "\n")
	}
	c.command("PING\n")
	return c
}

// discovery queries the HTTP API of one member.
type discovery struct {
	t *testing.T
	http.Handler
}

func (n *served) discovery(t *testing.T) discovery {
	return discovery{t, newHTTPAPI(t.Context(), n.Member, n.Member, n.v1.sessions, n.v1.metrics, hclog.NewNullLogger(), 45*time.Second).routes(nil)}
}

// hosts returns the sorted hosts that /lookup lists, or the status if it is neither 200 nor 404.
func (d discovery) hosts(topic string) string {
	w := ask(d, "GET /lookup?topic="+topic)
	var answer cluster.Lookup
	if w.Code != 200 && w.Code != 404 || json.Unmarshal(w.Body.Bytes(), &answer) != nil {
		return fmt.Sprint(w.Code)
	}
	var hosts []string
	for _, p := range answer.Producers {
		hosts = append(hosts, p.BroadcastAddress)
	}
	slices.Sort(hosts)
	return strings.Join(hosts, " ")
}

func (d discovery) want(topic, hosts string) {
	d.t.Helper()
	if got := d.hosts(topic); got != hosts {
		d.t.Fatalf("lookup of %s lists %q, want %q", topic, got, hosts)
	}
}

// wantFor checks the answer repeatedly for the given time.
func (d discovery) wantFor(period time.Duration, topic, hosts string) {
	d.t.Helper()
	for start := time.Now(); time.Since(start) < period; time.Sleep(period / 500) {
		d.want(topic, hosts)
	}
}

func (d discovery) marked() bool {
	return ask(d, "GET /topics").Header().Get("X-Nsq-Uncommitted") != ""
}

func withMembers(t *testing.T, scenario func(*testing.T, *members)) {
	inMembers(t, func(t *testing.T, c *members, _ func(int, string) *client) {
		c.leader()
		time.Sleep(time.Second) // the members learn each other's command sets
		scenario(t, c)
	})
}

func (c *members) killOthers(survivor *served) {
	for _, id := range c.ids {
		if id != survivor.id && c.all[id].up {
			c.kill(id)
		}
	}
}

func (c *members) restoreQuorum() {
	c.net.Heal()
	for _, id := range c.ids {
		if !c.all[id].up {
			c.start(id)
		}
	}
}

func TestDiscoveryWithOneMember(t *testing.T) {
	for _, tt := range []struct{ leader, partitioned bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			withMembers(t, func(t *testing.T, c *members) {
				n := c.followers()[0]
				if tt.leader {
					n = c.leader()
				}
				d := n.discovery(t)
				old, doomed := make(map[string]*client), make(map[string]*client)
				for id, member := range c.all {
					old[id], doomed[id] = member.nsqd(t, "old", stockNSQD, "t a", "dropped"), member.nsqd(t, "doomed", stockNSQD, "t")
				}
				time.Sleep(time.Second)
				if d.marked() {
					t.Fatal("a healthy member marks its answers")
				}
				if tt.partitioned {
					c.net.Isolate(n.id)
				} else {
					c.killOthers(n)
				}
				hash := n.View().Hash()

				for _, command := range []string{"REGISTER new c\n", "UNREGISTER dropped\n", "REGISTER t a\n"} {
					if got := old[n.id].command(command); got != "PENDING" {
						t.Fatalf("%q is answered with %q", command, got)
					}
				}
				d.want("new", "old")
				d.want("dropped", "")
				started := n.nsqd(t, "started", currentNSQD, "t", "new")
				d.want("t", "doomed old started")
				for _, conn := range doomed {
					conn.close()
				}
				time.Sleep(time.Second)
				d.want("t", "old started")
				d.want("any&access=w", "old started")
				if got := started.command("PING draining\n") + " " + old[n.id].command("PING\n"); got != "PENDING OK" {
					t.Errorf("the answers to PING with and without accepts_pending are %q", got)
				}
				d.want("any&access=w", "old")
				d.want("t&consistent=true", "503")
				if code := ask(d, "POST /topic/create?topic=x").Code; code != 503 || !d.marked() || n.View().Hash() != hash {
					t.Fatalf("without a quorum: mutation %d, marked %v, FSM changed %v", code, d.marked(), n.View().Hash() != hash)
				}

				c.restoreQuorum()
				d.wantFor(12*time.Second, "new", "old started")
				for _, member := range c.all {
					d := member.discovery(t)
					d.want("t&consistent=true", "old started")
					d.want("new&consistent=true", "old started")
					d.want("dropped&consistent=true", "")
					d.want("any&access=w", "old")
				}
				if got := started.command("REGISTER later\n"); got != "OK" || d.marked() {
					t.Errorf("with a quorum: answer %q, marked %v", got, d.marked())
				}
			})
		})
	}
}

func TestReturningMemberListsPendingNSQDs(t *testing.T) {
	withMembers(t, func(t *testing.T, c *members) {
		n := c.all["n1"]
		for round := range 4 {
			c.killOthers(n)
			time.Sleep(2 * time.Second)
			topic := fmt.Sprint("t", round)
			n.nsqd(t, topic, stockNSQD, topic)
			c.start("n2")
			d := c.all["n2"].discovery(t)
			c.eventually(10*time.Second, "n2 answers", func() bool { return d.hosts(topic) != "503" })
			d.want(topic, topic)
		}
	})
}

func TestPartitionLongerThanSessionGrace(t *testing.T) {
	withMembers(t, func(t *testing.T, c *members) {
		n := c.followers()[0]
		idle, busy := n.nsqd(t, "idle", stockNSQD, "t c", "deleted"), n.nsqd(t, "busy", stockNSQD, "t", "dropped")
		time.Sleep(time.Second)
		c.net.Isolate(n.id)
		busy.command("UNREGISTER dropped\n")
		for range 5 {
			time.Sleep(11 * time.Second)
			idle.command("PING\n")
			busy.command("PING\n")
		}
		majority := c.leader().discovery(t)
		majority.want("t", "")
		ask(majority, "POST /topic/delete?topic=deleted")

		c.net.Heal()
		n.discovery(t).wantFor(5*time.Second, "t", "busy idle")
		majority.want("t&consistent=true", "") // neither has shown a sign of life yet
		idle.command("PING\n")
		busy.command("PING\n")
		n.discovery(t).wantFor(time.Second, "t", "busy idle")
		majority.want("t&consistent=true", "busy idle")
		majority.want("dropped", "")
		majority.want("deleted", "")
		if got := idle.command("REGISTER u\n"); got != "OK" {
			t.Errorf("the restored session is answered with %q", got)
		}
	})
}

func TestLastMemberRestarts(t *testing.T) {
	withMembers(t, func(t *testing.T, c *members) {
		for _, n := range c.all {
			n.nsqd(t, "back", currentNSQD, "t", "dropped")
			n.nsqd(t, "dead", currentNSQD, "t")
			n.nsqd(t, "stock", stockNSQD, "t")
		}
		c.all["n2"].nsqd(t, "elsewhere", currentNSQD, "t")
		time.Sleep(time.Second)
		c.killOthers(c.all["n1"])
		c.kill("n1")
		c.start("n1")
		n := c.all["n1"]
		back := n.nsqd(t, "back", currentNSQD, "t", "new")
		n.AwaitReady(time.Minute)
		d := n.discovery(t)
		d.want("t", "back elsewhere stock") // an upstream nsqd takes up to 30 s to reconnect
		d.want("new", "back")
		d.want("dropped", "")
		back.close()
		time.Sleep(time.Second)
		d.want("t", "elsewhere stock")
		time.Sleep(40 * time.Second)
		d.want("t", "elsewhere")
	})
}

// A follower learns of a commit before it may apply the entry.
func TestAcknowledgedRegistrationSurvivesImmediateQuorumLoss(t *testing.T) {
	withMembers(t, func(t *testing.T, c *members) {
		n := c.followers()[0]
		conn := n.nsqd(t, "a", stockNSQD)
		time.Sleep(time.Second)
		conn.want(conn.send("REGISTER t\n"), "OK")
		c.net.Isolate(n.id)
		time.Sleep(time.Second)
		n.discovery(t).want("t", "a")
	})
}

func TestBlockingQuerySeesOverlay(t *testing.T) {
	withMembers(t, func(t *testing.T, c *members) {
		n := c.all["n1"]
		conn, d := n.nsqd(t, "a", stockNSQD), n.discovery(t)
		time.Sleep(time.Second)
		c.killOthers(n)
		query := fmt.Sprintf("t&wait=1m&index=%d", n.View().Index())
		answer := make(chan string)
		go func() { answer <- d.hosts(query) }()
		time.Sleep(5 * time.Second)
		start := time.Now()
		conn.command("REGISTER t\n")
		if got := <-answer; got != "a" || time.Since(start) > 0 {
			t.Errorf("the query returned %q after %v", got, time.Since(start))
		}
		// A client that missed the change gets it soon, and one that has it does not spin.
		if got := d.hosts(query); got != "a" || time.Since(start) != maxUncommittedWait {
			t.Errorf("the next query returned %q after %v", got, time.Since(start))
		}
	})
}

func TestOverlayIsBounded(t *testing.T) {
	withMembers(t, func(t *testing.T, c *members) {
		n := c.all["n1"]
		conn, o := n.nsqd(t, "a", stockNSQD, "t"), n.v1.sessions.overlay()
		c.killOthers(n)
		time.Sleep(2 * time.Second)
		for i := range 2 * testOverlayLimit {
			conn.want(conn.send(fmt.Sprintf("REGISTER t c%d#ephemeral\nUNREGISTER t c%[1]d#ephemeral\n", i)), "PENDING", "PENDING")
		}
		for range 100 {
			n.nsqd(t, "crashing", stockNSQD, "t").close()
		}
		if o.Len() > 5 {
			t.Errorf("churn left %d entries", o.Len())
		}
		for i := 0; i <= testOverlayLimit && !conn.closed(); i++ {
			conn.send(fmt.Sprintf("REGISTER t c%d\n", i))
		}
		if !conn.closed() || o.Len() != testOverlayLimit {
			t.Errorf("beyond the limit: closed %v, %d entries", conn.closed(), o.Len())
		}
		n.discovery(t).wantFor(5*time.Second, "t", "a")
	})
}

// The nsqds of 0.1.0 to 0.4.0 reconnect when they read PENDING.
func TestReleasedNSQDStaysListed(t *testing.T) {
	withMembers(t, func(t *testing.T, c *members) {
		n := c.all["n1"]
		conn, d := n.nsqd(t, "a", releasedNSQD, "t"), n.discovery(t)
		c.killOthers(n)
		conn.command("REGISTER new\n")
		for range 5 {
			conn.close()
			d.wantFor(5*time.Second, "new", "a")
			conn = dialV1(t, n.v1)
			conn.say(hello("a", releasedNSQD)+"REGISTER t\nREGISTER new\nPING\n", 4)
		}
		conn.close()
		d.want("t", "a")
		time.Sleep(nsqraftReconnectTime + 2*time.Second)
		d.want("t", "")
	})
}

// With --committed-reads-only the member closes the connection, but the nsqd is not at fault.
func TestInterruptedSessionGetsGrace(t *testing.T) {
	for _, reconnects := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			v := newTestV1(newFakeRegistry())
			go v.followDepartures(t.Context())
			c := identified(t, v, 0)
			c.reg.set(func(f *fakeRegistry) { f.held = true })
			c.send("REGISTER t\n")
			time.Sleep(replica.RegisterTimeout + time.Millisecond)
			c.reg.release()
			time.Sleep(v.grace - 2*time.Second)
			if c.wantLog(); !c.closed() || !v.sessions.Has(fsm.SessionID{Node: "n1", Epoch: 1, Serial: 1}) {
				t.Fatal("want a closed connection and a retained session")
			}
			if reconnects {
				identified(t, v, 0).send("REGISTER t\nPING\n")
				c.wantLog("register t", "replayed", "end")
			} else {
				time.Sleep(3 * time.Second)
				c.wantLog("end")
			}
		})
	}
}

func TestAllAbsencesAreRecorded(t *testing.T) {
	for _, outage := range []bool{false, true} {
		withMembers(t, func(t *testing.T, c *members) {
			n := c.leader()
			var conns []*client
			for i := range 150 {
				conns = append(conns, n.nsqd(t, fmt.Sprint("h", i), fmt.Sprintf(`%s,"farewell":true,"instance":"%d"`, currentNSQD, i), "t"))
			}
			if outage {
				c.killOthers(n)
			}
			for _, conn := range conns {
				conn.close()
			}
			time.Sleep(15 * time.Second)
			c.restoreQuorum()
			time.Sleep(15 * time.Second)
			if got := len(replica.Absences(n.View(), time.Now())); got != len(conns) {
				t.Errorf("outage %v: %d of %d absences are recorded", outage, got, len(conns))
			}
		})
	}
}

// TestOverlayInvariants compares one member with a model of an upstream nsqlookupd while the
// quorum comes and goes:
//
//   - every command is answered within upstream's deadline;
//   - default reads equal the model at once after PENDING, and within 1 s of any other change;
//   - a command that was answered with OK is visible to a consistent read;
//   - an unmarked answer is that of the FSM;
//   - with a quorum, the overlay empties and the FSM equals the model.
func TestOverlayInvariants(t *testing.T) {
	topics := []string{"t0", "t1", "t2", "t3"}
	for seed := range *overlaySeeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			withMembers(t, func(t *testing.T, c *members) {
				rng := rand.New(rand.NewPCG(uint64(seed), 0))
				n := c.all[c.ids[rng.IntN(3)]]
				d := n.discovery(t)
				conns, model := make(map[string]*client), make(map[string]map[string]bool)
				settles := make(map[string]time.Time) // by host
				check := func() {
					for _, topic := range topics {
						listed := d.hosts(topic)
						for host, has := range model {
							if !time.Now().Before(settles[host]) && strings.Contains(listed, host) != has[topic] {
								t.Fatalf("lookup of %s lists %q, but %s has %v", topic, listed, host, has)
							}
						}
					}
					if m := n.v1.sessions.overlay().Merged(); m.Changes == 0 && m.View != m.Committed {
						t.Fatal("an unmarked view differs from the FSM")
					}
				}
				for range 150 {
					host, topic := fmt.Sprint("h", rng.IntN(4)), topics[rng.IntN(len(topics))]
					switch step := rng.IntN(20); {
					case step == 0:
						c.net.Isolate(n.id)
					case step == 1:
						c.killOthers(n)
					case step <= 3:
						c.restoreQuorum()
					case step <= 7:
						for range rng.IntN(30) {
							time.Sleep(40 * time.Millisecond)
							check()
						}
					case conns[host] == nil:
						conns[host], model[host] = n.nsqd(t, host, stockNSQD), make(map[string]bool)
					case step == 8:
						conns[host].close()
						conns[host], model[host], settles[host] = nil, nil, time.Now().Add(time.Second)
					default:
						command := "UNREGISTER " + topic + "\n"
						if model[host][topic] = step%3 > 0; model[host][topic] {
							command = fmt.Sprintf("REGISTER %s c%d\n", topic, step%2)
						}
						if conns[host].command(command) != "OK" {
							break
						}
						if got := d.hosts(topic + "&consistent=true"); model[host][topic] && got != "503" && !strings.Contains(got, host) {
							t.Fatalf("%s got OK for %q, but a consistent read lists %q", host, command, got)
						}
					}
					check()
				}
				c.restoreQuorum()
				time.Sleep(10 * time.Second)
				for _, topic := range topics {
					want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(host string) bool { return !model[host][topic] })
					c.leader().discovery(t).want(topic+"&consistent=true", strings.Join(want, " "))
				}
				if d.marked() {
					t.Error("the overlay is not empty")
				}
			})
		})
	}
}
