package clusterinfo

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"nsqraft/internal/testing/nsqtest"
)

// inContainer returns a Client that has read the listings. network returns the test server behind an address,
// or "" to refuse the connection.
func inContainer(t *testing.T, config *tls.Config, network func(string) string, listings ...string) *Client {
	t.Helper()
	lookupd := serve(t, daemon{"/nodes": `{"producers":[` + strings.Join(listings, ",") + `]}`})
	c := NewClient(Options{ConnectTimeout: testTimeout, RequestTimeout: testTimeout, UseOrigins: true, TLS: config,
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			if address != lookupd {
				address = network(address)
			}
			if address == "" {
				return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
			}
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}})
	if _, err := c.Producers(t.Context(), []string{lookupd}); err != nil {
		t.Fatal(err)
	}
	return c
}

func loopbackListing(hostname, from string, port int) string {
	return fmt.Sprintf(`{"broadcast_address":"localhost","hostname":%q,"remote_address":"%s:50000","tcp_port":%d,"http_port":%d}`, hostname, from, port-1, port)
}

// loopbackNSQD returns an nsqd that reports label as its version.
func loopbackNSQD(label, hostname string, port int) daemon {
	return daemon{
		"/info":                       fmt.Sprintf(`{"version":%q,"broadcast_address":"localhost","hostname":%q,"tcp_port":4150}`, label, hostname),
		"/config/broadcast_http_port": fmt.Sprint(port),
	}
}

func TestLoopbackAddressLeadsOnlyToTheRegisteredNSQD(t *testing.T) {
	right, other := serve(t, loopbackNSQD("right", "a", 4251)), serve(t, loopbackNSQD("wrong", "b", 4251))
	neighbour, web := serve(t, loopbackNSQD("wrong", "a", 4151)), serve(t, http.NotFoundHandler())
	for _, tt := range []struct {
		name    string
		network map[string]string
		found   bool
	}{
		{"on the host", map[string]string{"localhost:4251": right, "192.0.2.1:4251": neighbour}, true},
		{"in another container", map[string]string{"192.0.2.1:4251": right}, true},
		{"a published port", map[string]string{"192.0.2.1:4151": right}, true},
		{"another nsqd on loopback", map[string]string{"localhost:4251": other, "192.0.2.1:4251": right}, true},
		{"a web server on loopback", map[string]string{"localhost:4251": web, "192.0.2.1:4251": right}, true},
		{"only other nsqds", map[string]string{"localhost:4251": other, "192.0.2.1:4251": other, "192.0.2.1:4151": neighbour}, false},
		{"another network", nil, false},
	} {
		c := inContainer(t, nil, func(a string) string { return tt.network[a] }, loopbackListing("a", "192.0.2.1", 4251))
		if tt.found {
			if got, err := c.Version(t.Context(), "localhost:4251"); got != "right" {
				t.Errorf("%s: reached %q, %v", tt.name, got, err)
			}
		} else if err := c.Drain(t.Context(), "localhost:4251"); !errors.As(err, new(*LoopbackError)) || errors.Is(err, ErrUnknownOutcome) {
			t.Errorf("%s: got %v, want a LoopbackError without an effect", tt.name, err)
		}
	}
}

func TestSharedLoopbackAddressHasNoOrigin(t *testing.T) {
	network := map[string]string{"192.0.2.1:4151": serve(t, loopbackNSQD("a", "a", 4151)), "192.0.2.2:4151": serve(t, loopbackNSQD("b", "b", 4151))}
	c := inContainer(t, nil, func(a string) string { return network[a] }, loopbackListing("a", "192.0.2.1", 4151), loopbackListing("b", "192.0.2.2", 4151))
	if got, err := c.Version(t.Context(), "localhost:4151"); err == nil {
		t.Errorf("reached nsqd %s, although the address is ambiguous", got)
	}
}

func TestReusedOriginReceivesNoRequest(t *testing.T) {
	var holder atomic.Pointer[string]
	first := httptest.NewServer(loopbackNSQD("a", "a", 4151))
	holder.Store(new(first.Listener.Addr().String()))
	c := inContainer(t, nil, func(a string) string { return map[string]string{"192.0.2.1:4151": *holder.Load()}[a] }, loopbackListing("a", "192.0.2.1", 4151))
	if _, err := c.Version(t.Context(), "localhost:4151"); err != nil {
		t.Error(err)
	}

	first.Close()
	holder.Store(new(serve(t, loopbackNSQD("b", "b", 4251))))
	if got, err := c.Version(t.Context(), "localhost:4151"); err == nil {
		t.Errorf("reached nsqd %s at the IP address of a stopped container", got)
	}
}

// All nsqds have the HTTPS address localhost:4152. A TLS server also stands in for each TCP port.
func TestOriginNeedsACertificateForTheAdvertisedName(t *testing.T) {
	ca, network := nsqtest.NewAuthority(t), make(map[string]string)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	names := []string{"localhost", "localhost", "other.example.com"}
	var listings []string
	for i, name := range names {
		host, port := fmt.Sprint("192.0.2.", i+1), 4251+100*i
		ca.Leaf(host, func(c *x509.Certificate) { c.DNSNames, c.IPAddresses = []string{name}, []net.IP{net.ParseIP(host)} })
		config.RootCAs.AddCert(ca.Pair(host).Leaf)
		secure := httptest.NewUnstartedServer(loopbackNSQD(host, host, port))
		secure.TLS = &tls.Config{Certificates: []tls.Certificate{ca.Pair(host)}}
		secure.Config.ErrorLog = log.New(t.Output(), "", 0)
		secure.StartTLS()
		t.Cleanup(secure.Close)
		network[host+":4151"] = serve(t, daemon{"/info": `403 {"https_port":4152}`})
		network[host+":4150"], network[host+":4152"] = secure.Listener.Addr().String(), secure.Listener.Addr().String()
		listings = append(listings, loopbackListing(host, host, port))
	}
	c := inContainer(t, config, func(a string) string { return network[a] }, listings...)

	for address, want := range map[string]string{"localhost:4251": "192.0.2.1", "localhost:4351": "192.0.2.2"} {
		if got, err := c.Version(t.Context(), address); got != want {
			t.Errorf("%s: reached %q, %v; want %s", address, got, err, want)
		}
	}
	if _, err := c.Version(t.Context(), "localhost:4451"); !errors.As(err, new(x509.HostnameError)) {
		t.Errorf("with a certificate for the origin alone: got %v, want a host name error", err)
	}

	address, release, err := c.Tunnel(t.Context(), "localhost:4350")
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	conn, err := tls.Dial("tcp", address, config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got := conn.ConnectionState().PeerCertificates[0].IPAddresses[0].String(); got != "192.0.2.2" {
		t.Errorf("the tunnel leads to %s, want 192.0.2.2", got)
	}
}
