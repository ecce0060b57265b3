package faults

import (
	"errors"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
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
			c := harness.StartCluster(t)
			first := harness.StartNSQDOf(t, which, harness.TCPAddrs(c.Nodes)...)
			second := harness.StartNSQDWith(t, which, []string{
				"--broadcast-tcp-port=" + harness.PortOf(first.TCP), "--broadcast-http-port=" + harness.PortOf(first.HTTP),
			}, harness.TCPAddrs(c.Nodes)...)
			first.CreateTopic("first")
			second.CreateTopic("second")
			harness.Eventually(t, known, "doctor names the two", func() error {
				_, stdout, stderr := harness.NSQCtl(t, harness.HTTPAddrs(c.Nodes), "doctor")
				if strings.Contains(stdout, "nsqd "+first.HTTP) && strings.Contains(stdout, "Several nsqds advertise the address") {
					return nil
				}
				return errors.New(stdout + stderr)
			})
			var watches []*harness.Watch
			for _, topic := range []string{"first", "second"} {
				harness.Eventually(t, known, "its topic", harness.Listed(harness.HTTPAddrs(c.Nodes), topic, first.HTTP))
				watches = append(watches, harness.StartWatch(t, c.Nodes, "/lookup?topic="+topic, false, func(a harness.Answer) error {
					l, err := a.Lookup()
					if err != nil {
						return err
					}
					return l.Lists(first.HTTP)
				}))
			}
			time.Sleep(10 * time.Second) // some rounds of reconnecting
			for _, w := range watches {
				w.Stop(100)
			}
		})
	}
}
