package faults

import (
	"errors"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestTwoNSQDsWithOneAddressAreReportedAndStayListed starts two nsqds that advertise the same
// address and ports, as cloned hosts do. nsqctl doctor reports the conflict, and the topics of each
// nsqd stay listed.
func TestTwoNSQDsWithOneAddressAreReportedAndStayListed(t *testing.T) {
	t.Parallel()
	// On one host, a second upstream nsqd looks like a reconnect of the first until both have sent
	// a PING, which they do every 15 s.
	const detectTimeout = 40 * time.Second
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
			harness.Eventually(t, detectTimeout, "nsqctl doctor reports the conflict", func() error {
				_, stdout, stderr := harness.NSQCtl(t, harness.HTTPAddrs(c.Nodes), "doctor")
				if strings.Contains(stdout, "nsqd "+first.HTTP) && strings.Contains(stdout, "Several nsqds advertise the address") {
					return nil
				}
				return errors.New(stdout + stderr)
			})
			var watches []*harness.Monitor
			for _, topic := range []string{"first", "second"} {
				harness.Eventually(t, detectTimeout, "the topic is registered", harness.Listed(harness.HTTPAddrs(c.Nodes), topic, first.HTTP))
				watches = append(watches, harness.StartMonitor(t, c.Nodes, "/lookup?topic="+topic, false, func(a harness.Response) error {
					l, err := a.Lookup()
					if err != nil {
						return err
					}
					return l.Lists(first.HTTP)
				}))
			}
			time.Sleep(10 * time.Second) // covers several reconnects
			for _, w := range watches {
				w.Stop(100)
			}
		})
	}
}
