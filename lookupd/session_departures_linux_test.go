package lookupd

import (
	"io"
	"net"
	"testing"

	"nsqraft/internal/api/wire"
)

// A departure ends an nsqd's sessions on failed members, so a timeout must not count as one.
func TestTimeoutIsNotADeparture(t *testing.T) {
	identify := func(version string) string {
		return "  V1" + identifyBody(`{"broadcast_address":"q","hostname":"q","http_port":4151,"tcp_port":4150,"version":"`+version+`"}`)
	}
	for _, c := range []struct {
		name, commands string
		waits, departs bool
	}{
		{"upstream nsqd exits", identify("1.3.0"), true, true},
		{"upstream nsqd times out", identify("1.3.0"), false, false},
		{"nsqraft nsqd exits", identify("1.3.0+raft.0.5.0"), true, true},
		{"nsqraft nsqd is killed during a command", identify("1.3.0+raft.0.5.0"), false, true},
	} {
		for _, port := range []string{"plain", "shared with TLS"} {
			t.Run(c.name+"/"+port, func(t *testing.T) {
				nsqd, member := socketPair(t)
				if port != "plain" {
					member = &securedConn{Conn: member, certificates: new(clientCertificates)}
				}
				if _, err := io.WriteString(nsqd, c.commands); err != nil {
					t.Fatal(err)
				}
				if !c.waits {
					nsqd.Close() // the member is so slow that it has not even read the command
				}
				v, handled := newTestV1(newFakeRegistry()), make(chan struct{})
				go func() {
					defer close(handled)
					v.Handle(member)
				}()
				if c.waits {
					if _, err := wire.ReadBody(nsqd, maxBody); err != nil {
						t.Error(err)
					}
					nsqd.Close()
				}
				<-handled
				if got := v.departures.recent(); len(got) > 0 != c.departs {
					t.Errorf("departures are %q; want one: %v", got, c.departs)
				}
			})
		}
	}
}

// socketPair returns both ends of a TCP connection on loopback.
func socketPair(t *testing.T) (dialed, accepted net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if dialed, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dialed.Close() })
	if accepted, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted.Close() })
	return dialed, accepted
}
