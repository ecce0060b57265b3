package session

import (
	"net"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd/internal/security"
)

// socketPair returns both ends of a TCP connection on loopback, for use in a synctest bubble. The
// bubble's clock stands still while a goroutine waits for a socket. If sharedWithTLS is set, the
// listener also accepts TLS. For idle, see untimedConn.
func socketPair(t *testing.T, sharedWithTLS bool, idle time.Duration) (dialed *net.TCPConn, accepted net.Conn) {
	t.Helper()
	socket, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	var ln net.Listener = untimedListener{socket, idle}
	if sharedWithTLS {
		ca := nsqtest.NewAuthority(t)
		ca.Leaf("lookup1")
		certificates, err := security.LoadCertificates(ca.File("lookup1.pem"), ca.File("lookup1.key"), "")
		if err != nil {
			t.Fatal(err)
		}
		ln = certificates.Listener(ln, false, nil)
	}
	if dialed, err = net.DialTCP("tcp", nil, socket.Addr().(*net.TCPAddr)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dialed.Close() })
	dialed.SetDeadline(time.Now().Add(nsqtest.Timeout))
	if accepted, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted.Close() })
	return dialed, accepted
}

// An untimedListener accepts untimedConns.
type untimedListener struct {
	*net.TCPListener
	idle time.Duration
}

func (l untimedListener) Accept() (net.Conn, error) {
	conn, err := l.AcceptTCP()
	if err != nil {
		return nil, err
	}
	return untimedConn{conn, l.idle}, nil
}

// An untimedConn ignores deadlines, which a socket measures with the real clock even in a bubble.
type untimedConn struct {
	*net.TCPConn
	idle time.Duration // simulated time that passes before Read reports the peer's close
}

func (untimedConn) SetDeadline(time.Time) error      { return nil }
func (untimedConn) SetReadDeadline(time.Time) error  { return nil }
func (untimedConn) SetWriteDeadline(time.Time) error { return nil }

func (c untimedConn) Read(p []byte) (int, error) {
	n, err := c.TCPConn.Read(p)
	if err != nil {
		time.Sleep(c.idle)
	}
	return n, err
}
