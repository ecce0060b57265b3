package httpapi

import (
	"net"
	"sync/atomic"
	"time"

	"golang.org/x/net/netutil"
)

// writeTimeout limits each write of a response, with a tolerance of 10%.
// http.Server.WriteTimeout is unsuitable, because it starts when the request arrives and a
// blocking query may take minutes.
const writeTimeout = 30 * time.Second

// Listener wraps ln for an http.Server. It accepts at most maxConns connections at a time;
// further ones wait in the backlog. If a client stops reading, a write fails after about 30 s,
// which closes the connection.
func Listener(ln net.Listener, maxConns int) net.Listener {
	return netutil.LimitListener(timedListener{ln}, maxConns)
}

type timedListener struct{ net.Listener }

func (l timedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &timedConn{Conn: conn, begun: time.Now()}, nil
}

type timedConn struct {
	net.Conn
	begun time.Time
	set   atomic.Int64 // time of the last deadline update, relative to begun; 0 if none
}

// Write extends the write deadline at most once per tenth of writeTimeout. Setting it costs as
// much as all other work that the daemon does for a small response.
func (c *timedConn) Write(p []byte) (int, error) {
	now := time.Now()
	since := now.Sub(c.begun)
	if last := c.set.Load(); last == 0 || since-time.Duration(last) > writeTimeout/10 {
		if err := c.Conn.SetWriteDeadline(now.Add(writeTimeout)); err != nil {
			return 0, err
		}
		c.set.Store(int64(since))
	}
	return c.Conn.Write(p)
}
