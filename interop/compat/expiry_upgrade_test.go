package compat

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// Members of both versions apply the expiry rule of 0.6.0 with the same results until the last one is upgraded.
func TestExpiryRuleChangesWithTheLastMember(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	old, current := harness.ReleasedBin(t, lastWithAbsentHolders, "nsqlookupd"), harness.NSQRaftBin("nsqlookupd")
	c := harness.NewCluster(t, func(id string) string { return filepath.Join(t.TempDir(), id) })
	c.Nodes[0].Bin = old
	for _, n := range c.Nodes {
		n.MustStart()
	}
	c.WaitHealthy()
	replace := func(n *harness.Node, bin string) {
		harness.MustSend(t, "POST", n.HTTP, "/cluster/snapshot", "")
		n.MustStop()
		n.Bin = bin
		n.MustStart()
		c.WaitHealthy()
	}
	awaitUnregistered := func(want string) {
		t.Helper()
		for _, n := range c.Nodes {
			harness.Eventually(t, harness.ReadyTimeout, n.ID+" lists "+want, func() error { return hasUnregistered(n, want) })
		}
		harness.Eventually(t, harness.ReadyTimeout, "all members have the same registry", c.Agree)
	}

	// A deletion enables the life cycle, once the member knows the versions of the others.
	harness.Eventually(t, harness.ReadyTimeout, "the member knows all command sets", func() error {
		code, _, stderr := harness.NSQCtl(t, harness.HTTPAddrs(c.Nodes[1:2]), "policy", "set", "other", "--max-idle=1h", "--yes")
		if code != 0 {
			return fmt.Errorf("nsqctl exits with %d: %s", code, stderr)
		}
		return nil
	})
	harness.MustSend(t, "POST", c.Nodes[1].HTTP, "/topic/delete?topic=other", "")
	d := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	d.CreateQueues("orders/kept", "retired/lost")
	harness.MustSend(t, "POST", d.HTTP, "/topic/delete?topic=retired", "")
	awaitUnregistered("lost expires")
	d.MustStop() // sends BYE, which the members must not commit yet
	awaitUnregistered("kept absent lost expires")
	replace(c.Nodes[1], old)
	awaitUnregistered("kept absent lost expires")

	replace(c.Nodes[0], current)
	replace(c.Nodes[1], current)
	awaitUnregistered("kept lost")
	d = harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	d.CreateQueues("orders/kept")
	harness.MustSend(t, "POST", d.HTTP, "/channel/delete?topic=orders&channel=kept", "")
	awaitUnregistered("kept expires lost")
}

// hasUnregistered compares want with the channels of /unregistered, each followed by its state.
func hasUnregistered(n *harness.Node, want string) error {
	var list struct {
		Channels []struct {
			Channel, Expires string
			Absent           int
		}
	}
	if err := harness.Get(n.HTTP, "/unregistered", &list); err != nil {
		return err
	}
	var words []string
	for _, c := range list.Channels {
		words = append(words, c.Channel)
		if c.Absent > 0 {
			words = append(words, "absent")
		}
		if c.Expires != "" {
			words = append(words, "expires")
		}
	}
	if strings.Join(words, " ") != want {
		return fmt.Errorf("it lists %v", words)
	}
	return nil
}
