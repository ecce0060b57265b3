package host

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
	"sync/atomic"
	"syscall"
)

// firstPort and ports define the range of ports for tests. It lies below Linux's ephemeral ports
// and above the range that nsqctl and nsqdrill use, so that the port of a stopped process is still
// free when the process restarts.
const firstPort, ports = 30000, 2700

var lastPort atomic.Uint32

func init() { lastPort.Store(rand.Uint32N(ports)) }

// ReserveAddress returns a loopback TCP address at which nothing listens. No caller in any process
// is given the same address until the reservation is closed or this process exits.
func ReserveAddress() (addr string, reservation io.Closer, err error) {
	for range ports {
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(int(firstPort+lastPort.Add(1)%ports)))
		// The UDP port of the same number serves as the lock, and leaves the TCP port free.
		lock, err := net.ListenPacket("udp", addr)
		if errors.Is(err, syscall.EADDRINUSE) {
			continue
		}
		if err != nil {
			return "", nil, fmt.Errorf("reserve a port: %w", err)
		}
		// Probe by connecting. A child that is being started would briefly inherit a listener.
		conn, err := net.Dial("tcp", addr)
		if errors.Is(err, syscall.ECONNREFUSED) {
			return addr, lock, nil
		}
		if err == nil {
			conn.Close()
		}
		lock.Close()
	}
	return "", nil, errors.New("no free port on 127.0.0.1")
}

// FreeAddress returns a loopback address at which nothing listens, and a different one on the
// next call. It does not reserve the address against other processes.
func FreeAddress() (string, error) {
	addr, reservation, err := ReserveAddress()
	if err != nil {
		return "", err
	}
	return addr, reservation.Close()
}
