package interop

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// awaitOrders waits until each of the channels of topic orders has the depth.
func (d *nsqd) awaitOrders(depth int, channels ...string) {
	d.t.Helper()
	for _, name := range channels {
		eventually(d.t, seenTimeout, "channel "+name+" has its messages",
			d.channel("orders", name, fmt.Sprint(depth, " deep"), func(c channelState) bool { return c.Depth == depth }))
	}
}

func TestKnownChannelsAfterALookupdStall(t *testing.T) {
	skipWithoutOurs(t)
	t.Parallel()
	for which, bin := range map[string]string{"stock": stockBin("nsqlookupd"), "ours": ourBin("nsqlookupd")} {
		t.Run(which, func(t *testing.T) {
			t.Parallel()
			tcp, http := freeAddr(t), freeAddr(t)
			lookupd := newProcess(t, "nsqlookupd", bin, "--tcp-address="+tcp, "--http-address="+http, "--broadcast-address=127.0.0.1")
			lookupd.start()
			d := startNSQDOf(t, "ours", tcp)
			d.createTopic("other")
			eventually(t, readyTimeout, "the nsqd is registered", listed([]string{http}, "other", d.http))
			mustSend(t, "POST", http, "/channel/create?topic=orders&channel=b", "")
			lookupd.halt()
			d.publish("orders", "message")
			d.createChannel("orders", "a")
			time.Sleep(2 * time.Second)
			lookupd.signal(syscall.SIGCONT)
			d.awaitOrders(1, "a", "b")
		})
	}
}

func TestKnownChannelsWithoutAQuorum(t *testing.T) {
	skipWithoutOurs(t)
	t.Parallel()
	c := startCluster(t)
	mustSend(t, "POST", c.nodes[0].http, "/channel/create?topic=orders&channel=b", "")
	mustSend(t, "GET", c.nodes[0].http, "/topics?consistent=true", "")
	c.nodes[1].Kill()
	c.nodes[2].Kill()
	d := startNSQDOf(t, "ours", tcpAddrs(c.nodes)...)
	d.publish("orders", "message")
	d.createChannel("orders", "a")
	d.awaitOrders(1, "a", "b")

	other := startNSQDOf(t, "ours", tcpAddrs(c.nodes)...)
	other.createTopic("orders")
	other.createChannel("orders", "pending")
	d.awaitOrders(0, "pending")
	mustSend(t, "POST", d.http, "/channel/delete?topic=orders&channel=pending", "")
	if d.says("registrations are committed", 0)() == nil {
		t.Error("the nsqd reports a commit without a quorum")
	}

	c.nodes[1].start()
	eventually(t, readyTimeout, "the nsqd learns of the commit", d.says("registrations are committed", 0))
	other.createChannel("orders", "z")
	d.awaitOrders(0, "z")
	if d.channel("orders", "pending", "", func(channelState) bool { return true })() == nil {
		t.Error("the deleted channel came back")
	}
}

func TestKnownChannelsWithTLSAndRoles(t *testing.T) {
	skipWithoutOurs(t)
	t.Parallel()
	cert, key := certificate(t)
	users := filepath.Join(t.TempDir(), "users.toml")
	if err := os.WriteFile(users, fmt.Appendf(nil, "[users.queue]\nrole = \"nsqd\"\ntoken_sha256 = \"%x\"\n", sha256.Sum256([]byte("queue-token"))), 0o600); err != nil {
		t.Fatal(err)
	}
	tcp := freeAddr(t)
	// Nothing listens at the announced address, so the nsqds must use the dialled one.
	newProcess(t, "nsqlookupd", ourBin("nsqlookupd"), "--tcp-address="+tcp, "--http-address="+freeAddr(t), "--broadcast-address=127.0.0.77",
		"--tls-cert="+cert, "--tls-key="+key, "--tls-required", "--auth-file="+users).start()
	flags := []string{"--lookupd-tls", "--tls-root-ca-file=" + cert, "--lookupd-token=queue-token"}
	first, second := startNSQDWith(t, "ours", flags, tcp), startNSQDWith(t, "ours", flags, tcp)
	first.publish("orders", "message")
	second.createTopic("orders")
	second.createChannel("orders", "a")
	first.awaitOrders(1, "a")
	second.createChannel("orders", "b")
	first.awaitOrders(0, "b")
}

func TestFollowingIgnoresAMemberThatWasLeftBehind(t *testing.T) {
	skipWithoutOurs(t)
	t.Parallel()
	c := startCluster(t)
	old, survivor := c.nodes[0], c.nodes[2]
	old.Kill()
	c.nodes[1].Kill()
	if code, stdout, stderr := nsqctl(t, []string{survivor.http}, "cluster", "recover", "--yes"); code != 0 {
		t.Fatalf("recover exits with %d:\n%s%s", code, stdout, stderr)
	}
	joined := &node{id: "n4", tcp: freeAddr(t), http: freeAddr(t), raft: freeAddr(t)}
	joined.process = newProcess(t, joined.id, survivor.Bin, "--broadcast-address=127.0.0.1", "--node-id=n4", "--data-path="+t.TempDir(),
		"--tcp-address="+joined.tcp, "--http-address="+joined.http, "--raft-address="+joined.raft, "--join="+survivor.raft)
	joined.start()
	c.waitReady(joined)
	d := startNSQDWith(t, "ours", []string{"--lookupd-follow"}, old.tcp, survivor.tcp)
	eventually(t, readyTimeout, "the nsqd finds the new member", d.says(joined.tcp+"): adding peer", 0))

	old.start()
	c.nodes[1].start()
	eventually(t, readyTimeout, "the old member answers", d.says(old.tcp+"): peer info", 0))
	d.restart() // it asks for the members one second after its start
	time.Sleep(3 * time.Second)
	if got := mustSend(t, "GET", d.http, "/config/nsqlookupd_tcp_addresses", ""); !strings.Contains(got, joined.tcp) {
		t.Errorf("the nsqd has left the recovered cluster: %s", got)
	}
}
