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

// healTimeout is how long a stock nsqd may take to be registered with a node that
// came back: it notices a lost nsqlookupd at one 15 s tick, reconnects at the next
// and then registers everything again.
const healTimeout = 45 * time.Second

// TestEachNodeKilled kills each node in turn, twice, with -9 while a stock nsqd goes on
// creating topics. On the two that live, no lookup fails and none lacks the nsqd;
// in the end every topic that the nsqd acknowledged is known to every node.
func TestEachNodeKilled(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	all := harness.HTTPAddrs(c.Nodes)
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("steady")
	harness.Eventually(t, harness.SeenTimeout, "nsqd", harness.Listed(all, "steady", d.HTTP))

	topics := createTopics(t, d)
	for _, victim := range slices.Concat(c.Nodes, c.Nodes) {
		w := harness.StartWatch(t, c.Without(victim), "/lookup?topic=steady", false, harness.AlwaysLists(d.HTTP))
		begun := topics.count()
		victim.Kill()
		// The cluster is left alone until the nsqd has gone on creating topics.
		harness.Eventually(t, harness.ReadyTimeout, "topics created without "+victim.ID, topics.reach(begun+20))
		victim.MustStart()
		c.WaitReady(victim)
		w.Stop(50)
	}
	acknowledged := topics.stop()
	if len(acknowledged) < 6*20 {
		t.Errorf("only %d topics were created", len(acknowledged))
	}
	harness.Eventually(t, healTimeout, fmt.Sprintf("all %d topics everywhere", len(acknowledged)), func() error {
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
		harness.Eventually(t, healTimeout, "nsqd in every lookup", harness.Listed(all, topic, d.HTTP))
	}
}

// TestLeaderKilled kills the leader, three times, and wants the next registration with
// the nodes that live to be on both of them soon. nsqd finds its connection to the dead
// one closed and goes on to the others, so the bound is theirs.
func TestLeaderKilled(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("steady")
	harness.Eventually(t, harness.SeenTimeout, "nsqd", harness.Listed(harness.HTTPAddrs(c.Nodes), "steady", d.HTTP))
	for i := range 3 {
		leader := c.Leader()
		survivors := c.Without(leader)
		w := harness.StartWatch(t, survivors, "/lookup?topic=steady", false, harness.AlwaysLists(d.HTTP))
		leader.Kill()
		topic := "after-" + strconv.Itoa(i)
		d.CreateTopic(topic)
		harness.Eventually(t, harness.SeenTimeout, "registration after the leader's death", harness.Listed(harness.HTTPAddrs(survivors), topic, d.HTTP))
		c.Leader() // the two agree on one of themselves
		w.Stop(1)
		leader.MustStart()
		c.WaitReady(leader)
		if err := harness.Listed([]string{leader.HTTP}, topic, d.HTTP)(); err != nil {
			t.Errorf("%s is ready and lacks what happened while it was down: %v", leader.ID, err)
		}
	}
}

// TestStoppedGracefully sends SIGTERM to each node in turn, the leader among them.
// Nothing that a client of the other two could notice may happen.
func TestStoppedGracefully(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("steady")
	harness.Eventually(t, harness.SeenTimeout, "nsqd", harness.Listed(harness.HTTPAddrs(c.Nodes), "steady", d.HTTP))
	for _, n := range c.Nodes {
		w := harness.StartWatch(t, c.Without(n), "/lookup?topic=steady", false, harness.AlwaysLists(d.HTTP))
		n.MustStop()
		topic := "without-" + n.ID
		d.CreateTopic(topic)
		harness.Eventually(t, harness.SeenTimeout, "registration without "+n.ID, harness.Listed(harness.HTTPAddrs(c.Running()), topic, d.HTTP))
		n.MustStart()
		c.WaitReady(n)
		w.Stop(1)
	}
}

// TestOneOfThreeBack starts only one of three killed nodes. Without a leader it
// first says that it is not ready, then serves what its disk holds, marked stale.
func TestOneOfThreeBack(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, "--serve-stale-after=3s")
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("steady")
	harness.Eventually(t, harness.SeenTimeout, "nsqd", harness.Listed(harness.HTTPAddrs(c.Nodes), "steady", d.HTTP))
	for _, n := range c.Nodes {
		n.Kill()
	}
	lone := c.Nodes[1]
	w := harness.StartWatch(t, []*harness.Node{lone}, "/lookup?topic=steady", true, func(a harness.Answer) error {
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
	harness.Eventually(t, harness.ReadyTimeout, "serves what its disk holds", func() error {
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
		t.Error("it answered before it could know whether the others are alive")
	}
	if a, err := harness.Request("GET", lone.HTTP, "/readyz", ""); err != nil || a.Status == http.StatusOK {
		t.Errorf("/readyz of a node without a leader: %d %v, want no 200", a.Status, err)
	}
	if a, err := harness.Request("GET", lone.HTTP, "/lookup?topic=steady&consistent=true", ""); err != nil || a.Status != http.StatusServiceUnavailable {
		t.Errorf("consistent lookup without a quorum: %d %v, want 503", a.Status, err)
	}
	w.Stop(20)
}

// TestOnlyNodeOfAnNSQDKilled kills, for good, the one node that two nsqds are
// connected to. Nobody ever finds the first one missing: it is told of another
// node before its grace is over. The second is left alone; it goes when the grace
// is over, and shows that the first would have gone too.
func TestOnlyNodeOfAnNSQDKilled(t *testing.T) {
	t.Parallel()                   // it mostly waits for the grace
	const grace = 31 * time.Second // the least that is accepted
	c := harness.StartCluster(t, "--session-grace="+grace.String())
	victim := c.Nodes[0]
	moved, left := harness.StartNSQD(t, victim.TCP), harness.StartNSQD(t, victim.TCP)
	moved.CreateTopic("moved")
	left.CreateTopic("left")
	harness.Eventually(t, harness.SeenTimeout, "first nsqd", harness.Listed(harness.HTTPAddrs(c.Nodes), "moved", moved.HTTP))
	harness.Eventually(t, harness.SeenTimeout, "second nsqd", harness.Listed(harness.HTTPAddrs(c.Nodes), "left", left.HTTP))

	survivors := c.Without(victim)
	addrs := harness.HTTPAddrs(survivors)
	w := harness.StartWatch(t, survivors, "/lookup?topic=moved", false, harness.AlwaysLists(moved.HTTP))
	victim.Kill()
	killed := time.Now()
	moved.UseLookupds(survivors[0].TCP)

	// A registration made now shows that the nsqd has arrived at the other node.
	moved.CreateTopic("arrived")
	harness.Eventually(t, healTimeout, "first nsqd is at another node", harness.Listed(addrs, "arrived", moved.HTTP))
	if time.Since(killed) < grace {
		if err := harness.Listed(addrs, "left", left.HTTP)(); err != nil {
			t.Errorf("%v after the kill: %v", time.Since(killed), err)
		}
	}
	harness.Eventually(t, grace+time.Minute, "the second nsqd's grace is over", harness.Listed(addrs, "left"))
	if early := time.Since(killed); early < grace {
		t.Errorf("the second nsqd went %v after the kill, want %v at least", early, grace)
	}
	if err := harness.Listed(addrs, "moved", moved.HTTP)(); err != nil {
		t.Errorf("after the grace: %v", err)
	}
	w.Stop(300)
}

// A topicMaker creates topics on an nsqd until it is stopped.
type topicMaker struct {
	t    testing.TB
	d    *harness.NSQD
	quit chan struct{}
	once sync.Once
	done chan struct{}

	mu   sync.Mutex
	made []string // acknowledged by the nsqd
}

// makeEvery leaves the nsqd time to register each topic with three nodes.
const makeEvery = 40 * time.Millisecond

func createTopics(t testing.TB, d *harness.NSQD) *topicMaker {
	m := &topicMaker{t: t, d: d, quit: make(chan struct{}), done: make(chan struct{})}
	go m.run()
	t.Cleanup(m.end)
	return m
}

func (m *topicMaker) run() {
	defer close(m.done)
	tick := time.NewTicker(makeEvery)
	defer tick.Stop()
	for i := 0; ; i++ {
		select {
		case <-m.quit:
			return
		case <-tick.C:
		}
		topic := fmt.Sprintf("topic-%04d", i)
		// nsqd asks every nsqlookupd for the topic's channels first, which may
		// take it longer than we wait. What it did not acknowledge is not counted.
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

func (m *topicMaker) count() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.made)
}

// reach returns a check that n topics have been created.
func (m *topicMaker) reach(n int) func() error {
	return func() error {
		if got := m.count(); got < n {
			return fmt.Errorf("%d topics, want %d", got, n)
		}
		return nil
	}
}

func (m *topicMaker) end() {
	m.once.Do(func() { close(m.quit) })
	<-m.done
}

// stop ends the creation and returns the topics that the nsqd acknowledged.
func (m *topicMaker) stop() []string {
	m.end()
	return m.made
}
