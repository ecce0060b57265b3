package tcp

import (
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit"
)

// resident returns the process's resident memory in bytes.
func resident(t *testing.T) int64 {
	t.Helper()
	testkit.Heap() // collects garbage first
	b, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		t.Skip(err)
	}
	var size, pages int64
	if _, err := fmt.Fscan(strings.NewReader(string(b)), &size, &pages); err != nil {
		t.Fatal(err)
	}
	return pages * int64(os.Getpagesize())
}

func TestIdleConnectionsUseLittleMemory(t *testing.T) {
	wantLittleMemoryPerIdleConnection(t, 400) // fits into the usual limit of 1,024 open files
}

// wantLittleMemoryPerIdleConnection opens n connections, each of which needs two file descriptors.
func wantLittleMemoryPerIdleConnection(t *testing.T, n int) {
	s := testkit.StartServer(t, func(o *options.Options) { o.ClientTimeout = time.Hour }) // the clients answer no heartbeat
	before, heapBefore := resident(t), testkit.Heap()
	conns := make([]net.Conn, n)
	errs := make(chan error, 8)
	for w := range cap(errs) {
		go func() {
			for i := w; i < n; i += cap(errs) {
				c, err := net.Dial("tcp", s.TCPAddr().String())
				if err != nil {
					errs <- fmt.Errorf("connection %d: %w", i, err)
					return
				}
				conns[i] = c
				if _, err := io.WriteString(c, "  V2NOP\n"); err != nil {
					errs <- err
					return
				}
			}
			errs <- nil
		}()
	}
	for range cap(errs) {
		if err := <-errs; err != nil {
			t.Fatal(err)
		}
	}
	defer func() {
		for _, c := range conns {
			if c != nil {
				c.Close()
			}
		}
		testkit.Eventually(t, "all clients have disconnected", func() bool { return serverOf(s.TCP).clients.len() <= 1 })
	}()
	testkit.Eventually(t, "all are connected", func() bool { return serverOf(s.TCP).clients.len() == n })
	// The resident size is only logged, because it depends on earlier tests and on the race detector.
	per := (testkit.Heap() - heapBefore) / int64(n)
	t.Logf("%d idle connections: with the client's side %d bytes each on the heap, %d resident", n, per, (resident(t)-before)/int64(n))
	if per > protocol.ReadBuffer+4<<10 {
		t.Errorf("an idle connection uses %d bytes, want at most %d", per, protocol.ReadBuffer+4<<10)
	}
	// Other clients are still served.
	p := testkit.Dial(t, s, testkit.Pub("t#ephemeral", "m"))
	p.Want("OK")
}
