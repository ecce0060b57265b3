package ops

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

func adviceOnCopiedChannels(o *harness.Operator) {
	o.T.Parallel()
	c := harness.StartMemoryCluster(o.T)
	o.Lookupds = harness.HTTPAddrs(c.Nodes)
	served, other := harness.StartNSQDOf(o.T, "ours", harness.TCPAddrs(c.Nodes)...), harness.StartNSQDOf(o.T, "ours", harness.TCPAddrs(c.Nodes)...)
	o.AwaitHealthy()
	const stopCopying = " If the channel's consumers are not meant to use that nsqd, start it with --follow-channels=declared or --follow-channels=none, and delete the channel there."
	finish := func(*nsq.Message) error { return nil }

	other.Publish("kept", "x")
	o.AwaitProblem("Topic kept has messages and no channel.", "Start a consumer; subscribing creates its channel. You can also create a channel first, which keeps the messages until a consumer subscribes.")
	harness.MustSend(o.T, "POST", c.Nodes[0].HTTP, "/channel/create?topic=kept&channel=c", "")
	o.AwaitProblem("Channel kept / c has messages and no consumer.",
		"No consumer of this channel has connected to that nsqd yet. Start one that discovers it."+stopCopying+" That does not delete the topic's messages.")
	if _, _, output := harness.NSQCtl(o.T, o.Lookupds, "channel", "empty", "kept", "c", "--yes"); !strings.Contains(output, "nsqctl topic empty kept") {
		o.T.Errorf("nsqctl channel empty does not report the topic's message:\n%s", output)
	}
	o.Connect(harness.Consumer(o.T, "kept", finish), other)
	o.AwaitHealthy()

	other.CreateTopic("regional")
	other.CreateChannel("regional", "local")
	o.Connect(harness.Consumer(o.T, "regional", finish), served)
	other.AwaitQueue("regional/c", "is copied", func(q harness.Queue) bool { return q.Name == "c" })
	other.Publish("regional", "x")
	o.NSQCtl("channel delete regional local --yes")
	o.AwaitProblem("Channel regional / c has no consumer on nsqd "+other.HTTP+".",
		"Consumers normally discover an nsqd within two minutes. If they do not, they query nsqlookupds that do not list it, or cannot reach it at its --broadcast-address."+stopCopying)
	o.Restart(other.Process, "--follow-channels=none")
	harness.AwaitPing(o.T, other.Process, other.HTTP)
	harness.MustSend(o.T, "POST", other.HTTP, "/channel/delete?topic=regional&channel=c", "")
	o.AwaitHealthy()
}

func adviceOnUntrustedRegistry(o *harness.Operator) {
	o.T.Parallel()
	c := harness.StartMemoryCluster(o.T)
	o.Lookupds = harness.HTTPAddrs(c.Nodes)
	auth := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Write([]byte(`{"ttl":3600,"authorizations":[{"topic":".*","channels":[".*"],"permissions":["publish","subscribe"]}]}`))
	}))
	defer auth.Close()
	flags := []string{"--auth-http-address=" + auth.Listener.Addr().String(), "--copies=2", "--copies-auth-secret=secret"}
	first, second := harness.StartNSQDWith(o.T, "ours", flags, harness.TCPAddrs(c.Nodes)...), harness.StartNSQDWith(o.T, "ours", flags, harness.TCPAddrs(c.Nodes)...)
	const trust = "ecure all nsqlookupds (see docs/operations/tls-and-access-control.md), or start nsqd with --lookupd-trust-unauthenticated."
	o.AwaitProblem("does not use the registry for message replication.", "S"+trust)

	first.CreateQueues("t/c")
	harness.Eventually(o.T, harness.PropagationTimeout, "the topic is registered", harness.Listed(o.Lookupds, "t", first.HTTP))
	for _, target := range []string{"/topic/create?topic=later", "/topic/pause?topic=later", "/channel/create?topic=t&channel=c", "/channel/pause?topic=t&channel=c"} {
		harness.MustSend(o.T, "POST", c.Nodes[0].HTTP, target, "")
	}
	const then = "`; to clear the pause, unpause it. For pauses to reach all nsqds, s" + trust
	o.AwaitProblem("Topic later is paused in the registry, but not every nsqd accepts that pause.", "To pause it on the nsqds that have it now, run `nsqctl topic pause later"+then)
	o.AwaitProblem("Channel t / c is paused in the registry, but not every nsqd accepts that pause.", "To pause it on the nsqds that have it now, run `nsqctl channel pause t c"+then)
	o.NSQCtl("topic unpause later")
	o.NSQCtl("channel unpause t c")

	harness.NSQCtl(o.T, o.Lookupds, "policy", "set", "t", "--max-depth=5", "--yes") // fails, because no nsqd applies it
	o.AwaitProblem("nsqd "+first.HTTP+" does not enforce the current policies.",
		"It keeps the policies that it has stored. Anyone may have changed the registry's, so check them with `nsqctl policy ls`. Then s"+trust)
	o.Restart(first.Process, "--lookupd-trust-unauthenticated=true")
	o.Restart(second.Process, "--lookupd-trust-unauthenticated=true")
	o.AwaitHealthy()
}

