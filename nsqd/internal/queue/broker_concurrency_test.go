package queue

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit"
)

// Producers and consumers of several channels send all kinds of commands concurrently, while the topic and its
// channels are paused and resumed. Each channel must finish every message exactly once.
func TestConcurrentClientsFinishEveryMessageOnce(t *testing.T) {
	t.Parallel()
	modes := maps.Clone(storages)
	modes["zones"] = func(o *options.Options) {
		o.TopologyZone, o.TopologyRegion, o.EnableExperiments = "z0", "r0", []string{options.ExperimentTopology}
	}
	for name, change := range modes {
		t.Run(name, func(t *testing.T) {
			inLab(t, change, func(l *lab) { newClientGroup(l).run() })
		})
	}
}

const (
	groupProducers = 4
	groupConsumers = 4 // per channel
	groupMessages  = 300
	groupTimeout   = time.Second
)

type clientGroup struct {
	*lab
	channels   []string
	generators uint64 // belongs to the test's goroutine

	mu       sync.Mutex
	finished map[string]map[string]int // by channel and body: FINs that did not fail
	peers    map[*testkit.Peer]struct{}
	stopped  bool
	errs     []error
}

func newClientGroup(l *lab) *clientGroup {
	return &clientGroup{lab: l, channels: []string{"a", "b", "c"}, finished: make(map[string]map[string]int), peers: make(map[*testkit.Peer]struct{})}
}

// newRandom returns a generator for one goroutine.
func (c *clientGroup) newRandom() *rand.Rand {
	c.generators++
	return seeded.Rand(c.T, c.generators, 0)
}

func (c *clientGroup) run() {
	topic, err := c.Topic("t")
	if err != nil {
		c.T.Fatal(err)
	}
	for _, name := range c.channels {
		c.finished[name] = make(map[string]int)
		if _, err := topic.Channel(name); err != nil {
			c.T.Fatal(err)
		}
	}
	var producers, others sync.WaitGroup
	stop := make(chan struct{})
	for i := range groupProducers {
		random := c.newRandom()
		producers.Go(func() { c.recordError(c.produce(i, random)) })
	}
	for _, name := range c.channels {
		for range groupConsumers {
			random := c.newRandom()
			others.Go(func() {
				for c.running() {
					c.recordError(c.consume(name, random))
				}
			})
		}
	}
	random := c.newRandom()
	others.Go(func() { c.recordError(c.togglePauses(topic, stop, random)) })
	producers.Wait()
	close(stop)
	begun := time.Now()
	for !c.done(topic) {
		time.Sleep(time.Second)
		if time.Since(begun) > time.Hour {
			c.T.Errorf("messages are still unfinished after %v: %+v", time.Since(begun), topic.stats(stats.Filter{}))
			break
		}
	}
	time.Sleep(time.Minute) // lets consumers read their stale messages and the resulting errors
	c.end()
	others.Wait()
	for _, err := range c.errs {
		c.T.Error(err)
	}
	for _, name := range c.channels {
		if got := len(c.finished[name]); got != groupProducers*groupMessages {
			c.T.Errorf("%s: %d messages were finished, want %d", name, got, groupProducers*groupMessages)
		}
		for body, n := range c.finished[name] {
			if n != 1 {
				c.T.Errorf("%s: message %s was finished %d times, want once", name, body, n)
			}
		}
	}
}

func (c *clientGroup) done(topic *Topic) bool {
	s := topic.stats(stats.Filter{})
	for _, ch := range s.Channels {
		if ch.Depth > 0 || ch.InFlightCount > 0 || ch.DeferredCount > 0 {
			return false
		}
	}
	return s.Depth == 0
}

func (c *clientGroup) running() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.stopped
}

func (c *clientGroup) recordError(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil && !c.stopped {
		c.errs = append(c.errs, err)
	}
}

// end closes all connections, which stops the clients.
func (c *clientGroup) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopped = true
	for p := range c.peers {
		p.Conn.Close()
	}
}

func (c *clientGroup) join(command string) *testkit.Peer {
	p := c.Dial(command)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.peers[p] = struct{}{}
	if c.stopped {
		p.Conn.Close()
	}
	return p
}

func (c *clientGroup) leave(p *testkit.Peer) {
	p.Conn.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.peers, p)
}

