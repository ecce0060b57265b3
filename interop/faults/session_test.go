package faults

import (
	"net"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// wordTimeout is how long what an nsqd says may take to count when a node that it spoke
// to has died or cannot be reached. Sessions on such a node are kept for longer.
const wordTimeout = 20 * time.Second

// TestWordOfAnNSQDWhenANodeHasDied kills a node, has nsqds delete a topic at once, and
// ends them 5 s later. Nobody lists what they do not have any more: a consumer that was
// sent there would make the topic anew.
func TestWordOfAnNSQDWhenANodeHasDied(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	nsqds := map[string]*harness.NSQD{}
	for _, which := range []string{"stock", "ours"} {
		nsqds[which] = harness.StartNSQDOf(t, which, harness.TCPAddrs(c.Nodes)...)
		c.Register(nsqds[which], "deleted-"+which, "kept-"+which)
	}
	victim := c.Without(c.Leader())[0]
	survivors := harness.HTTPAddrs(c.Without(victim))
	victim.Kill()
	killed := time.Now()
	for which, d := range nsqds {
		harness.MustSend(t, "POST", d.HTTP, "/topic/delete?topic=deleted-"+which, "")
	}
	for which, d := range nsqds {
		harness.Eventually(t, wordTimeout, "nobody has the deleted topic", harness.Listed(survivors, "deleted-"+which))
		if err := harness.Listed(survivors, "kept-"+which, d.HTTP)(); err != nil {
			t.Error(err)
		}
	}
	time.Sleep(5*time.Second - time.Since(killed)) // by then the node is known to be dead
	for which, d := range nsqds {
		d.MustStop()
		harness.Eventually(t, wordTimeout, "it has left", harness.Listed(survivors, "kept-"+which))
	}
}

// TestWordOfAnNSQDWhenALinkIsCut has one node hear nothing of an nsqd any more, not even
// that the connection has ended.
func TestWordOfAnNSQDWhenALinkIsCut(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	link := startCable(t, c.Nodes[2].TCP)
	d := harness.StartNSQDOf(t, "ours", c.Nodes[0].TCP, c.Nodes[1].TCP, link.addr)
	c.Register(d, "deleted", "kept")
	link.pull()
	harness.MustSend(t, "POST", d.HTTP, "/topic/delete?topic=deleted", "")
	all := harness.HTTPAddrs(c.Nodes)
	harness.Eventually(t, wordTimeout, "nobody has the deleted topic", harness.Listed(all, "deleted"))
	if err := harness.Listed(all, "kept", d.HTTP)(); err != nil {
		t.Error(err)
	}
}

// A cable passes on what is said over it until it is pulled. Neither side is told then.
type cable struct {
	addr   string
	pulled chan struct{}
}

func (c *cable) pull() { close(c.pulled) }

// startCable lays one to an address; it lasts as long as the test.
func startCable(t testing.TB, to string) *cable {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &cable{ln.Addr().String(), make(chan struct{})}
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			near, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { c.carry(near, to, done) })
		}
	})
	t.Cleanup(func() {
		ln.Close()
		close(done)
		wg.Wait()
	})
	return c
}

// carry serves one connection until done.
func (c *cable) carry(near net.Conn, to string, done <-chan struct{}) {
	defer near.Close()
	select {
	case <-c.pulled:
		<-done
		return
	default:
	}
	far, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer far.Close()
	pass := func(to, from net.Conn) {
		buf := make([]byte, 32<<10)
		for {
			n, err := from.Read(buf)
			select {
			case <-c.pulled:
				return
			default:
			}
			to.Write(buf[:n])
			if err != nil {
				to.Close()
				return
			}
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() { pass(near, far) })
	wg.Go(func() { pass(far, near) })
	<-done
	near.Close()
	far.Close()
	wg.Wait()
}
