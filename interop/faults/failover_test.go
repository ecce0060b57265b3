package faults

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// healTimeout limits the time until an upstream nsqd has registered with a restarted member. The
// nsqd detects the lost connection at one 15 s tick, and reconnects and registers at the next.
const healTimeout = 45 * time.Second

// TestLookupsSucceedWhileEachMemberIsKilled kills each member twice while an upstream nsqd creates
// topics. Every lookup on the two surviving members must list the nsqd. At the end, every member
// must have every topic that the nsqd acknowledged.
func TestLookupsSucceedWhileEachMemberIsKilled(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	all := harness.HTTPAddrs(c.Nodes)
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("steady")
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(all, "steady", d.HTTP))

	topics := createTopics(t, d)
	for _, victim := range slices.Concat(c.Nodes, c.Nodes) {
		w := harness.StartMonitor(t, c.Without(victim), "/lookup?topic=steady", false, harness.AlwaysLists(d.HTTP))
		begun := topics.count()
		victim.Kill()
		// The member stays down until the nsqd has created more topics and the others have answered lookups.
		harness.Eventually(t, harness.ReadyTimeout, "topics created without "+victim.ID, topics.reach(begun+20))
		w.Await(c.Without(victim), 50)
		victim.MustStart()
		c.WaitReady(victim)
		w.Stop(50)
	}
	acknowledged := topics.stop()
	if len(acknowledged) < 6*20 {
		t.Errorf("%d topics were created, want at least 120", len(acknowledged))
	}
	harness.Eventually(t, healTimeout, fmt.Sprintf("all members have all %d topics", len(acknowledged)), func() error {
		for _, addr := range all {
			got, err := harness.Names(addr, "/topics")
			if err != nil {
				return err
			}
			for _, topic := range acknowledged {
				if _, ok := slices.BinarySearch(got, topic); !ok {
					return fmt.Errorf("%s: /topics lacks %s", addr, topic)
				}
			}
		}
		return nil
	})
	for _, topic := range acknowledged {
		harness.Eventually(t, healTimeout, "all members list the nsqd", harness.Listed(all, topic, d.HTTP))
	}
}

// TestRegistrationsContinueAfterTheLeaderIsKilled kills the leader three times. The next
// registration must soon be visible on both surviving members. nsqd skips the closed connection to
// the killed member, so the delay depends only on the survivors.
func TestRegistrationsContinueAfterTheLeaderIsKilled(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("steady")
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(harness.HTTPAddrs(c.Nodes), "steady", d.HTTP))
	for i := range 3 {
		leader := c.Leader()
		survivors := c.Without(leader)
		w := harness.StartMonitor(t, survivors, "/lookup?topic=steady", false, harness.AlwaysLists(d.HTTP))
		leader.Kill()
		topic := "after-" + strconv.Itoa(i)
		d.CreateTopic(topic)
		harness.Eventually(t, harness.PropagationTimeout, "the survivors list the new topic", harness.Listed(harness.HTTPAddrs(survivors), topic, d.HTTP))
		c.Leader() // the survivors must agree on a new leader
		w.Stop(1)
		leader.MustStart()
		c.WaitReady(leader)
		if err := harness.Listed([]string{leader.HTTP}, topic, d.HTTP)(); err != nil {
			t.Errorf("%s is ready, but lacks the topic that was registered while it was down: %v", leader.ID, err)
		}
	}
}

// TestGracefulStopDoesNotAffectOtherMembers sends SIGTERM to each member in turn, including the
// leader. Lookups and registrations on the other two must succeed throughout.
func TestGracefulStopDoesNotAffectOtherMembers(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("steady")
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(harness.HTTPAddrs(c.Nodes), "steady", d.HTTP))
	for _, n := range c.Nodes {
		w := harness.StartMonitor(t, c.Without(n), "/lookup?topic=steady", false, harness.AlwaysLists(d.HTTP))
		n.MustStop()
		topic := "without-" + n.ID
		d.CreateTopic(topic)
		harness.Eventually(t, harness.PropagationTimeout, "registration without "+n.ID, harness.Listed(harness.HTTPAddrs(c.Running()), topic, d.HTTP))
		n.MustStart()
		c.WaitReady(n)
		w.Stop(1)
	}
}

// TestMemberRestartedWithoutQuorumServesStaleData restarts only one of three killed members.
// Without a leader, it first reports that it is not ready, and then serves its stored registry
// marked as stale.
func TestMemberRestartedWithoutQuorumServesStaleData(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, "--serve-stale-after=3s")
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("steady")
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(harness.HTTPAddrs(c.Nodes), "steady", d.HTTP))
	for _, n := range c.Nodes {
		n.Kill()
	}
	lone := c.Nodes[1]
	w := harness.StartMonitor(t, []*harness.Node{lone}, "/lookup?topic=steady", true, func(a harness.Response) error {
		if err := harness.ListsOrNotReady(d.HTTP)(a); err != nil {
			return err
		}
		if a.Status == http.StatusOK && a.Header.Get("X-Nsq-Known-Leader") != "false" {
			return fmt.Errorf("X-Nsq-Known-Leader: %q, want false", a.Header.Get("X-Nsq-Known-Leader"))
		}
		return nil
	})
	lone.MustStart()
	refused := 0
	harness.Eventually(t, harness.ReadyTimeout, "the member serves its stored registry", func() error {
		a, err := harness.Request("GET", lone.HTTP, "/lookup?topic=steady", "")
		if err == nil && a.Status == http.StatusServiceUnavailable {
			refused++
		}
		if err == nil && a.Status != http.StatusOK {
			err = fmt.Errorf("status %d: %s", a.Status, a.Body)
		}
		return err
	})
	if refused == 0 {
		t.Error("the member served a lookup at once, want status 503 until --serve-stale-after has passed")
	}
	if a, err := harness.Request("GET", lone.HTTP, "/readyz", ""); err != nil || a.Status == http.StatusOK {
		t.Errorf("/readyz of a member without a leader returned %d, %v; want a status other than 200", a.Status, err)
	}
	if a, err := harness.Request("GET", lone.HTTP, "/lookup?topic=steady&consistent=true", ""); err != nil || a.Status != http.StatusServiceUnavailable {
		t.Errorf("consistent lookup without a quorum: %d %v, want 503", a.Status, err)
	}
	w.Stop(20)
}

