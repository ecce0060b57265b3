package tlsconfig

import "net"

// HandshakeByte is the first byte of a TLS connection. No plaintext protocol of the daemons starts
// with it, so one port can serve both.
const HandshakeByte = 0x16

// Unread returns a connection that returns first before it reads from conn.
func Unread(conn net.Conn, first byte) net.Conn { return &prefixedConn{Conn: conn, first: first} }

type prefixedConn struct {
	net.Conn
	first    byte
	returned bool
}

func (c *prefixedConn) Read(p []byte) (int, error) {
	if c.returned || len(p) == 0 {
		return c.Conn.Read(p)
	}
	p[0] = c.first
	c.returned = true
	return 1, nil
}
