//go:build !linux || race

package tcp

import "net"

// A socket only forwards to its connection. The race detector needs this too, because it learns the order
// of events from ordinary reads and writes.
type socket struct{ conn net.Conn }

func newSocket(conn net.Conn) *socket { return &socket{conn} }

// read is like net.Conn.Read.
func (s *socket) read(p []byte) (int, error) { return s.conn.Read(p) }

// tryWrite writes the part of p that needs no wait, which here is always none.
func (*socket) tryWrite([]byte) (int, error) { return 0, nil }
