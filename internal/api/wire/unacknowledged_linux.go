package wire

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// Unacknowledged reports whether conn has written data that the peer's TCP stack has not
// acknowledged. After a read has returned io.EOF, true means that the peer closed the connection
// before that data arrived. It returns false if conn is not a socket.
func Unacknowledged(conn net.Conn) bool {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	queued := 0
	raw.Control(func(fd uintptr) { queued, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) }) // stays 0 on an error
	return queued > 0
}
