//go:build !race

package tcp

import (
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// maxRawTransfer bounds the bytes of a raw system call, during which the runtime cannot preempt the thread.
const maxRawTransfer = 64 << 10

// A socket reads and writes a connection with less CPU time per call than net.Conn.
//
// The runtime prepares for every ordinary system call to block: it wakes its monitor thread, which may hand
// the processor to another thread. These sockets never block, so raw calls are safe. They also bypass the
// file layer of the kernel.
//
// One read and one tryWrite may run concurrently.
type socket struct {
	conn    net.Conn
	raw     syscall.RawConn // nil unless conn is a plain socket
	in, out transfer

	// These closures are created once, because each would be allocated for every call.
	receive func(fd uintptr) bool
	send    func(fd uintptr)
}

// A transfer holds the argument and the results of one system call.
type transfer struct {
	buffer []byte
	n      int
	errno  syscall.Errno
}

// run calls recvfrom or sendto without an address. The buffer must not be empty.
func (t *transfer) run(call, fd, flags uintptr) {
	for t.errno = unix.EINTR; t.errno == unix.EINTR; {
		var n uintptr
		n, _, t.errno = unix.RawSyscall6(call, fd, uintptr(unsafe.Pointer(&t.buffer[0])), uintptr(len(t.buffer)), flags|unix.MSG_DONTWAIT, 0, 0)
		t.n = max(0, int(n))
	}
}

func newSocket(conn net.Conn) *socket {
	s := &socket{conn: conn}
	switch plain := conn.(type) { // a wrapper may expose the descriptor, but must see all data
	case *net.TCPConn:
		s.raw, _ = plain.SyscallConn() // nil after an error
	case *net.UnixConn:
		s.raw, _ = plain.SyscallConn()
	}
	s.receive = func(fd uintptr) bool {
		s.in.run(unix.SYS_RECVFROM, fd, 0)
		return s.in.errno != unix.EAGAIN
	}
	s.send = func(fd uintptr) { s.out.run(unix.SYS_SENDTO, fd, unix.MSG_NOSIGNAL) }
	return s
}

// read is like net.Conn.Read.
func (s *socket) read(p []byte) (int, error) {
	if s.raw == nil || len(p) == 0 || len(p) > maxRawTransfer {
		return s.conn.Read(p)
	}
	s.in.buffer = p
	err := s.raw.Read(s.receive)
	s.in.buffer = nil
	switch {
	case err != nil:
		if op, ok := err.(*net.OpError); ok { //nolint:errorlint // RawConn returns it unwrapped
			op.Op = "read"
		}
		return 0, err
	case s.in.errno != 0:
		return 0, s.failure("read", s.in.errno)
	case s.in.n == 0:
		return 0, io.EOF
	}
	return s.in.n, nil
}

// tryWrite writes the part of p that needs no wait, which may be none. It ignores the write deadline.
func (s *socket) tryWrite(p []byte) (int, error) {
	if s.raw == nil || len(p) == 0 || len(p) > maxRawTransfer {
		return 0, nil
	}
	s.out.buffer = p
	err := s.raw.Control(s.send)
	s.out.buffer = nil
	switch {
	case err != nil:
		return 0, err
	case s.out.errno != 0 && s.out.errno != unix.EAGAIN:
		return 0, s.failure("write", s.out.errno)
	}
	return s.out.n, nil
}

// failure returns the error that net.Conn would return for errno.
func (s *socket) failure(op string, errno syscall.Errno) error {
	local := s.conn.LocalAddr()
	return &net.OpError{Op: op, Net: local.Network(), Source: local, Addr: s.conn.RemoteAddr(), Err: os.NewSyscallError(op, errno)}
}