func (c *clientGroup) produce(number int, random *rand.Rand) error {
	p := c.join("")
	defer c.leave(p)
	for i := 0; i < groupMessages; {
		body := func() string { i++; return fmt.Sprintf("%d-%d", number, i) }
		var command string
		switch r := random.IntN(10); {
		case r < 6:
			command = testkit.Pub("t", body())
		case r < 8:
			command = testkit.DPub("t", fmt.Sprint(random.IntN(3000)), body())
		default:
			var bodies []string
			for range min(1+random.IntN(40), groupMessages-i) {
				bodies = append(bodies, body())
			}
			command = testkit.MPub("t", bodies...)
		}
		if _, err := io.WriteString(p.Conn, command); err != nil {
			return err
		}
		if _, payload, err := p.Frame(); err != nil || string(payload) != "OK" {
			return fmt.Errorf("publish returned %q, %v; want OK", payload, err)
		}
		time.Sleep(time.Duration(random.IntN(100)) * time.Millisecond)
	}
	return nil
}

// consume subscribes, finishes, requeues or ignores some messages, and disconnects.
func (c *clientGroup) consume(channel string, random *rand.Rand) error {
	p := c.join(testkit.Identify(fmt.Sprintf(`"msg_timeout":%d,"topology_zone":"z%d","topology_region":"r%d"`, groupTimeout.Milliseconds(), random.IntN(3), random.IntN(2))) + testkit.Sub("t", channel) + fmt.Sprintf("RDY %d\n", 1+random.IntN(20)))
	defer c.leave(p)
	bodies := make(map[MessageID]string)
	closing := false
	for left := 1 + random.IntN(100); ; {
		kind, payload, err := p.Frame()
		if err != nil {
			return err
		}
		if string(payload) == "CLOSE_WAIT" {
			return nil // the errors for all earlier FINs have arrived
		}
		if id, ok := bytes.CutPrefix(payload, []byte("E_FIN_FAILED FIN ")); ok {
			c.count(channel, bodies[MessageID(id[:16])], -1)
			continue
		}
		if kind == protocol.FrameError && !bytes.HasPrefix(payload, []byte("E_REQ_FAILED")) && !bytes.HasPrefix(payload, []byte("E_TOUCH_FAILED")) {
			return errors.New(string(payload))
		}
		if kind != protocol.FrameMessage || closing {
			continue // messages after CLS time out
		}
		m, err := testkit.DecodeMessage(payload)
		if err != nil {
			return err
		}
		bodies[m.ID] = string(m.Body)
		var command string
		switch r := random.IntN(20); {
		case r < 2:
			command = fmt.Sprintf("REQ %s %d\n", m.ID, random.IntN(2)*random.IntN(2000))
		case r == 2: // lets the message time out
		case r == 3:
			time.Sleep(groupTimeout * 11 / 10)
			fallthrough
		default:
			command = fmt.Sprintf("TOUCH %s\nFIN %s\n", m.ID, m.ID)
			c.count(channel, string(m.Body), 1)
		}
		left--
		if left == 0 {
			closing = true
			command += "CLS\n"
		} else if random.IntN(20) == 0 {
			command += fmt.Sprintf("RDY %d\n", 1+random.IntN(20))
		}
		if _, err := io.WriteString(p.Conn, command); err != nil {
			return err
		}
	}
}

func (c *clientGroup) count(channel, body string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.finished[channel][body] += n
	if c.finished[channel][body] == 0 {
		delete(c.finished[channel], body)
	}
}

// togglePauses pauses and resumes until stop is closed.
func (c *clientGroup) togglePauses(topic *Topic, stop chan struct{}, random *rand.Rand) error {
	for {
		ch := topic.FindChannel(c.channels[random.IntN(len(c.channels))])
		for _, paused := range []bool{true, false} {
			if err := errors.Join(topic.SetPaused(paused && random.IntN(2) == 0), ch.SetPaused(paused)); err != nil {
				return err
			}
			c.Stats(stats.Filter{Clients: true})
			time.Sleep(time.Duration(random.IntN(300)) * time.Millisecond)
		}
		select {
		case <-stop:
			return nil
		default:
		}
	}
}

