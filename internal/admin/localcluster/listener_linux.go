package localcluster

import (
	"net"
	"syscall"
)

// stopListening makes the port of ln refuse connections at once. Close alone does not, while a
// concurrently forked child still has a copy of the socket, which it keeps until it calls exec.
func stopListening(ln net.Listener) {
	if socket, ok := ln.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			raw.Control(func(fd uintptr) { syscall.Shutdown(int(fd), syscall.SHUT_RDWR) }) // fails only if the listener is closed
		}
	}
}
