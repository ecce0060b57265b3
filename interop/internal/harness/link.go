package harness

import (
	"net"
	"sync"
	"testing"
)

// A Link is a TCP proxy that forwards data until it is cut. Neither side is notified of the
// cut.
type Link struct {
	Addr  string // where the proxy listens
	isCut chan struct{}
}

// Cut stops the forwarding on all current and future connections. It must be called at most once.
func (l *Link) Cut() { close(l.isCut) }

// StartLink starts a proxy to the given address. It runs until the test ends.
func StartLink(t testing.TB, to string) *Link {
	t.Helper()
	return StartLinkAt(t, "127.0.0.1:0", to)
}

// StartLinkAt is StartLink with a proxy that listens at the address from.
func StartLinkAt(t testing.TB, from, to string) *Link {
	t.Helper()
	ln, err := net.Listen("tcp", from)
	if err != nil {
		t.Fatal(err)
	}
	c := &Link{ln.Addr().String(), make(chan struct{})}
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
func (l *Link) carry(near net.Conn, to string, done <-chan struct{}) {
	defer near.Close()
	select {
	case <-l.isCut:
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
			case <-l.isCut:
				return
			default:
			}
			to.Write(buf[:n]) // the opposite direction notices a closed connection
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