// A consumer that subscribes to an ephemeral channel while the last other consumer leaves is not disconnected.
func TestSubscribeRacesWithEphemeralChannelDeletion(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := newClientGroup(l)
		var wg sync.WaitGroup
		for i := range 8 {
			wg.Go(func() { c.recordError(c.resubscribe(i)) })
		}
		wg.Wait()
		for _, err := range c.errs {
			t.Error(err)
		}
		time.Sleep(time.Second)
		if topics := l.topics.sorted(); len(topics) != 0 {
			t.Errorf("%d topics remain, want 0", len(topics))
		}
	})
}

func (c *clientGroup) resubscribe(number int) error {
	for i := range 300 {
		p := c.join(testkit.Sub("t#ephemeral", "c#ephemeral") + "RDY 1\n" + testkit.Pub("t#ephemeral", fmt.Sprint(number, i)))
		for oks := 0; oks < 2; {
			kind, payload, err := p.Frame()
			if err != nil || kind == protocol.FrameError {
				return fmt.Errorf("iteration %d: got %q, %v; want no error", i, payload, err)
			}
			if string(payload) == "OK" {
				oks++
			}
		}
		c.leave(p)
	}
	return nil
}

// Topics and channels are deleted and emptied while they are in use. Afterwards they must work like new ones.
func TestDeleteAndEmptyRaceWithClients(t *testing.T) {
	t.Parallel()
	for name, change := range storages {
		t.Run(name, func(t *testing.T) {
			inLab(t, change, func(l *lab) {
				c := newClientGroup(l)
				for _, name := range c.channels {
					c.finished[name] = make(map[string]int)
				}
				var others sync.WaitGroup
				for i := range 3 {
					random := c.newRandom()
					others.Go(func() {
						for c.running() {
							c.publishTo(fmt.Sprint("t", i%2), random)
						}
					})
				}
				for i := range 6 {
					others.Go(func() {
						for c.running() {
							c.finishAll(fmt.Sprint("t", i%2), c.channels[i%3])
						}
					})
				}
				random := c.newRandom()
				for range 60 {
					time.Sleep(time.Duration(random.IntN(20)) * time.Millisecond)
					topic := l.FindTopic(fmt.Sprint("t", random.IntN(2)))
					if topic == nil {
						continue
					}
					var err error
					switch ch := topic.FindChannel(c.channels[random.IntN(3)]); {
					case random.IntN(4) == 0:
						err = l.DeleteTopic(topic.name)
					case random.IntN(4) == 0:
						err = topic.Empty()
					case ch == nil:
					case random.IntN(2) == 0:
						err = ch.Empty()
					default:
						if err = topic.DeleteChannel(ch.name); errors.Is(err, ErrChannelNotFound) {
							err = nil // its topic was deleted
						}
					}
					if err != nil {
						t.Error(err)
					}
				}
				c.end()
				others.Wait()
				synctest.Wait() // lets the server process the clients' last commands
				for _, topic := range []string{"t0", "t1"} {
					if err := l.DeleteTopic(topic); err != nil && !errors.Is(err, ErrTopicNotFound) {
						t.Error(err)
					}
					p := l.Consumer(topic, "a", 1)
					l.Publish(topic, "m")
					p.Fin(p.WantMessage("m", 1))
				}
				if err := l.Health(); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// publishTo publishes until a publish is refused or the connection closes.
func (c *clientGroup) publishTo(topic string, random *rand.Rand) {
	p := c.join("")
	defer c.leave(p)
	for i := 0; ; i++ {
		if _, err := io.WriteString(p.Conn, testkit.MPub(topic, fmt.Sprint(i), fmt.Sprint(i, "x"))+testkit.DPub(topic, "10", fmt.Sprint(i, "y"))); err != nil {
			return
		}
		for range 2 {
			if _, payload, err := p.Frame(); err != nil || string(payload) != "OK" {
				return
			}
		}
		time.Sleep(time.Duration(random.IntN(5)) * time.Millisecond)
	}
}

// finishAll subscribes and finishes messages until the connection closes.
func (c *clientGroup) finishAll(topic, channel string) {
	p := c.join(testkit.Sub(topic, channel) + "RDY 10\n")
	defer c.leave(p)
	for {
		kind, payload, err := p.Frame()
		if err != nil {
			return
		}
		if kind != protocol.FrameMessage {
			continue
		}
		if _, err := fmt.Fprintf(p.Conn, "FIN %s\n", payload[10:26]); err != nil {
			return
		}
	}
}
