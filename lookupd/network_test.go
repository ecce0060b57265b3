package lookupd

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/lookupdenv"
	"nsqraft/internal/testing/nsqtest"
)

// A loopback is the in-memory network of the single host 127.0.0.1. Its servers run in a synctest
// bubble, where no timeout expires because the machine is slow.
type loopback struct {
	network *nsqtest.Network
	ports   int // number of addresses that freeAddress has returned
}

func newLoopback() *loopback { return &loopback{network: nsqtest.NewNetwork()} }

func (l *loopback) freeAddress() string {
	l.ports++
	return fmt.Sprint("127.0.0.1:", 5000+l.ports)
}

// listen selects a free address for port 0.
func (l *loopback) listen(address string) (net.Listener, error) {
	if strings.HasSuffix(address, ":0") {
		address = l.freeAddress()
	}
	return l.network.Listen(address)
}

func (l *loopback) dial(ctx context.Context, address string) (net.Conn, error) {
	return l.network.Dial(ctx, "127.0.0.1", address)
}

// dialTLS connects and completes the handshake.
func (l *loopback) dialTLS(address net.Addr, config *tls.Config) (*tls.Conn, error) {
	raw, err := l.dial(context.Background(), address.String())
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, config)
	if err := conn.Handshake(); err != nil {
		raw.Close()
		return nil, err
	}
	return conn, nil
}

// transport returns an HTTP transport that opens a connection for each request. config may be nil.
func (l *loopback) transport(config *tls.Config) *http.Transport {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return l.dial(ctx, address) }
	return &http.Transport{DialContext: dial, TLSClientConfig: config, DisableKeepAlives: true}
}

// get sends a GET request in plaintext.
func (l *loopback) get(url string) (*http.Response, error) {
	return (&http.Client{Transport: l.transport(nil)}).Get(url)
}

// open starts a server that runs until the test ends.
func (l *loopback) open(t *testing.T, o *Options, log *nsqtest.Output) *Server {
	t.Helper()
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	srv := NewInEnv(o, hclog.New(&hclog.LoggerOptions{Output: log}), lookupdenv.Env{Listen: l.listen, Dial: l.dial})
	if err := srv.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { srv.Close() })
	return srv
}
