// Package ports reserves TCP ports on 127.0.0.1. A port stays reserved while its server is
// down, so that no other user of this package takes it.
package ports

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// Free returns an unused address such as "127.0.0.1:20001". No later call in this process
// returns it again, and no other process gets it until this one exits. If all blocks are
// reserved, Free falls back to cycling through the unused ports of the same range, without
// that guarantee.
func Free() (addr string, err error) { return shared.free() }

// shared is below the ephemeral port range that systems use for outgoing connections.
var shared = source{first: 20000, blocks: 40, size: 200}

// A source allocates ports in blocks. A process reserves a block by listening on its first
// port, and keeps the block until it exits.
type source struct {
	first, blocks, size int

	mu        sync.Mutex
	guards    []net.Listener // stay open until the process exits
	next, end int            // unallocated range of the newest block
	turn      int            // position of the fallback scan in any; 0 before the first scan
}

func (s *source) free() (addr string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.next < s.end || s.openBlock() {
		addr = at(s.next)
		s.next++
		if !taken(addr) {
			return addr, nil
		}
	}
	return s.any()
}

// openBlock reserves an unreserved block and reports whether it found one.
func (s *source) openBlock() bool {
	begin := rand.IntN(s.blocks)
	for i := range s.blocks {
		first := s.first + (begin+i)%s.blocks*s.size
		if guard, err := net.Listen("tcp", at(first)); err == nil {
			s.guards = append(s.guards, guard)
			s.next, s.end = first+1, first+s.size
			return true
		}
	}
	return false
}

func (s *source) any() (addr string, err error) {
	n := s.blocks * s.size
	if s.turn == 0 {
		s.turn = rand.IntN(n)
	}
	for range n {
		s.turn++
		if s.turn%s.size == 0 {
			continue // a guard
		}
		addr = at(s.first + s.turn%n)
		if !taken(addr) {
			return addr, nil
		}
	}
	return "", fmt.Errorf("no port from %d to %d is free on 127.0.0.1", s.first, s.first+n-1)
}

// taken reports whether addr may be in use. It dials instead of listening, because a
// concurrently forked child process would inherit the listener until it calls exec.
func taken(addr string) bool {
	conn, err := net.DialTimeout("tcp", addr, time.Second)
	if err == nil {
		conn.Close()
	}
	return !errors.Is(err, syscall.ECONNREFUSED)
}

func at(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
