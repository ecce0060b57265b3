package nsqtest

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// firstSimulatedPort is the first port that a loopback assigns. It is below the ephemeral ports.
const firstSimulatedPort = 20001

// A loopback is the simulated interface 127.0.0.1 of one test.
type loopback struct {
	process  *Process
	client   *http.Client
	assigned atomic.Int32 // number of assigned ports
}

// loopbacks maps the testing.TB of each running simulated test to its *loopback.
var loopbacks sync.Map

// Simulate runs test in a testing/synctest bubble with its own simulated loopback interface, so that
// no timeout depends on the speed of the machine. Files are real.
//
// Listen, Dial, Serve, HTTPClient, FreeAddress and the packages lookupdtest and nsqdtest use that
// interface when they receive test's argument. For any other test, they use real sockets.
//
// The clock stops while a goroutine waits for a real socket, pipe or terminal, so test cannot use
// go-nsq. It also cannot call t.Run or t.Parallel.
func Simulate(t *testing.T, test func(*testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		l := &loopback{process: NewNetwork().NewProcess("127.0.0.1")}
		l.client = &http.Client{Transport: &http.Transport{
			DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return l.dial(ctx, address) },
		}}
		loopbacks.Store(t, l)
		t.Cleanup(func() {
			l.process.Exit(false)
			time.Sleep(Timeout) // the clock stops with the test, so sleeping goroutines must finish first
			loopbacks.Delete(t)
		})
		test(t)
	})
}

// loopbackOf returns nil unless Simulate runs t.
func loopbackOf(t testing.TB) *loopback {
	stored, _ := loopbacks.Load(t)
	l, _ := stored.(*loopback)
	return l
}

// Simulated reports whether Simulate runs t.
func Simulated(t testing.TB) bool { return loopbackOf(t) != nil }

func (l *loopback) freeAddress() string {
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(firstSimulatedPort-1+int(l.assigned.Add(1))))
}

func (l *loopback) dial(ctx context.Context, address string) (net.Conn, error) {
	if host, port, _ := net.SplitHostPort(address); host == "localhost" {
		address = net.JoinHostPort("127.0.0.1", port)
	}
	c, err := l.process.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return &clientConn{conn: c.(*conn)}, nil
}

// A clientConn accepts one write after its peer has closed, as TCP does until the reset arrives. A client
// can therefore still read why the server closed, such as a TLS alert.
type clientConn struct {
	*conn
	reset atomic.Bool
}

func (c *clientConn) Write(p []byte) (int, error) {
	n, err := c.conn.Write(p)
	if errors.Is(err, syscall.EPIPE) && !c.reset.Swap(true) {
		return len(p), nil
	}
	return n, err
}

// Listen returns the function with which t opens TCP ports. Port 0 selects a free port.
func Listen(t testing.TB) func(address string) (net.Listener, error) {
	l := loopbackOf(t)
	if l == nil {
		return func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	return func(address string) (net.Listener, error) {
		if _, port, _ := net.SplitHostPort(address); port == "0" {
			address = l.freeAddress()
		}
		return l.process.Listen(address)
	}
}

// Dial returns the function with which t opens TCP connections.
func Dial(t testing.TB) func(ctx context.Context, address string) (net.Conn, error) {
	if l := loopbackOf(t); l != nil {
		return l.dial
	}
	return func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
}

// HTTPClient returns a client for the servers of t. It has no timeout.
func HTTPClient(t testing.TB) *http.Client {
	if l := loopbackOf(t); l != nil {
		return l.client
	}
	return http.DefaultClient
}

// NewServer is like httptest.NewUnstartedServer. The server closes at the end of the test at the latest.
func NewServer(t testing.TB, handler http.Handler) *httptest.Server {
	t.Helper()
	listener, err := Listen(t)("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	t.Cleanup(server.Close)
	return server
}

// Serve is like NewServer, but also starts the server.
func Serve(t testing.TB, handler http.Handler) *httptest.Server {
	t.Helper()
	server := NewServer(t, handler)
	server.Start()
	return server
}
