package tcp

import (
	"errors"
	"net"
	"os"
	"path/filepath"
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
			scenario(t, baseConn{&client{conn: conn}}, peer)
		})
	}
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
