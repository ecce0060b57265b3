package httpapi

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"nsqraft/internal/server/tlsconfig"
)

// firstByteTimeout limits how long a client may wait before it sends its first byte.
const firstByteTimeout = 10 * time.Second

// OptionalTLS is like tls.NewListener, but it also accepts plaintext clients. Handlers recognize
// their requests by a nil Request.TLS. ln must limit its connections, because each one occupies a
// goroutine until its first byte arrives.
func OptionalTLS(ln net.Listener, config *tls.Config) net.Listener {
	l := &optionalTLS{
		Listener: ln,
		config:   config,
		ready:    make(chan accepted),
		closed:   make(chan struct{}),
		silent:   make(map[net.Conn]struct{}),
	}
	l.wg.Go(l.accept)
	return l
}

type optionalTLS struct {
	net.Listener
	config *tls.Config
	ready  chan accepted
	closed chan struct{}
	wg     sync.WaitGroup

	mu     sync.Mutex
	silent map[net.Conn]struct{} // connections that have sent nothing yet; nil after Close
}

// An accepted is a result of Accept.
type accepted struct {
	conn net.Conn
	err  error
}

func (l *optionalTLS) accept() {
	for {
		conn, err := l.Listener.Accept()
		if err == nil {
			l.wg.Go(func() { l.classify(conn) })
		} else if !l.deliver(accepted{err: err}) || errors.Is(err, net.ErrClosed) {
			return
		}
	}
}

// classify passes conn to Accept, with a TLS layer if the client starts a handshake.
func (l *optionalTLS) classify(conn net.Conn) {
	first, err := l.firstByte(conn)
	classified := tlsconfig.Unread(conn, first)
	if first == tlsconfig.HandshakeByte {
		classified = tls.Server(classified, l.config)
	}
	if err != nil || !l.deliver(accepted{conn: classified}) {
		conn.Close()
	}
}

func (l *optionalTLS) firstByte(conn net.Conn) (byte, error) {
	l.mu.Lock()
	if l.silent == nil {
		l.mu.Unlock()
		return 0, net.ErrClosed
	}
	l.silent[conn] = struct{}{}
	l.mu.Unlock()

	var first [1]byte
	conn.SetReadDeadline(time.Now().Add(firstByteTimeout))
	_, err := io.ReadFull(conn, first[:])
	conn.SetReadDeadline(time.Time{})

	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.silent, conn)
	return first[0], err
}

// deliver waits for Accept to take a. It returns false if the listener is closed.
func (l *optionalTLS) deliver(a accepted) bool {
	select {
	case l.ready <- a:
		return true
	case <-l.closed:
		return false
	}
}

func (l *optionalTLS) Accept() (net.Conn, error) {
	select {
	case a := <-l.ready:
		return a.conn, a.err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close closes the listener and the connections that Accept has not returned.
func (l *optionalTLS) Close() error {
	l.mu.Lock()
	silent := l.silent
	l.silent = nil
	l.mu.Unlock()
	if silent == nil {
		return net.ErrClosed
	}
	close(l.closed)
	err := l.Listener.Close()
	for conn := range silent {
		conn.Close()
	}
	l.wg.Wait()
	return err
}
