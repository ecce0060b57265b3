package peernet

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/testing/nsqtest"
)

// openPort returns an internal port at host:4162 for server of cluster.
func openPort(t *testing.T, network *nsqtest.Network, host, cluster, server string) *Port {
	t.Helper()
	ln, err := network.Listen(host + ":4162")
	if err != nil {
		t.Fatal(err)
	}
	p := NewPort(Config{
		Listener: ln, Advertise: host + ":4162", Quarantine: new(Quarantine), Log: hclog.NewNullLogger(),
		Dial: func(ctx context.Context, addr string) (net.Conn, error) { return network.Dial(ctx, host, addr) },
		Self: func() (string, string) { return cluster, server },

		CheckHost: func(context.Context, net.Addr) error { return nil },
		AddressOf: func(string) string { return "" },
	})
	p.wg.Go(p.accept) // without the gRPC servers, so that a test can accept their connections
	return p
}

func TestPortPassesEachProtocolToItsListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		a, b := openPort(t, network, "a", "c1", "a/1"), openPort(t, network, "b", "c1", "b/1")
		defer a.Close()
		defer b.Close()
		for kind, ln := range map[byte]net.Listener{kindRaft: b.raft, kindPeer: b.peer, kindIntroduction: b.introduction} {
			conn, reply, err := a.connect(t.Context(), kind, "b:4162", "b/1")
			if err != nil {
				t.Fatalf("kind %d: %v", kind, err)
			}
			if reply.Server != "b/1" || reply.Cluster != "c1" {
				t.Errorf("kind %d: got the reply %v, want server b/1 of cluster c1", kind, reply)
			}
			accepted, err := ln.Accept()
			if err != nil {
				t.Fatal(err)
			}
			conn.Write([]byte("ping"))
			got := make([]byte, 4)
			if _, err := io.ReadFull(accepted, got); err != nil || string(got) != "ping" {
				t.Errorf("kind %d: read %q, %v, want ping", kind, got, err)
			}
		}
	})
}

// The cancellation must not race with the switch to TLS. Only the race detector detects that.
func TestDialCanBeCancelledWhileTLSStarts(t *testing.T) {
	client, server := net.Pipe()
	defer server.Close()
	p := NewPort(Config{
		Advertise: "a:4162", Quarantine: new(Quarantine), Log: hclog.NewNullLogger(),
		Dial: func(context.Context, string) (net.Conn, error) { return client, nil },
		Self: func() (string, string) { return "c1", "a/1" },
	})
	ctx, cancel := context.WithCancel(t.Context())
	p.config.TLS = func() (server, client *tls.Config) {
		cancel()
		time.Sleep(10 * time.Millisecond) // lets the cancellation callback run
		return nil, new(tls.Config)
	}
	if _, _, err := p.connect(ctx, kindPeer, "b:4162", "b/1"); err == nil {
		t.Error("connect succeeded after its context was cancelled, want an error")
	}
}

func TestPortRefusesAnotherInstanceOrCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		a, b := openPort(t, network, "a", "c1", "a/1"), openPort(t, network, "b", "c1", "b/2")
		foreign := openPort(t, network, "s", "c2", "s/1")
		defer a.Close()
		defer b.Close()
		defer foreign.Close()
		for _, tt := range []struct {
			name string
			from *Port
			kind byte
			to   string
			ok   bool
		}{
			{"this instance", a, kindRaft, "b/2", true},
			{"a previous instance", a, kindRaft, "b/1", false},
			{"no instance", a, kindPeer, "", false},
			{"from another cluster", foreign, kindRaft, "b/2", false},
			{"an introduction from another cluster", foreign, kindIntroduction, "", true},
		} {
			conn, _, err := tt.from.connect(t.Context(), tt.kind, "b:4162", tt.to)
			if tt.ok != (err == nil) || (err != nil && !errors.Is(err, ErrRefused)) {
				t.Errorf("%s: got %v, want accepted: %v", tt.name, err, tt.ok)
			}
			if conn != nil {
				conn.Close()
			}
		}
	})
}

// The port closes a connection that sends no hello or an invalid one, and still accepts others.
func TestPortClosesConnectionsWithInvalidHellos(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		b := openPort(t, network, "b", "c1", "b/1")
		defer b.Close()
		huge := binary.BigEndian.AppendUint16([]byte{kindRaft}, 65535)
		for name, hello := range map[string][]byte{
			"no data":      nil,
			"unknown kind": {9, 0, 0},
			"half a hello": {kindRaft, 0, 200, 1, 2, 3},
			"too long":     append(huge, bytes.Repeat([]byte{1}, 70000)...),
			"garbage":      append([]byte{kindPeer, 0, 3}, 0xff, 0xff, 0xff),
			"TLS":          []byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"),
		} {
			conn, err := network.Dial(t.Context(), "x", "b:4162")
			if err != nil {
				t.Fatal(err)
			}
			go conn.Write(hello)
			begun := time.Now()
			io.Copy(io.Discard, conn)
			if took := time.Since(begun); took > helloTimeout+time.Second {
				t.Errorf("%s: closed after %v, want about %v at most", name, took, helloTimeout)
			}
			conn.Close()
		}
		a := openPort(t, network, "a", "c1", "a/1")
		defer a.Close()
		if _, _, err := a.connect(t.Context(), kindRaft, "b:4162", "b/1"); err != nil {
			t.Errorf("connect after the invalid hellos: %v", err)
		}
	})
}

func TestPortCloseClosesOpenConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		a, b := openPort(t, network, "a", "c1", "a/1"), openPort(t, network, "b", "c1", "b/1")
		conn, _, err := a.connect(t.Context(), kindRaft, "b:4162", "b/1")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := b.raft.Accept(); err != nil {
			t.Fatal(err)
		}
		b.Close()
		if _, err := conn.Read(make([]byte, 1)); err == nil || strings.Contains(err.Error(), "deadline") {
			t.Errorf("read from a closed port: %v, want a closed connection", err)
		}
		a.Close()
		if _, _, err := a.connect(t.Context(), kindRaft, "b:4162", "b/1"); err == nil {
			t.Error("connect on a closed port succeeded, want an error")
		}
	})
}
