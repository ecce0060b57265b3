// Package listen opens nsqd's listeners on TCP ports or unix sockets, and reports their ports.
package listen

import (
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"nsqraft/internal/cli/typed"
)

// Listen listens on <host>:<port> or on the path of a unix socket. The umask determines the
// socket's mode, and closing the listener removes the socket. A stale socket left by a dead process
// is replaced. Any other existing file, including a socket in use, is an error.
func Listen(address string) (net.Listener, error) {
	network := "tcp"
	if typed.Socket(address) {
		network = "unix"
	}
	ln, err := net.Listen(network, address)
	if err != nil && network == "unix" && errors.Is(err, syscall.EADDRINUSE) && isStaleSocket(address) {
		if err := os.Remove(address); err != nil {
			return nil, fmt.Errorf("remove stale unix socket: %w", err)
		}
		ln, err = net.Listen(network, address)
	}
	return ln, err
}

// isStaleSocket reports whether path is a unix socket without a listener.
func isStaleSocket(path string) bool {
	if info, err := os.Lstat(path); err != nil || info.Mode()&os.ModeSocket == 0 {
		return false
	}
	conn, err := net.DialTimeout("unix", path, time.Second)
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// Port returns the port of a TCP address, or -1 for any other address. Upstream's /info also
// reports -1 for a unix socket.
func Port(addr net.Addr) int {
	if tcp, ok := addr.(*net.TCPAddr); ok {
		return tcp.Port
	}
	return -1
}

// BroadcastPort returns the advertised port: configured if it is set, otherwise the listening port, or 0
// if there is none.
func BroadcastPort(configured int, listening net.Addr) int {
	if configured != 0 {
		return configured
	}
	return max(Port(listening), 0)
}
