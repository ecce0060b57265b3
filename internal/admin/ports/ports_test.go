package ports

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"testing"
)

// smallSource returns a source with a port range that no other test uses.
func smallSource() *source { return &source{first: 19000, blocks: 20, size: 10} }

const portsPerClient = 15 // more than one block

// With PORTS_TEST_PRINT set, the test binary acts as another process: it prints the addresses that
// it reserves, and holds them until its input is closed.
func TestMain(m *testing.M) {
	if os.Getenv("PORTS_TEST_PRINT") == "" {
		os.Exit(m.Run())
	}
	s := smallSource()
	for range portsPerClient {
		addr, err := s.free()
		if err != nil {
			addr = err.Error()
		}
		fmt.Println(addr)
	}
	bufio.NewReader(os.Stdin).ReadByte()
	runtime.KeepAlive(s)
}

func TestNoPortIsReservedTwice(t *testing.T) {
	owner := make(map[string]string)
	for i := range 3 {
		name := fmt.Sprint("process ", i)
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), "PORTS_TEST_PRINT=yes")
		in, err := cmd.StdinPipe()
		must(t, err)
		out, err := cmd.StdoutPipe()
		must(t, err)
		must(t, cmd.Start())
		defer cmd.Wait()
		defer in.Close()
		lines := bufio.NewScanner(out)
		for range portsPerClient {
			if !lines.Scan() {
				t.Fatalf("%s stopped printing addresses: %v", name, lines.Err())
			}
			claim(t, owner, lines.Text(), name)
		}
	}
	s := smallSource()
	defer s.close()
	var mu sync.Mutex
	var clients sync.WaitGroup
	for range 3 {
		clients.Go(func() {
			for range portsPerClient {
				addr, err := s.free()
				mu.Lock()
				if err != nil {
					t.Error(err)
				}
				claim(t, owner, addr, "this process")
				mu.Unlock()
			}
		})
	}
	clients.Wait()
}

func claim(t *testing.T, owner map[string]string, addr, name string) {
	t.Helper()
	if !strings.HasPrefix(addr, "127.0.0.1:19") {
		t.Errorf("%s got %q, want a port of the test's range", name, addr)
	}
	if other, ok := owner[addr]; ok {
		t.Errorf("%s was assigned to both %s and %s", addr, other, name)
	}
	owner[addr] = name
}

// Ports that are in use are skipped. When all blocks are reserved, single ports are still assigned
// until none is free.
func TestPortsInUseAreSkipped(t *testing.T) {
	s := smallSource()
	defer s.close()
	first, err := s.free()
	must(t, err)
	taken, err := net.Listen("tcp", at(s.next))
	must(t, err)
	defer taken.Close()
	if addr, err := s.free(); err != nil || addr == first || addr == taken.Addr().String() {
		t.Errorf("after %s, with %s in use: got %q, %v; want a third address", first, taken.Addr(), addr, err)
	}

	others := smallSource()
	defer others.close()
	for others.openBlock() {
	}
	held := 0
	for {
		addr, err := s.free()
		if err != nil {
			if want := "no port from 19000 to 19199 is free on 127.0.0.1"; err.Error() != want {
				t.Errorf("with no free port: %v, want %q", err, want)
			}
			break
		}
		l, err := net.Listen("tcp", addr)
		must(t, err)
		defer l.Close()
		held++
	}
	// The upper bound excludes the first port of each block and the port that the test occupies.
	// Other listeners on this machine may lower the count.
	if most := s.blocks*(s.size-1) - 1; held == 0 || held > most {
		t.Errorf("%d ports were assigned, want 1 to %d", held, most)
	}
}

// close releases the source's blocks, as a process exit does.
func (s *source) close() {
	for _, guard := range s.guards {
		guard.Close()
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
