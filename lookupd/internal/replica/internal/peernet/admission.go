package peernet

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc/peer"

	"nsqraft/lookupd/internal/peerpb"
)

// The IDs in a handshake are public, so without TLS they do not show that the dialler is a member. The members
// therefore share a key. It needs neither DNS, a connection in the other direction nor a current configuration, so a
// member that has it is never locked out.
//
// Each node generates a key at its first start. It adopts the key of an admitted dialler if that is older, or if it has
// not used its own yet. A cluster thereby agrees on one key without a log entry, and a new member does not change it.
//
// The key is sent only on member connections, which lead to configured addresses. An introduction can lead to any
// address, and carries only a signature that is useless at every other address.

// keySize is the length of a key: its creation time, which orders keys, and 24 random bytes.
const keySize = 32

// errStranger is wrapped by the refusal of a dialler that is not known to be a member.
var errStranger = errors.New("is not confirmed as a member")

func generateKey() []byte {
	key := make([]byte, keySize)
	binary.BigEndian.PutUint64(key, uint64(time.Now().UnixNano()))
	rand.Read(key[8:]) // never fails
	return key
}

// sign returns a value that proves the possession of key without revealing it.
func sign(key []byte, text string) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(text)) // never fails
	return mac.Sum(nil)
}

// fingerprint returns the public name of key. It is no valid proof, because no address is empty.
func fingerprint(key []byte) []byte { return sign(key, "") }

// Key returns the current member key, which the caller should store for Config.Key. It must not be modified.
func (p *Port) Key() []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.key
}

// useKey is Key for a member connection.
func (p *Port) useKey() []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keyUsed = true
	return p.key
}

// KeyChanged returns a channel that receives a value after the result of Key has changed.
func (p *Port) KeyChanged() <-chan struct{} { return p.newKey }

// proves reports whether the dialler of conn has shown a member's certificate or the member key.
func (p *Port) proves(conn *portConn, hello *peerpb.Hello) bool {
	_, hasCertificate := conn.Conn.(*tls.Conn)
	key := p.Key()
	return hasCertificate || hmac.Equal(hello.Key, key) || hmac.Equal(hello.Proof, sign(key, p.config.Advertise))
}

// admit returns nil if the dialler may open a member connection, and may then adopt its key.
func (p *Port) admit(conn *portConn, hello *peerpb.Hello) error {
	if !conn.proven {
		if err := p.verifyDialler(conn.RemoteAddr(), hello); err != nil {
			return err
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(hello.Key) == keySize && (!p.keyUsed || bytes.Compare(hello.Key, p.key) < 0) {
		p.key, p.keyUsed = hello.Key, true
		select {
		case p.newKey <- struct{}{}:
		default:
		}
	}
	return nil
}

// verifyDialler returns nil if a dialler without the key has a trusted source address, or if the member that it claims
// to be confirms it. The first check works over a one-way link, and the second behind NAT. They run concurrently,
// because either can take longer than the dialler waits.
func (p *Port) verifyDialler(source net.Addr, hello *peerpb.Hello) error {
	ctx, cancel := context.WithTimeout(p.ctx, helloTimeout/2)
	defer cancel()
	denial := make(chan error, 1)
	go func() {
		err := p.config.CheckHost(ctx, source)
		if err == nil {
			cancel()
		}
		denial <- err
	}()
	confirmed := p.callBack(ctx, hello)
	if confirmed {
		cancel()
	}
	if err := <-denial; err != nil && !confirmed {
		return fmt.Errorf("the dialler %w by a call to its configured address, and %w", errStranger, err)
	}
	return nil
}

// callBack reports whether the server that hello names runs at its known address, and has the key in hello.
func (p *Port) callBack(ctx context.Context, hello *peerpb.Hello) bool {
	address := p.config.AddressOf(hello.From)
	if address == "" {
		return false
	}
	conn, reply, err := p.connect(ctx, kindIntroduction, address, "")
	if err != nil {
		return false
	}
	conn.Close()
	if reply.Server != hello.From {
		return false
	}
	if len(reply.KeyFingerprint) == 0 {
		// A member of 0.12.0 has no key. Whoever imitates it gains nothing, because its own port admits every host.
		return len(hello.Key) == 0
	}
	return len(hello.Key) == keySize && hmac.Equal(reply.KeyFingerprint, fingerprint(hello.Key))
}

// A provenAddr is the source address of a connection whose dialler is a member; see Port.proves. gRPC passes nothing
// else of a connection to the handlers.
type provenAddr struct{ net.Addr }

func (c *portConn) RemoteAddr() net.Addr {
	if c.proven {
		return provenAddr{c.Conn.RemoteAddr()}
	}
	return c.Conn.RemoteAddr()
}

// CheckCaller returns nil if the Introduction request with the context ctx comes from a member or a trusted host.
// Otherwise, it returns the error of Config.CheckHost.
func (p *Port) CheckCaller(ctx context.Context) error {
	caller, _ := peer.FromContext(ctx) // gRPC sets it for every request
	if _, proven := caller.Addr.(provenAddr); proven {
		return nil
	}
	return p.config.CheckHost(ctx, caller.Addr)
}
