package interop

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

// waitsWell runs `nsqctl cluster wait`, which must say that the cluster is healthy.
func (c *cluster) waitsWell() {
	c.t.Helper()
	if code, stdout, stderr := nsqctl(c.t, httpAddrs(c.running()), "cluster", "wait"); code != 0 || !strings.HasPrefix(stdout, "Healthy: 3 of 3 voters") {
		c.t.Fatalf("nsqctl cluster wait: code %d\n%s%s", code, stdout, stderr)
	}
}

// TestNodesReplacedOneByOne does to each node what an operator does whose disks are
// exchanged: kill it, start it without its data, wait until nsqctl says that all is well,
// and go on at once with the next.
func TestNodesReplacedOneByOne(t *testing.T) {
	if *against != "ours" {
		t.Skip("stock nsqlookupds are no cluster")
	}
	t.Parallel()
	c := startCluster(t)
	l := startLoad(t, "kept", c.nodes[:1])
	l.awaitMore(50, readyTimeout)
	acknowledged := l.end()
	for round := range 6 {
		n := c.nodes[round%3]
		n.Kill()
		if err := os.RemoveAll(n.data); err != nil {
			t.Fatal(err)
		}
		n.start()
		c.waitsWell()
		mustSend(t, "POST", n.http, fmt.Sprintf("/topic/create?topic=round-%d", round), "")
		acknowledged = append(acknowledged, fmt.Sprintf("round-%d", round))
	}
	eventually(t, readyTimeout, "nothing acknowledged is lost", nothingLost(c.nodes, acknowledged))
}

// unlistedTimeout is how long an nsqd may take for listed that no nsqlookupd answers: as
// long as the session grace, and some time for a busy machine.
const unlistedTimeout = 75 * time.Second

// TestNSQDOfARemovedNode removes the only node that an nsqd knows. The operator is told
// before, and everybody is after: a consumer who asks that node must not hear that a topic
// does not exist which has messages.
func TestNSQDOfARemovedNode(t *testing.T) {
	if *against != "ours" {
		t.Skip("stock nsqlookupds are no cluster")
	}
	t.Parallel()
	c := startCluster(t)
	gone := c.without(c.leader())[0]
	rest := c.without(gone)
	d := startNSQDOf(t, "ours", gone.tcp)
	d.createTopic("orders")
	eventually(t, seenTimeout, "nsqd", listed(httpAddrs(c.nodes), "orders", d.http))

	eventually(t, readyTimeout, "it is removed", func() error { // on a busy machine there may be no leader for a moment
		code, _, said := nsqctl(t, httpAddrs(rest), "cluster", "remove", gone.id, "--yes")
		if !strings.Contains(said, d.http) {
			t.Errorf("nsqctl cluster remove: %s is not named in\n%s", d.http, said)
		}
		if code != 0 {
			return errors.New(said)
		}
		return nil
	})
	isOut := func() error {
		for _, target := range []string{"/lookup?topic=orders", "/lookup?topic=new", "/topics", "/readyz"} {
			a, err := request("GET", gone.http, target, "")
			if err == nil && a.status != http.StatusServiceUnavailable {
				err = fmt.Errorf("%s answers %d to %s: %s", gone.id, a.status, target, a.body)
			}
			if err != nil {
				return err
			}
		}
		return gone.says("is no longer a member of its cluster", 0)()
	}
	eventually(t, seenTimeout, "the removed node knows it", isOut)
	if err := listed(httpAddrs(rest), "orders", d.http)(); err != nil {
		t.Errorf("before the grace is over: %v", err)
	}
	mustSend(t, "POST", rest[0].http, "/topic/create?topic=new", "")
	notReady := func() error {
		a, err := request("GET", d.http, "/readyz", "")
		if err == nil && a.status == http.StatusOK {
			err = fmt.Errorf("/readyz: %s", a.body)
		}
		return err
	}
	eventually(t, unlistedTimeout, "an nsqd that nobody finds is not ready", notReady)
	named := func(command string) bool {
		_, said, _ := nsqctl(t, httpAddrs(rest), command)
		return strings.Contains(said, "nsqd "+d.http) && strings.Contains(said, "onsumers cannot discover it")
	}
	for _, command := range []string{"status", "doctor"} {
		eventually(t, seenTimeout, "nsqctl "+command+" names it", func() error {
			if !named(command) {
				return errors.New("it does not")
			}
			return nil
		})
	}

	gone.stop()
	gone.start()
	eventually(t, startTimeout, "the removed node knows it after a restart", isOut)
	if err := notReady(); err != nil {
		t.Error(err)
	}
	d.useLookupds(tcpAddrs(rest)...)
	eventually(t, seenTimeout, "it is found again", listed(httpAddrs(rest), "orders", d.http))
	awaitStatus(t, d.http, "/readyz", http.StatusOK)
	if named("status") {
		t.Error("nsqctl status says still that nobody finds it")
	}
}

// awaitStatus waits until a daemon answers a GET with status.
func awaitStatus(t testing.TB, addr, target string, status int) {
	t.Helper()
	eventually(t, seenTimeout, fmt.Sprintf("%d to %s", status, target), func() error {
		a, err := request("GET", addr, target, "")
		if err == nil && a.status != status {
			err = fmt.Errorf("status %d: %s", a.status, a.body)
		}
		return err
	})
}
