package faults

import (
	"net"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// unregisterTimeout limits the time until an nsqd's UNREGISTER takes effect while one of its
// members is dead or unreachable. It is shorter than the grace period of that member's sessions.
const unregisterTimeout = 20 * time.Second

// TestNSQDUnregistersWhileAMemberIsDown kills a member, deletes a topic on two nsqds immediately,
// and stops them 5 s later. The dead member's sessions must not keep them listed, because a
// consumer that connected to them would recreate the topic.
func TestNSQDUnregistersWhileAMemberIsDown(t *testing.T) {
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
		harness.Eventually(t, unregisterTimeout, "the deleted topic has no producers", harness.Listed(survivors, "deleted-"+which))
		if err := harness.Listed(survivors, "kept-"+which, d.HTTP)(); err != nil {
			t.Error(err)
		}
	}
	time.Sleep(5*time.Second - time.Since(killed)) // by then the member's failure is detected
	for which, d := range nsqds {
		d.MustStop()
		harness.Eventually(t, unregisterTimeout, "the stopped nsqd is unregistered", harness.Listed(survivors, "kept-"+which))
	}
}

// TestNSQDUnregistersWhileOneOfItsLinksIsCut partitions an nsqd from one member, without closing
// the connection.
func TestNSQDUnregistersWhileOneOfItsLinksIsCut(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	link := startCuttableLink(t, c.Nodes[2].TCP)
	d := harness.StartNSQDOf(t, "ours", c.Nodes[0].TCP, c.Nodes[1].TCP, link.addr)
	c.Register(d, "deleted", "kept")
	link.cut()
	harness.MustSend(t, "POST", d.HTTP, "/topic/delete?topic=deleted", "")
	all := harness.HTTPAddrs(c.Nodes)
	harness.Eventually(t, unregisterTimeout, "the deleted topic has no producers", harness.Listed(all, "deleted"))
	if err := harness.Listed(all, "kept", d.HTTP)(); err != nil {
		t.Error(err)
	}
}

// A cuttableLink is a TCP proxy that forwards data until it is cut. Neither side is notified of the
// cut.
type cuttableLink struct {
	addr  string
	isCut chan struct{}
}

func (c *cuttableLink) cut() { close(c.isCut) }

// startCuttableLink starts a proxy to the given address. It runs until the test ends.
func startCuttableLink(t testing.TB, to string) *cuttableLink {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &cuttableLink{ln.Addr().String(), make(chan struct{})}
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
func (c *cuttableLink) carry(near net.Conn, to string, done <-chan struct{}) {
	defer near.Close()
	select {
	case <-c.isCut:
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
			case <-c.isCut:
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
