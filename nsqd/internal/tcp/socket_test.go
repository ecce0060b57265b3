package tcp

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"
)

// onSockets runs scenario with the base layer of a client and its peer, for each kind of listener.
func onSockets(t *testing.T, scenario func(t *testing.T, base baseConn, peer net.Conn)) {
	dir, err := os.MkdirTemp("", "nsqd") //nolint:usetesting // the path of a unix socket must be short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	for network, address := range map[string]string{"tcp": "127.0.0.1:0", "unix": filepath.Join(dir, "socket")} {
		t.Run(network, func(t *testing.T) {
			ln, err := net.Listen(network, address)
			if err != nil {
				t.Fatal(err)
			}
			defer ln.Close()
			peer, err := net.Dial(network, ln.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer peer.Close()
			conn, err := ln.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			scenario(t, baseConn{&client{conn: conn, socket: newSocket(conn)}}, peer)
		})
	}
}

func TestSocketCarriesAllBytesInOrder(t *testing.T) {
	onSockets(t, func(t *testing.T, base baseConn, peer net.Conn) {
		sent := make([]byte, 16<<20) // more than the kernel buffers, so that writes are partial
		rand.NewChaCha8([32]byte{}).Read(sent)
		var all sync.WaitGroup
		defer all.Wait()
		defer peer.Close()
		all.Go(func() { io.Copy(peer, peer) })
		all.Go(func() {
			rng := rand.New(rand.NewPCG(1, 2))
			for rest := sent; len(rest) > 0; {
				part := rest[:min(len(rest), rng.IntN(2*maxWrite))]
				if n, err := base.Write(part); n != len(part) || err != nil {
					t.Errorf("wrote %d of %d bytes: %v", n, len(part), err)
					return
				}
				rest = rest[len(part):]
			}
		})
		rng, got := rand.New(rand.NewPCG(3, 4)), make([]byte, len(sent))
		for rest := got; len(rest) > 0; {
			n, err := base.c.socket.read(rest[:min(len(rest), rng.IntN(2*maxWrite))])
			if err != nil {
				t.Fatal(err)
			}
			rest = rest[n:]
		}
		if !bytes.Equal(got, sent) {
			t.Error("the echoed bytes differ from the written ones")
		}
	})
}

func TestWriteToAPeerThatDoesNotReadTimesOut(t *testing.T) {
	onSockets(t, func(t *testing.T, base baseConn, _ net.Conn) {
		base.c.setHeartbeat(20 * time.Millisecond)
		var err error
		for frame := make([]byte, 4000); err == nil; {
			_, err = base.Write(frame)
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the write failed with %v, want a timeout", err)
		}
	})
}

func TestSocketReturnsTheErrorsOfItsConnection(t *testing.T) {
	onSockets(t, func(t *testing.T, base baseConn, peer net.Conn) {
		b := make([]byte, 1)
		want := func(what string, err error, causes ...error) {
			t.Helper()
			if !slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) }) {
				t.Errorf("%s returned %v, want one of %v", what, err, causes)
			}
		}
		base.SetReadDeadline(time.Now().Add(time.Millisecond))
		_, err := base.c.socket.read(b)
		want("a read beyond the deadline", err, os.ErrDeadlineExceeded)

		base.SetReadDeadline(time.Time{})
		peer.Close()
		_, err = base.c.socket.read(b)
		want("a read after the peer's close", err, io.EOF)
		for err = nil; err == nil; {
			_, err = base.Write(b)
		}
		want("a write after the peer's close", err, syscall.EPIPE, syscall.ECONNRESET)

		base.Close()
		_, err = base.c.socket.read(b)
		want("a read after Close", err, net.ErrClosed)
		_, err = base.Write(b)
		want("a write after Close", err, net.ErrClosed)
	})
}
