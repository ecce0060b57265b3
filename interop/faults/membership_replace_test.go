package faults

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestNodesReplacedOneByOne does to each node what an operator does whose disks are
// exchanged: kill it, start it without its data, wait until nsqctl says that all is well,
// and go on at once with the next.
func TestNodesReplacedOneByOne(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock nsqlookupds are no cluster")
	}
	t.Parallel()
	c := harness.StartCluster(t)
	l := harness.StartLoad(t, "kept", c.Nodes[:1])
	l.AwaitMore(50, harness.ReadyTimeout)
	acknowledged := l.End()
	for round := range 6 {
		n := c.Nodes[round%3]
		n.Kill()
		if err := os.RemoveAll(n.Data); err != nil {
			t.Fatal(err)
		}
		n.MustStart()
		c.WaitHealthy()
		harness.MustSend(t, "POST", n.HTTP, fmt.Sprintf("/topic/create?topic=round-%d", round), "")
		acknowledged = append(acknowledged, fmt.Sprintf("round-%d", round))
	}
	harness.Eventually(t, harness.ReadyTimeout, "nothing acknowledged is lost", harness.NothingLost(c.Nodes, acknowledged))
}

// unlistedTimeout is how long an nsqd may take for listed that no nsqlookupd answers: as
// long as the session grace, and some time for a busy machine.
const unlistedTimeout = 75 * time.Second

// TestNSQDOfARemovedNode removes the only node that an nsqd knows. The operator is told
// before, and everybody is after: a consumer who asks that node must not hear that a topic
// does not exist which has messages.
func TestNSQDOfARemovedNode(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock nsqlookupds are no cluster")
	}
	t.Parallel()
	c := harness.StartCluster(t)
	gone := c.Without(c.Leader())[0]
	rest := c.Without(gone)
	d := harness.StartNSQDOf(t, "ours", gone.TCP)
	d.CreateTopic("orders")
	harness.Eventually(t, harness.SeenTimeout, "nsqd", harness.Listed(harness.HTTPAddrs(c.Nodes), "orders", d.HTTP))

	code, _, said := harness.NSQCtl(t, harness.HTTPAddrs(rest), "cluster", "remove", gone.ID, "--yes")
	if code != 0 || !strings.Contains(said, d.HTTP) {
		t.Fatalf("nsqctl cluster remove exited with %d, want 0 and a warning about %s:\n%s", code, d.HTTP, said)
	}
	isOut := func() error {
		for _, target := range []string{"/lookup?topic=orders", "/lookup?topic=new", "/topics", "/readyz"} {
			a, err := harness.Request("GET", gone.HTTP, target, "")
			if err == nil && a.Status != http.StatusServiceUnavailable {
				err = fmt.Errorf("%s answers %d to %s: %s", gone.ID, a.Status, target, a.Body)
			}
			if err != nil {
				return err
			}
		}
		return gone.Logs("is no longer a member of its cluster", 0)()
	}
	harness.Eventually(t, harness.SeenTimeout, "the removed node knows it", isOut)
	if err := harness.Listed(harness.HTTPAddrs(rest), "orders", d.HTTP)(); err != nil {
		t.Errorf("before the grace is over: %v", err)
	}
	harness.MustSend(t, "POST", rest[0].HTTP, "/topic/create?topic=new", "")
	notReady := func() error {
		a, err := harness.Request("GET", d.HTTP, "/readyz", "")
		if err == nil && a.Status == http.StatusOK {
			err = fmt.Errorf("/readyz: %s", a.Body)
		}
		return err
	}
	harness.Eventually(t, unlistedTimeout, "an nsqd that nobody finds is not ready", notReady)
	named := func(command string) bool {
		_, said, _ := harness.NSQCtl(t, harness.HTTPAddrs(rest), command)
		return strings.Contains(said, "nsqd "+d.HTTP) && strings.Contains(said, "onsumers cannot discover it")
	}
	for _, command := range []string{"status", "doctor"} {
		harness.Eventually(t, harness.SeenTimeout, "nsqctl "+command+" names it", func() error {
			if !named(command) {
				return errors.New("it does not")
			}
			return nil
		})
	}

	gone.MustStop()
	gone.MustStart()
	harness.Eventually(t, harness.StartTimeout, "the removed node knows it after a restart", isOut)
	if err := notReady(); err != nil {
		t.Error(err)
	}
	d.UseLookupds(harness.TCPAddrs(rest)...)
	harness.Eventually(t, harness.SeenTimeout, "it is found again", harness.Listed(harness.HTTPAddrs(rest), "orders", d.HTTP))
	awaitStatus(t, d.HTTP, "/readyz", http.StatusOK)
	if named("status") {
		t.Error("nsqctl status says still that nobody finds it")
	}
}

// awaitStatus waits until a daemon answers a GET with status.
func awaitStatus(t testing.TB, addr, target string, status int) {
	t.Helper()
	harness.Eventually(t, harness.SeenTimeout, fmt.Sprintf("%d to %s", status, target), func() error {
		a, err := harness.Request("GET", addr, target, "")
		if err == nil && a.Status != status {
			err = fmt.Errorf("status %d: %s", a.Status, a.Body)
		}
		return err
	})
}
