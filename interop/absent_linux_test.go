package interop

import (
	"fmt"
	"strings"
	"testing"
)

// TestAbsentStockNSQD kills a stock nsqd that has a message. It cannot say whether it left any, but
// nsqadmin had seen it, and tells everybody.
func TestAbsentStockNSQD(t *testing.T) {
	skipWithoutOurs(t)
	t.Parallel()
	c := startCluster(t)
	admin := startOurAdmin(t, httpAddrs(c.nodes)...)
	d := startNSQD(t, tcpAddrs(c.nodes)...)
	d.createTopic("orders")
	d.createChannel("orders", "c")
	d.publish("orders", "message")
	eventually(t, readyTimeout, "nsqadmin has seen the message", func() error {
		if body := mustSend(t, "GET", admin, "/api/nodes", ""); !strings.Contains(body, `"depth":1`) {
			return fmt.Errorf("%s", body)
		}
		return nil
	})
	d.Kill()
	eventually(t, 2*readyTimeout, "nsqctl knows of it", func() error {
		if _, stdout, stderr := nsqctl(t, httpAddrs(c.nodes[:1]), "status"); !strings.Contains(stdout, "nsqd "+d.http+" is down and holds undelivered messages. 1 message (as last reported) ") {
			return fmt.Errorf("%s%s", stdout, stderr)
		}
		return nil
	})
}
