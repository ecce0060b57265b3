package session

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/testkit"
)

// An exit ends an nsqd's sessions on failed members, so a timeout must not count as one.
func TestUpstreamTimeoutDoesNotCountAsAnExit(t *testing.T) {
	identify := func(version string) string {
		return "  V1" + testkit.Identify(`{"broadcast_address":"q","hostname":"q","http_port":4151,"tcp_port":4150,"version":"`+version+`"}`)
	}
	for _, c := range []struct {
		name, commands string
		waits, departs bool
		idle           time.Duration // between the response and the close
	}{
		{"upstream nsqd exits", identify("1.3.0"), true, true, 2 * time.Second},
		{"upstream nsqd times out behind a proxy, which reads the response", identify("1.3.0"), true, false, 0},
		{"upstream nsqd times out", identify("1.3.0"), false, false, 0},
		{"nsqraft nsqd exits", identify("1.3.0+raft.0.5.0"), true, true, 0},
		{"nsqraft nsqd is killed during a command", identify("1.3.0+raft.0.5.0"), false, true, 0},
	} {
		for _, port := range []string{"plain", "shared with TLS"} {
			t.Run(c.name+"/"+port, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					nsqd, member := socketPair(t, port != "plain", c.idle)
					if _, err := io.WriteString(nsqd, c.commands); err != nil {
						t.Fatal(err)
					}
					if !c.waits {
						nsqd.Close() // the member is so slow that it has not even read the command
					}
					v, handled := newTestServer(testkit.NewRegistry()), make(chan struct{})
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
						t.Errorf("departures are %v; want one: %v", got, c.departs)
					}
				})
			})
		}
	}
}
