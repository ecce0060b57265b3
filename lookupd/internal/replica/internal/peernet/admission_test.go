package peernet

import (
	"bytes"
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd/internal/peerpb"
)

func keyOf(b byte) []byte { return bytes.Repeat([]byte{b}, keySize) }

// answerHellos responds to every handshake at address with reply.
func answerHellos(t *testing.T, network *nsqtest.Network, address string, reply *peerpb.HelloReply) {
	ln, err := network.Listen(address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			readByte(conn)
			readMessage(conn, new(peerpb.Hello))
			writeMessage(conn, reply)
			conn.Close()
		}
	}()
}

func TestPortAdmitsOnlyMembersAndTrustedHosts(t *testing.T) {
	older, own, newer := keyOf(1), keyOf(2), keyOf(3)
	member := func(key []byte) *peerpb.HelloReply {
		return &peerpb.HelloReply{Server: "a/1", KeyFingerprint: fingerprint(key)}
	}
	keyless := &peerpb.HelloReply{Server: "a/1"}
	for _, tt := range []struct {
		name      string
		key       []byte             // of the dialler
		trusted   bool               // its source address
		atAddress *peerpb.HelloReply // the response to the call back; nil: the link is broken
		unused    bool               // the receiver's key
		admitted  bool
		adopted   bool
	}{
		{name: "the same key", key: own, admitted: true},
		{name: "a trusted host with an older key", key: older, trusted: true, admitted: true, adopted: true},
		{name: "a trusted host with a newer key", key: newer, trusted: true, admitted: true},
		{name: "a trusted host without a key", trusted: true, admitted: true},
		{name: "a confirmed older key", key: older, atAddress: member(older), admitted: true, adopted: true},
		{name: "a confirmed newer key", key: newer, atAddress: member(newer), admitted: true},
		{name: "a newer key for a new member", key: newer, atAddress: member(newer), unused: true, admitted: true, adopted: true},
		{name: "a stranger's key for a new member", key: newer, unused: true},
		{name: "a member of 0.12.0 for a new member", atAddress: keyless, unused: true, admitted: true},
		{name: "a member of 0.12.0", atAddress: keyless, admitted: true},
		{name: "an unreachable member", key: older},
		{name: "a member with another key", key: older, atAddress: member(own)},
		{name: "no key for a member that has one", atAddress: member(own)},
		{name: "a key for a member of 0.12.0", key: older, atAddress: keyless},
		{name: "another server at the address", atAddress: &peerpb.HelloReply{Server: "a/2"}},
		{name: "the fingerprint as the key", key: fingerprint(own), atAddress: member(own)},
	} {
		for _, kind := range []byte{kindRaft, kindPeer} {
			t.Run(tt.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					network := nsqtest.NewNetwork()
					b := openPort(t, network, "b", "c1", "b/1")
					defer b.Close()
					b.key, b.keyUsed = own, !tt.unused
					b.config.AddressOf = func(string) string { return "a:4162" }
					b.config.CheckHost = func(ctx context.Context, _ net.Addr) error {
						if tt.trusted {
							return nil
						}
						<-ctx.Done() // DNS does not respond
						return errors.New("untrusted")
					}
					if tt.atAddress == nil {
						network.Block("b", "a")
					} else {
						answerHellos(t, network, "a:4162", tt.atAddress)
					}

					began := time.Now()
					conn, err := network.Dial(t.Context(), "nat", "b:4162")
					if err != nil {
						t.Fatal(err)
					}
					conn.Write([]byte{kind})
					writeMessage(conn, &peerpb.Hello{Cluster: "c1", From: "a/1", To: "b/1", Key: tt.key})
					reply := new(peerpb.HelloReply)
					if err := readMessage(conn, reply); err != nil || (reply.Refusal == "") != tt.admitted {
						t.Errorf("got the refusal %q and the error %v, want admitted: %t", reply.Refusal, err, tt.admitted)
					}
					if took := time.Since(began); tt.admitted && took > 0 {
						t.Errorf("the handshake took %v, want no wait for the check that hangs", took)
					}
					if adopted := !bytes.Equal(b.Key(), own); adopted != tt.adopted {
						t.Errorf("adopted the dialler's key: %t, want %t", adopted, tt.adopted)
					}
				})
			})
		}
	}
}

// A member also sends introductions to addresses that have passed to other hosts.
func TestIntroductionIsUselessAtAnotherAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		a, b := openPort(t, network, "a", "c1", "a/1"), openPort(t, network, "b", "c1", "b/1")
		defer a.Close()
		defer b.Close()
		a.key, b.key = keyOf(1), keyOf(1)
		for address, want := range map[string]bool{"b:4162": true, "former:4162": false} {
			a.config.Dial = func(ctx context.Context, _ string) (net.Conn, error) { return network.Dial(ctx, "a", "b:4162") }
			if _, _, err := a.connect(t.Context(), kindIntroduction, address, ""); err != nil {
				t.Fatal(err)
			}
			conn, err := b.introduction.Accept()
			if err != nil {
				t.Fatal(err)
			}
			if _, proven := conn.RemoteAddr().(provenAddr); proven != want {
				t.Errorf("an introduction for %s proves membership at b: %t, want %t", address, proven, want)
			}
		}
	})
}
