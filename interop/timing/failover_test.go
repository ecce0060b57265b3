package timing

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestRestartedClusterNeverServesAnIncompleteRegistry kills all three members at once and restarts
// them. From its first HTTP response, each member must return status 503 or the correct result. It
// must never report an unknown topic or a missing producer.
func TestRestartedClusterNeverServesAnIncompleteRegistry(t *testing.T) {
	c := harness.StartCluster(t, harness.ProductionTiming)
	all := harness.HTTPAddrs(c.Nodes)
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("steady")
	d.CreateChannel("steady", "archive")
	for _, n := range c.Nodes { // as nsqadmin does, although one request is enough
		harness.MustSend(t, "POST", n.HTTP, "/topic/create?topic=quiet", "")
	}
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(all, "steady", d.HTTP))
	harness.Eventually(t, harness.PropagationTimeout, "all members have the topics", harness.Named(all, "/topics", "quiet", "steady"))
	// The nsqd registers the channel with a separate command, after the topic.
	harness.Eventually(t, harness.PropagationTimeout, "all members have the channel", harness.Named(all, "/channels?topic=steady", "archive"))

	for _, n := range c.Nodes {
		n.Kill()
	}
	watches := []*harness.Monitor{
		harness.StartMonitor(t, c.Nodes, "/lookup?topic=steady", true, harness.ListsOrNotReady(d.HTTP)),
		harness.StartMonitor(t, c.Nodes, "/lookup?topic=quiet", true, harness.ListsOrNotReady()),
		harness.StartMonitor(t, c.Nodes, "/topics", true, contains("quiet", "steady")),
		harness.StartMonitor(t, c.Nodes, "/channels?topic=steady", true, contains("archive")),
	}
	for _, n := range c.Nodes {
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed after the restart", harness.Listed(all, "steady", d.HTTP))
	for _, w := range watches {
		w.Stop(20)
	}
}

// contains returns a check that a response of /topics or /channels has status 503 or lists all of
// want.
func contains(want ...string) func(harness.Response) error {
	return func(a harness.Response) error {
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
