package lookupd

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

func TestEachTLSPortRecordsClientCertificates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, port := range []string{"TCP", "HTTP"} {
			s, foreign := startSecured(t, nil), nsqtest.NewAuthority(t)
			expire := func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) }
			s.ca.Leaf("old", expire)
			foreign.Leaf("boss", expire)
			s.ca.Revoke("nobody")
			if err := s.srv.Reload(); err != nil {
				t.Fatal(err)
			}

			addr := map[string]net.Addr{"TCP": s.srv.TCPAddr(), "HTTP": s.srv.HTTPAddr()}[port]
			for _, pair := range []tls.Certificate{s.ca.Pair("queue1"), s.ca.Pair("old"), s.ca.Pair("nobody"), foreign.Pair("boss")} {
				conn, err := s.net.dialTLS(addr, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}})
				if err != nil {
					t.Fatal(err)
				}
				io.WriteString(conn, "GET /ping HTTP/1.0\r\n\r\n")
				io.Copy(io.Discard, conn.NetConn()) // both ports close the connection
				conn.Close()
			}

			_, status, err := s.request("GET /cluster", "", "", false)
			for record, want := range map[string]bool{
				`"old","verified":true,"reason":"expired","ongoing":false,"count":1,`:      true,
				`"nobody","verified":true,"reason":"revoked","ongoing":false,"count":1,`:   true,
				`"boss","verified":false,"reason":"unknown_ca","ongoing":false,"count":1,`: true,

				`"certificates":[{"name":"queue1"`: port == "HTTP", // an nsqd reports its own expiry
			} {
				if strings.Contains(status, record) != want {
					t.Errorf("%s port: want %s: %v, in %s (%v)", port, record, want, status, err)
				}
			}
		}
	})
}

func TestReloadKeepsTheAdvertisedAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		raftCA := nsqtest.NewAuthority(t)
		raftCA.Leaf("n1")
		s := startSecured(t, func(o *Options) {
			o.NodeID, o.DataPath, o.RaftAddress = "n1", t.TempDir(), "127.0.0.1:4162"
			o.InitialCluster = []string{"n1=" + o.RaftAddress}
			o.TLSCert, o.TLSKey, o.TLSCA = raftCA.File("n1.pem"), raftCA.File("n1.key"), raftCA.File("ca.pem")
		})
		for name, ca := range map[string]*nsqtest.Authority{"lookup1": s.ca, "n1": raftCA} {
			ca.Leaf(name, func(c *x509.Certificate) { c.IPAddresses = nil })
			if err := s.srv.Reload(); !strings.Contains(fmt.Sprint(err), name+".pem does not include 127.0.0.1") {
				t.Errorf("reload of %s without its address: %v", name, err)
			}
			ca.Leaf(name)
			if err := s.srv.Reload(); err != nil {
				t.Errorf("reload of the corrected %s: %v", name, err)
			}
		}
	})
}
