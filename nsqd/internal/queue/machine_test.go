package queue

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/nsqdenv"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/nsqd/internal/iolock"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// simulate runs a parallel test whose daemons are on a machine. It uses simulated time, so that no timeout expires by
// accident. Without the build tag "invariants" it uses the real clock, because the locks of package iolock would then
// stop a simulated one.
func simulate(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Parallel()
	runSimulated(t, test)
}

// simulateSubtest is simulate in a new subtest.
func simulateSubtest(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { simulate(t, test) })
}

// simulateEach is simulate with a subtest for each case. The subtests run at the same time, regardless of -parallel,
// because on the real clock they mostly wait.
func simulateEach[T any](t *testing.T, cases map[string]T, test func(*testing.T, T)) {
	t.Parallel()
	var all sync.WaitGroup
	for name, c := range cases {
		all.Go(func() {
			t.Run(name, func(t *testing.T) { runSimulated(t, func(t *testing.T) { test(t, c) }) })
		})
	}
	all.Wait()
}

func runSimulated(t *testing.T, test func(*testing.T)) {
	if !iolock.WaitsOnChannels {
		test(t)
		return
	}
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // net/http lets a dial outlive its request
		test(t)
	})
}

// A machine runs daemons and their clients on the loopback address of a simulated network.
type machine struct {
	t       testing.TB
	process *nsqtest.Process
	ports   atomic.Int32 // the number of ports that newAddress has assigned
	client  *http.Client
}

const loopback = "127.0.0.1"

func newMachine(t testing.TB) *machine {
	m := &machine{t: t, process: nsqtest.NewNetwork().NewProcess(loopback)}
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return m.process.Dial(ctx, address) }
	m.client = &http.Client{Transport: &http.Transport{DialContext: dial}}
	t.Cleanup(func() { m.process.Exit(false) })
	return m
}

// newAddress returns an address that no listener has used.
func (m *machine) newAddress() string {
	const firstPort = 10_000
	return net.JoinHostPort(loopback, strconv.Itoa(firstPort+int(m.ports.Add(1))))
}

func (m *machine) listen(address string) (net.Listener, error) {
	if strings.HasSuffix(address, ":0") {
		address = m.newAddress()
	}
	return m.process.Listen(address)
}

// connect returns a connection that has sent nothing.
func (m *machine) connect(address string) net.Conn {
	m.t.Helper()
	conn, err := m.process.Dial(m.t.Context(), address)
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { conn.Close() })
	return conn
}

// newNSQD returns a server that is not open yet.
func (m *machine) newNSQD(o *options.Options, log hclog.Logger) *testServer {
	m.t.Helper()
	o.HTTPSAddress = "" // nsqd opens that port only on the real network
	if err := o.Validate(); err != nil {
		m.t.Fatal(err)
	}
	if iolock.WaitsOnChannels {
		// IDs come from the clock, and run ahead of a simulated one. A restart must take time, or it would reuse them.
		time.Sleep(20 * time.Millisecond)
	}

	s := withBroker(testkit.NewOn(diskOf(m.t), o, log, nsqdenv.Env{Hostname: "machine", Listen: m.listen, Dial: m.process.Dial}))
	s.machine = m
	return s
}

// openNSQD opens a server that the end of the test closes.
func (m *machine) openNSQD(o *options.Options, log hclog.Logger) *testServer {
	m.t.Helper()
	s := m.newNSQD(o, log)
	if err := s.Open(); err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() {
		if err := s.Close(); err != nil {
			m.t.Error(err)
		}
	})
	return s
}

// dial connects to a server on a machine, and sends the protocol magic and the commands.
func (s *testServer) dial(commands ...string) *testkit.Peer {
	s.machine.t.Helper()
	conn := s.machine.connect(s.TCPAddr().String())
	p := &testkit.Peer{T: s.machine.t, Conn: conn, Reader: bufio.NewReader(conn), Timeout: nsqtest.Timeout}
	p.Send("  V2" + strings.Join(commands, ""))
	return p
}

// httpClient returns a client of the HTTP port of a server on a machine.
func (s *testServer) httpClient() *testkit.HTTPClient {
	return &testkit.HTTPClient{T: s.machine.t, Base: "http://" + s.HTTPAddr().String(), Client: s.machine.client}
}

// A testLookupd is a standalone nsqlookupd on a machine.
type testLookupd struct {
	*lookupdtest.Lookupd
	machine *machine
}

func (m *machine) startLookupd() *testLookupd {
	m.t.Helper()
	return &testLookupd{lookupdtest.StartOn(m.t, m.listen, m.newAddress(), m.newAddress()), m}
}

// reopen starts the closed nsqlookupd again, with an empty registry.
func (l *testLookupd) reopen() {
	l.machine.t.Helper()
	l.Lookupd = lookupdtest.StartOn(l.machine.t, l.machine.listen, l.TCP, l.HTTP)
}
