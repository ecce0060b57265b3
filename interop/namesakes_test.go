package interop

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// TestTwoNSQDsWithOneAddress has two nsqds announce one address and ports, as cloned hosts
// do: doctor names the two, and what only one of them has stays listed all the same.
func TestTwoNSQDsWithOneAddress(t *testing.T) {
	t.Parallel()
	// On one host, stock's second may be the first that has connected anew, until both
	// have sent a PING, which they do every 15 s.
	const known = 40 * time.Second
	for _, which := range []string{"stock", "ours"} {
		t.Run(which, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t)
			first := startNSQDOf(t, which, tcpAddrs(c.nodes)...)
			second := startNSQDWith(t, which, []string{
				"--broadcast-tcp-port=" + portOf(first.tcp), "--broadcast-http-port=" + portOf(first.http),
			}, tcpAddrs(c.nodes)...)
			first.createTopic("first")
			second.createTopic("second")
			eventually(t, known, "doctor names the two", func() error {
				_, stdout, stderr := nsqctl(t, httpAddrs(c.nodes), "doctor")
				if strings.Contains(stdout, "nsqd "+first.http) && strings.Contains(stdout, "Several nsqds advertise the address") {
					return nil
				}
				return errors.New(stdout + stderr)
			})
			var watches []*watch
			for _, topic := range []string{"first", "second"} {
				eventually(t, known, "its topic", listed(httpAddrs(c.nodes), topic, first.http))
				watches = append(watches, startWatch(t, c.nodes, "/lookup?topic="+topic, false, func(a answer) error {
					l, err := a.lookup()
					if err != nil {
						return err
					}
					return l.lists(first.http)
				}))
			}
			time.Sleep(10 * time.Second) // some rounds of reconnecting
			for _, w := range watches {
				w.stop(100)
			}
		})
	}
}
