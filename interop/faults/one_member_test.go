package faults

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
	"nsqraft/interop/internal/releases"
)

// TestDiscoveryWorksWithOneOfThreeMembers starts each kind of nsqd while two of three members are down.
func TestDiscoveryWorksWithOneOfThreeMembers(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	for _, kind := range []string{"stock", "ours", "previous"} {
		t.Run(kind, func(t *testing.T) {
			var bin string
			if kind == "previous" {
				bin = harness.ReleasedBin(t, releases.Previous().Commit, "nsqd")
			} else {
				bin = harness.NSQDBin(kind)
			}
			c := harness.StartCluster(t)
			survivor, others := c.Nodes[0], c.Nodes[1:]
			at := []string{survivor.HTTP}
			for _, channel := range []string{"a", "b"} {
				harness.MustSend(t, "POST", survivor.HTTP, "/channel/create?topic=known&channel="+channel, "")
			}
			doomed := harness.StartNSQDBinary(t, bin, nil, harness.TCPAddrs(c.Nodes)...)
			doomed.CreateTopic("old")
			harness.Eventually(t, harness.PropagationTimeout, "the first nsqd is listed", harness.Listed(at, "old", doomed.HTTP))
			for _, n := range others {
				n.Kill()
			}

			d := harness.StartNSQDBinary(t, bin, nil, harness.TCPAddrs(c.Nodes)...)
			d.Publish("new", "hello")
			harness.Eventually(t, harness.PropagationTimeout, "the new topic is listed", harness.Listed(at, "new", d.HTTP))
			w := harness.StartMonitor(t, c.Nodes[:1], "/lookup?topic=new", false, harness.AlwaysLists(d.HTTP))
			// Upstream nsqd asks for known channels only after it has tried to connect to every
			// nsqlookupd. It may register the first topic earlier, but not a second one.
			d.CreateTopic("second")
			harness.Eventually(t, harness.PropagationTimeout, "a second topic is listed", harness.Listed(at, "second", d.HTTP))
			d.Publish("known", "hello")
			for _, target := range [][2]string{{"new", "a"}, {"known", "a"}, {"known", "b"}} {
				got := harness.RunTool(t, time.Minute, "nsq_tail", "-n=1", "--topic="+target[0], "--channel="+target[1],
					"--lookupd-http-address="+survivor.HTTP, "--consumer-opt=lookupd_poll_interval,1s")
				if got != "hello\n" {
					t.Errorf("%v: consumed %q, want hello", target, got)
				}
			}
			doomed.Kill()
			harness.Eventually(t, healTimeout, "the killed nsqd is not listed", harness.Listed(at, "old"))
			if a, err := harness.Request("GET", survivor.HTTP, "/lookup?topic=new", ""); err != nil || a.Header.Get("X-Nsq-Uncommitted") == "" {
				t.Errorf("the response has no X-Nsq-Uncommitted header: %v, %v", a.Header, err)
			}

			for _, n := range others {
				n.MustStart()
			}
			harness.Eventually(t, harness.ReadyTimeout, "the registration is committed", func() error {
				a, err := harness.Request("GET", others[0].HTTP, "/lookup?topic=new&consistent=true", "")
				if err != nil || a.Status != http.StatusOK {
					return fmt.Errorf("status %d, %v", a.Status, err)
				}
				return harness.Listed(harness.HTTPAddrs(c.Nodes), "new", d.HTTP)()
			})
			w.Stop(20)
		})
	}
}

func TestCommittedReadsOnlyHidesUncommittedTopics(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	c := harness.StartCluster(t, "--committed-reads-only")
	survivor := c.Nodes[0]
	d := harness.StartNSQD(t, survivor.TCP)
	d.CreateTopic("old")
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed", harness.Listed([]string{survivor.HTTP}, "old", d.HTTP))
	for _, n := range c.Nodes[1:] {
		n.Kill()
	}
	d.CreateTopic("new")
	harness.Eventually(t, harness.PropagationTimeout, "the member closes the connection", survivor.Logs("command not committed", 0))
	if a, err := harness.Request("GET", survivor.HTTP, "/lookup?topic=new", ""); err != nil || a.Status != http.StatusNotFound {
		t.Errorf("a lookup of an uncommitted topic returned %d, %v; want 404", a.Status, err)
	}
}
