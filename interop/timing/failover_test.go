package timing

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestAllKilled kills all three nodes at once and starts them again. From the
// moment a node answers HTTP at all it says 503 or the truth: never that a topic is
// unknown, never that it has no producer.
func TestAllKilled(t *testing.T) {
	c := harness.StartCluster(t, harness.ProductionTiming)
	all := harness.HTTPAddrs(c.Nodes)
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("steady")
	d.CreateChannel("steady", "archive")
	for _, n := range c.Nodes { // as nsqadmin does; once would do
		harness.MustSend(t, "POST", n.HTTP, "/topic/create?topic=quiet", "")
	}
	harness.Eventually(t, harness.SeenTimeout, "nsqd", harness.Listed(all, "steady", d.HTTP))
	harness.Eventually(t, harness.SeenTimeout, "names", harness.Named(all, "/topics", "quiet", "steady"))
	// The nsqd's REGISTER of the channel is a command of its own, after the topic's.
	harness.Eventually(t, harness.SeenTimeout, "channel", harness.Named(all, "/channels?topic=steady", "archive"))

	for _, n := range c.Nodes {
		n.Kill()
	}
	watches := []*harness.Watch{
		harness.StartWatch(t, c.Nodes, "/lookup?topic=steady", true, harness.ListsOrNotReady(d.HTTP)),
		harness.StartWatch(t, c.Nodes, "/lookup?topic=quiet", true, harness.ListsOrNotReady()),
		harness.StartWatch(t, c.Nodes, "/topics", true, contains("quiet", "steady")),
		harness.StartWatch(t, c.Nodes, "/channels?topic=steady", true, contains("archive")),
	}
	for _, n := range c.Nodes {
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	harness.Eventually(t, harness.SeenTimeout, "the registry is back", harness.Listed(all, "steady", d.HTTP))
	for _, w := range watches {
		w.Stop(20)
	}
}

// contains judges an answer of /topics or /channels: 503, or all of want.
func contains(want ...string) func(harness.Answer) error {
	return func(a harness.Answer) error {
		if a.Status == http.StatusServiceUnavailable {
			return nil
		}
		got, err := a.Names()
		if err != nil {
			return err
		}
		var missing []error
		for _, name := range want {
			if !slices.Contains(got, name) {
				missing = append(missing, fmt.Errorf("status %d: %s lacks %s", a.Status, a.Body, name))
			}
		}
		return errors.Join(missing...)
	}
}
