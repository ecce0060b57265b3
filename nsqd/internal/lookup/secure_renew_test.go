package lookup

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/server/tlsconfig"
	"nsqraft/internal/testing/nsqtest"
)

func TestRenewReplacesOneRegistrationAtATime(t *testing.T) {
	ca := nsqtest.NewAuthority(t)
	ca.Leaf("lookupd", func(c *x509.Certificate) { c.DNSNames = []string{"a", "b", "c"} })
	ca.Leaf("old")
	ca.Leaf("new")
	ca.Leaf("expired", func(c *x509.Certificate) { c.NotAfter = time.Unix(1, 0) })
	three := []string{"a:4160", "b:4160", "c:4160"}
	for _, tt := range []struct {
		name, own string
		addrs     []string
		rejection error
		replaced  int
	}{
		{"no change", "old", three, nil, 0},
		{"renewal", "new", three, nil, 3},
		{"unusable certificate", "expired", three, nil, 0},
		{"last registration", "new", three[:1], nil, 0},
		{"untrusted nsqlookupds", "old", three, errors.New("untrusted"), 3},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var current atomic.Pointer[tls.Config]
				load := func(name string) {
					configs, err := tlsconfig.Load(tlsconfig.RaftOptions(ca.File(name+".pem"), ca.File(name+".key"), ca.File("ca.pem")))
					if err != nil {
						t.Fatal(err)
					}
					current.Store(configs.Client)
				}
				load("old")
				network := nsqtest.NewNetwork()
				client, _ := newTestLinks(t, network, new(fakeNSQD), tt.addrs...)
				client.config.TLS = current.Load

				var mu sync.Mutex
				var accepted []time.Time
				var presented []string
				var wg sync.WaitGroup
				defer wg.Wait()
				for _, addr := range tt.addrs {
					f := listenAs(t, network, addr)
					defer f.ln.Close()
					wg.Go(func() {
						for raw, err := f.ln.Accept(); err == nil; raw, err = f.ln.Accept() {
							conn := tls.Server(raw, &tls.Config{Certificates: []tls.Certificate{ca.Pair("lookupd")}, ClientAuth: tls.RequireAnyClientCert})
							(&fakeConn{t, conn, bufio.NewReader(conn)}).welcome()
							mu.Lock()
							accepted, presented = append(accepted, time.Now()), append(presented, conn.ConnectionState().PeerCertificates[0].Subject.CommonName)
							mu.Unlock()
							io.Copy(io.Discard, conn)
							raw.Close()
						}
					})
				}
				defer client.Close()
				client.Open()
				// The fakes answer only IDENTIFY, so the test must end before the links time out.
				time.Sleep((answerTimeout - 4*renewInterval) / 2)

				id := func(state tls.ConnectionState) string {
					material, _ := state.ExportKeyingMaterial("id", nil, 16)
					return string(material)
				}
				var before []string
				for _, h := range client.secured.snapshot() {
					before = append(before, id(h.state))
				}
				load(tt.own)
				client.Renew(func(state tls.ConnectionState) error {
					if slices.Contains(before, id(state)) {
						return tt.rejection
					}
					return nil
				})
				time.Sleep(4 * renewInterval)
				mu.Lock()
				defer mu.Unlock()
				if want := slices.Repeat([]string{tt.own}, tt.replaced); !slices.Equal(presented[len(tt.addrs):], want) {
					t.Errorf("the connections presented %q, want %q after the first %d", presented, want, len(tt.addrs))
				}
				for i := len(tt.addrs) + 1; i < len(accepted); i++ {
					if gap := accepted[i].Sub(accepted[i-1]); gap < renewInterval/2 {
						t.Errorf("two registrations were replaced within %v", gap)
					}
				}
			})
		})
	}
}