// adviceOnNames deletes names on only one side, as upstream's HTTP API does. which selects the nsqlookupd.
func adviceOnNames(o *harness.Operator, which string) {
	o.T.Parallel()
	l := harness.StartSubject(o.T, which, harness.Reachable)
	o.Lookupds = []string{l.HTTP}
	d := harness.StartNSQDOf(o.T, "ours", l.TCP)
	d.CreateQueues("orders/billing", "orders/legacy", "orders/audit")
	o.Await("the channels are registered", func() (string, bool) {
		a, err := harness.Request("GET", l.HTTP, "/channels?topic=orders", "")
		return fmt.Sprint(a, err), err == nil && strings.Count(string(a.Body), ",") == 2
	})

	const deleteIt = "If the channel is no longer needed, delete it in nsqadmin or with `nsqctl channel delete`. Otherwise, start its consumer."
	harness.MustSend(o.T, "POST", d.HTTP, "/channel/delete?topic=orders&channel=legacy", "")
	o.AwaitProblem("Channel orders / legacy is in the registry, but not on any nsqd.", deleteIt)
	o.RunAdvised("orders legacy --yes")
	o.AwaitHealthy()

	o.Admin = harness.StartNSQRaftAdmin(o.T, l.HTTP)
	harness.MustSend(o.T, "POST", d.HTTP, "/channel/delete?topic=orders&channel=audit", "")
	o.AwaitProblem("Channel orders / audit is in the registry, but not on any nsqd.", deleteIt)
	harness.MustSend(o.T, "DELETE", o.Admin, "/api/topics/orders/audit", "")
	o.AwaitHealthy()

	const register = "Check /readyz on those nsqds, which reports a broken connection to the nsqlookupds. If they are ready, restart them one at a time to register the topic again. To remove it and its messages, stop its publishers and run `nsqctl topic delete` with its name."
	unlisted := "Topic orders is on nsqd " + d.HTTP + ", but the registry does not list it there."
	harness.MustSend(o.T, "POST", l.HTTP, "/topic/delete?topic=orders", "")
	o.AwaitProblem(unlisted, register)
	o.Admin = ""
	o.Restart(d.Process)
	harness.Eventually(o.T, harness.PropagationTimeout, "the topic is registered", harness.Listed(o.Lookupds, "orders", d.HTTP))
	o.AwaitHealthy()

	harness.MustSend(o.T, "POST", l.HTTP, "/topic/delete?topic=orders", "")
	o.AwaitProblem(unlisted, register)
	o.RunAdvised("orders --yes")
	o.AwaitHealthy()
}

func TestChannelDeleteCanBeRepeatedAfterQuorumLoss(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	c := harness.StartMemoryCluster(t)
	o := &harness.Operator{T: t, Lookupds: harness.HTTPAddrs(c.Nodes)}
	d := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	d.CreateQueues("orders/billing")
	harness.Eventually(t, harness.PropagationTimeout, "the topic is registered", harness.Listed(o.Lookupds, "orders", d.HTTP))
	o.NSQCtl("channel create orders legacy")

	c.Nodes[1].Kill()
	c.Nodes[2].Kill()
	o.Await("the quorum is lost", func() (string, bool) {
		_, output := o.Status()
		return output, strings.Contains(output, "has lost its quorum")
	})
	for range 2 {
		code, stdout, stderr := harness.NSQCtl(t, o.Lookupds, "channel", "delete", "orders", "legacy", "--yes")
		if code == 0 || !strings.Contains(stderr, "delete: nsqlookupd "+c.Nodes[0].HTTP) {
			t.Fatalf("without a quorum, want a failed request to the nsqlookupd; exit code %d\n%s%s", code, stdout, stderr)
		}
	}
	c.Nodes[1].MustStart()
	c.Nodes[2].MustStart()
	o.Await("the channel is deleted", func() (string, bool) {
		_, stdout, stderr := harness.NSQCtl(t, o.Lookupds, "channel", "delete", "orders", "legacy", "--yes")
		a, err := harness.Request("GET", c.Nodes[0].HTTP, "/channels?topic=orders&consistent=true", "")
		return fmt.Sprint(stdout, stderr, a, err), err == nil && string(a.Body) == `{"channels":["billing"]}`
	})
}