// TestNSQDStaysListedForTheSessionGrace permanently kills the only member to which two nsqds are
// connected. The first nsqd moves to another member within the grace period and must be listed
// throughout. The second is the control: it must be removed when the grace period ends.
func TestNSQDStaysListedForTheSessionGrace(t *testing.T) {
	t.Parallel()                   // most of the test is a wait
	const grace = 31 * time.Second // the minimum of --session-grace
	c := harness.StartCluster(t, "--session-grace="+grace.String())
	victim := c.Nodes[0]
	moved, left := harness.StartNSQD(t, victim.TCP), harness.StartNSQD(t, victim.TCP)
	moved.CreateTopic("moved")
	left.CreateTopic("left")
	harness.Eventually(t, harness.PropagationTimeout, "the first nsqd is listed", harness.Listed(harness.HTTPAddrs(c.Nodes), "moved", moved.HTTP))
	harness.Eventually(t, harness.PropagationTimeout, "the second nsqd is listed", harness.Listed(harness.HTTPAddrs(c.Nodes), "left", left.HTTP))

	survivors := c.Without(victim)
	addrs := harness.HTTPAddrs(survivors)
	w := harness.StartMonitor(t, survivors, "/lookup?topic=moved", false, harness.AlwaysLists(moved.HTTP))
	victim.Kill()
	killed := time.Now()
	moved.UseLookupds(survivors[0].TCP)

	// A new registration shows that the nsqd has connected to the other member.
	moved.CreateTopic("arrived")
	harness.Eventually(t, healTimeout, "the first nsqd registers with another member", harness.Listed(addrs, "arrived", moved.HTTP))
	if time.Since(killed) < grace {
		if err := harness.Listed(addrs, "left", left.HTTP)(); err != nil {
			t.Errorf("%v after the kill: %v", time.Since(killed), err)
		}
	}
	harness.Eventually(t, grace+time.Minute, "the second nsqd is removed after the grace period", harness.Listed(addrs, "left"))
	if early := time.Since(killed); early < grace {
		t.Errorf("the second nsqd was removed %v after the kill, want at least %v", early, grace)
	}
	if err := harness.Listed(addrs, "moved", moved.HTTP)(); err != nil {
		t.Errorf("after the grace period: %v", err)
	}
	w.Stop(300)
}

// A topicCreator creates topics on an nsqd until it is stopped.
type topicCreator struct {
	t    testing.TB
	d    *harness.NSQD
	quit chan struct{}
	once sync.Once
	done chan struct{}

	mu   sync.Mutex
	made []string // acknowledged by the nsqd
}

// createInterval gives the nsqd time to register each topic with three members.
const createInterval = 40 * time.Millisecond

func createTopics(t testing.TB, d *harness.NSQD) *topicCreator {
	m := &topicCreator{t: t, d: d, quit: make(chan struct{}), done: make(chan struct{})}
	go m.run()
	t.Cleanup(m.end)
	return m
}

func (m *topicCreator) run() {
	defer close(m.done)
	tick := time.NewTicker(createInterval)
	defer tick.Stop()
	for i := 0; ; i++ {
		select {
		case <-m.quit:
			return
		case <-tick.C:
		}
		topic := fmt.Sprintf("topic-%04d", i)
		// nsqd first queries every nsqlookupd for the topic's channels, which may outlast the
		// request. Unacknowledged topics are not counted.
		a, err := harness.Request("POST", m.d.HTTP, "/topic/create?topic="+topic, "")
		if err != nil || a.Status != http.StatusOK {
			m.t.Logf("nsqd did not acknowledge %s: %d %v", topic, a.Status, err)
			continue
		}
		m.mu.Lock()
		m.made = append(m.made, topic)
		m.mu.Unlock()
	}
}

func (m *topicCreator) count() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.made)
}

// reach returns a check that n topics have been created.
func (m *topicCreator) reach(n int) func() error {
	return func() error {
		if got := m.count(); got < n {
			return fmt.Errorf("%d topics, want %d", got, n)
		}
		return nil
	}
}

func (m *topicCreator) end() {
	m.once.Do(func() { close(m.quit) })
	<-m.done
}

// stop ends the creation and returns the topics that the nsqd acknowledged.
func (m *topicCreator) stop() []string {
	m.end()
	return m.made
}
