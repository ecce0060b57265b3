package faults

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

func TestNewTopicGetsRegisteredChannelsAfterALookupdStall(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	for which, bin := range map[string]string{"stock": harness.UpstreamBin("nsqlookupd"), "ours": harness.NSQRaftBin("nsqlookupd")} {
		t.Run(which, func(t *testing.T) {
			t.Parallel()
			tcp, http := harness.FreeAddr(t), harness.FreeAddr(t)
			lookupd := harness.NewProcess(t, "nsqlookupd", bin, "--tcp-address="+tcp, "--http-address="+http, "--broadcast-address=127.0.0.1")
			lookupd.MustStart()
			d := harness.StartNSQDOf(t, "ours", tcp)
			d.CreateTopic("other")
			harness.Eventually(t, harness.ReadyTimeout, "the nsqd is registered", harness.Listed([]string{http}, "other", d.HTTP))
			harness.MustSend(t, "POST", http, "/channel/create?topic=orders&channel=b", "")
			lookupd.Halt()
			d.Publish("orders", "message")
			d.CreateChannel("orders", "a")
			time.Sleep(2 * time.Second)
			lookupd.MustSignal(syscall.SIGCONT)
			d.AwaitOrders(1, "a", "b")
		})
	}
}

func TestNewTopicGetsRegisteredChannelsWithoutAQuorum(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	c := harness.StartCluster(t)
	harness.MustSend(t, "POST", c.Nodes[0].HTTP, "/channel/create?topic=orders&channel=b", "")
	harness.MustSend(t, "GET", c.Nodes[0].HTTP, "/topics?consistent=true", "")
	c.Nodes[1].Kill()
	c.Nodes[2].Kill()
	d := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	// The registry may respond before or after the publish, so channel a must exist by then.
	d.CreateTopic("orders")
	d.CreateChannel("orders", "a")
	d.Publish("orders", "message")
	d.AwaitOrders(1, "a", "b")

	other := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	other.CreateTopic("orders")
	other.CreateChannel("orders", "pending")
	d.AwaitOrders(0, "pending")
	harness.MustSend(t, "POST", d.HTTP, "/channel/delete?topic=orders&channel=pending", "")
	if d.Logs("registrations are committed", 0)() == nil {
		t.Error("the nsqd reports a commit without a quorum")
	}

	c.Nodes[1].MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "the nsqd learns of the commit", d.Logs("registrations are committed", 0))
	other.CreateChannel("orders", "z")
	d.AwaitOrders(0, "z")
	if d.Channel("orders", "pending", "", func(harness.ChannelState) bool { return true })() == nil {
		t.Error("the deleted channel was created again")
	}
}

func TestNewTopicGetsRegisteredChannelsWithTLSAndRoles(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	cert, key := harness.Certificate(t)
	users := filepath.Join(t.TempDir(), "users.toml")
	if err := os.WriteFile(users, fmt.Appendf(nil, "[users.queue]\nrole = \"nsqd\"\ntoken_sha256 = \"%x\"\n", sha256.Sum256([]byte("queue-token"))), 0o600); err != nil {
		t.Fatal(err)
	}
	tcp := harness.FreeAddr(t)
	// Nothing listens at the announced address, so the nsqds must use the dialled one.
	harness.NewProcess(t, "nsqlookupd", harness.NSQRaftBin("nsqlookupd"), "--tcp-address="+tcp, "--http-address="+harness.FreeAddr(t), "--broadcast-address=127.0.0.77",
		"--tls-cert="+cert, "--tls-key="+key, "--tls-required", "--auth-file="+users).MustStart()
	flags := []string{"--lookupd-tls", "--tls-root-ca-file=" + cert, "--lookupd-token=queue-token"}
	first, second := harness.StartNSQDWith(t, "ours", flags, tcp), harness.StartNSQDWith(t, "ours", flags, tcp)
	first.Publish("orders", "message")
	// On a starved machine, the response to the publish can precede the response to the topic's
	// first query. A later response on the same subscription shows that the first has arrived.
	second.CreateTopic("marker")
	second.CreateChannel("marker", "m")
	first.CreateTopic("marker")
	harness.Eventually(t, harness.ReadyTimeout, "the subscription works", first.Channel("marker", "m", "", func(harness.ChannelState) bool { return true }))
	second.CreateTopic("orders")
	second.CreateChannel("orders", "a")
	first.AwaitOrders(1, "a")
	second.CreateChannel("orders", "b")
	first.AwaitOrders(1, "a", "b") // both channels are copied, so the topic has kept the message
}

func TestLookupdFollowIgnoresAMemberOfTheClusterBeforeRecovery(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	c := harness.StartCluster(t)
	old, survivor := c.Nodes[0], c.Nodes[2]
	old.Kill()
	c.Nodes[1].Kill()
	if code, stdout, stderr := harness.NSQCtl(t, []string{survivor.HTTP}, "cluster", "recover", "--yes"); code != 0 {
		t.Fatalf("recover exits with %d:\n%s%s", code, stdout, stderr)
	}
	joined := &harness.Node{ID: "n4", TCP: harness.FreeAddr(t), HTTP: harness.FreeAddr(t), Raft: harness.FreeAddr(t)}
	joined.Process = harness.NewProcess(t, joined.ID, survivor.Bin, "--broadcast-address=127.0.0.1", "--node-id=n4", "--data-path="+t.TempDir(),
		"--tcp-address="+joined.TCP, "--http-address="+joined.HTTP, "--raft-address="+joined.Raft, "--join="+survivor.Raft)
	joined.Args = harness.MemberFlags(joined.Args...)
	joined.MustStart()
	c.WaitReady(joined)
	d := harness.StartNSQDWith(t, "ours", []string{"--lookupd-follow"}, old.TCP, survivor.TCP)
	harness.Eventually(t, harness.ReadyTimeout, "the nsqd finds the new member", d.Logs(joined.TCP+"): adding peer", 0))

	old.MustStart()
	c.Nodes[1].MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "the old member responds", d.Logs(old.TCP+"): peer info", 0))
	d.Restart() // it asks for the members one second after its start
	time.Sleep(3 * time.Second)
	if got := harness.MustSend(t, "GET", d.HTTP, "/config/nsqlookupd_tcp_addresses", ""); !strings.Contains(got, joined.TCP) {
		t.Errorf("the nsqd has left the recovered cluster: %s", got)
	}
}
