package nsqd

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/testkit"
)

// tlsPorts connect to each TLS port up to the handshake, and return a request that makes nsqd close the connection.
var tlsPorts = map[string]func(*testing.T, *Server) (conn net.Conn, request string){
	"TCP": func(t *testing.T, s *Server) (net.Conn, string) {
		const body = `{"feature_negotiation":true,"tls_v1":true}`
		conn := dialPort(t, s.TCPAddr())
		fmt.Fprintf(conn, "  V2IDENTIFY\n\x00\x00\x00%c%s", len(body), body)
		var size [4]byte
		if _, err := io.ReadFull(conn, size[:]); err != nil {
			t.Fatal(err)
		}
		io.CopyN(io.Discard, conn, int64(size[2])<<8|int64(size[3]))
		return conn, "QUIT\n"
	},
	"HTTPS": func(t *testing.T, s *Server) (net.Conn, string) {
		return dialPort(t, s.HTTPSAddr()), "GET /ping HTTP/1.0\r\n\r\n"
	},
}

func dialPort(t *testing.T, addr net.Addr) net.Conn {
	conn, err := net.Dial("tcp", addr.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// awaitRefused waits until /stats lists exactly the given refusals, as "[{NAME REASON VERIFIED} ...]".
func awaitRefused(t *testing.T, s *Server, want string) {
	t.Helper()
	testkit.Eventually(t, "the refused clients are "+want, func() bool {
		var stats struct {
			Access struct {
				Refused []struct {
					Name, Reason string
					Verified     bool
				}
			} `json:"client_access"`
		}
		text, err := json.Marshal(s.Stats(StatsFilter{}))
		return err == nil && json.Unmarshal(text, &stats) == nil && fmt.Sprint(stats.Access.Refused) == want
	})
}

func TestEachTLSPortRecordsClientCertificates(t *testing.T) {
	for port, dial := range tlsPorts {
		t.Run(port, func(t *testing.T) {
			t.Parallel()
			s, ca := testkit.OpenSecured(t, func(o *Options) { o.TLSClientAuthPolicy = "require-verify" })
			server, foreign := s.API.(*Server), nsqtest.NewAuthority(t)
			expire := func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) }
			ca.Leaf("old", expire)
			foreign.Leaf("publisher", expire)
			ca.Leaf("lost")
			ca.Revoke("lost")
			if err := server.Reload(); err != nil {
				t.Fatal(err)
			}

			probe, _ := dial(t, server)
			probe.Close()
			for _, pair := range []tls.Certificate{ca.Pair("publisher"), ca.Pair("old"), ca.Pair("lost"), foreign.Pair("publisher")} {
				conn, request := dial(t, server)
				secure := tls.Client(conn, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}})
				io.WriteString(secure, request)
				io.Copy(io.Discard, secure)
				conn.Close()
			}
			awaitRefused(t, server, "[{lost revoked true} {old expired true} {publisher unknown_ca false}]")

			metrics := testkit.HTTPSClient(t, s, testkit.Presenting(ca, "viewer")).Call("GET /metrics", nil)
			want := fmt.Sprintf(`nsqd_client_certificate_expiry_timestamp_seconds{certificate="newest",client="publisher"} %v`, float64(ca.Pair("publisher").Leaf.NotAfter.Unix()))
			if !strings.Contains(metrics, want) || strings.Contains(metrics, `nsqd_client_refused{client="publisher"`) {
				t.Errorf("want %s, and no refusal of that client, in\n%s", want, metrics)
			}
		})
	}
}

func TestPublishWithoutTheRoleIsRecorded(t *testing.T) {
	t.Parallel()
	s, ca := testkit.OpenSecured(t, nil)
	testkit.NewHTTPClient(t, s).Call("POST /pub?topic=t", strings.NewReader("1"))
	for _, name := range []string{"public", "publisher", "viewer"} {
		testkit.HTTPSClient(t, s, testkit.Presenting(ca, name)).Call("POST /pub?topic=t", strings.NewReader("1"))
	}
	awaitRefused(t, s.API.(*Server), "[{ publish_denied false} {public publish_denied true} {viewer publish_denied true}]")
}

func TestReloadKeepsTheBroadcastAddress(t *testing.T) {
	for _, tt := range []struct {
		broadcast, renewedFor string
		refused               bool
	}{
		{"nsq1.example.com", "queue1.example.com", true},
		{"127.0.0.1", "nsq1.example.com", true},
		{"nsq1.example.com", "NSQ1.example.com", false},
		{"nsq1.example.com", "*.example.com", false},
		{"never.included", "queue1.example.com", false},
	} {
		ca := nsqtest.NewAuthority(t)
		ca.Leaf("nsqd", func(c *x509.Certificate) {
			c.DNSNames, c.IPAddresses = []string{"nsq1.example.com"}, nil
			if ip := net.ParseIP(tt.broadcast); ip != nil {
				c.IPAddresses = []net.IP{ip}
			}
		})
		certs := load(t, ca, func(o *Options) { o.BroadcastAddress = tt.broadcast })
		before := certs.Current()

		ca.Leaf("nsqd", func(c *x509.Certificate) { c.DNSNames, c.IPAddresses = []string{tt.renewedFor}, nil })
		err := certs.Reload()
		if kept := certs.Current() == before; kept != tt.refused || kept != strings.Contains(fmt.Sprint(err), "does not include "+tt.broadcast) {
			t.Errorf("%+v: kept the previous certificate: %v, error %v", tt, kept, err)
		}
	}
}

func TestReloadKeepsTheAddressOfALocalProxy(t *testing.T) {
	ca := nsqtest.NewAuthority(t)
	issue := func(addresses ...net.IP) {
		ca.Leaf("nsqd", func(c *x509.Certificate) { c.DNSNames, c.IPAddresses = []string{"nsq1.example.com"}, addresses })
	}
	issue(net.IPv4(127, 0, 0, 1))
	certs := load(t, ca, func(o *Options) { o.BroadcastAddress = "nsq1.example.com" })
	before := certs.Current()

	issue()
	if err := certs.Reload(); certs.Current() != before || !strings.Contains(fmt.Sprint(err), "does not include 127.0.0.1") {
		t.Errorf("the reload of a certificate without 127.0.0.1 returned %v", err)
	}
}

func TestGracefulStopLogsNoError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logs := new(logRecorder)
		l := testkit.NewLabLogging(t, hclog.New(&hclog.LoggerOptions{Output: logs}), nil)
		l.Dial(testkit.Sub("t", "c")).Want("OK")
		l.Dial(testkit.Pub("u", "x")).Want("OK")
		l.Shutdown()
		if text := logs.b.String(); strings.Contains(text, "[ERROR]") || strings.Count(text, "exiting ioloop") != 2 {
			t.Errorf("want two disconnects and no error in\n%s", text)
		}
	})
}
