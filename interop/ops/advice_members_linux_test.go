package ops

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/admin/hostops"
	"nsqraft/interop/internal/harness"
)

func adviceOnMembers(o *harness.Operator) {
	o.T.Parallel()
	c := harness.StartMemoryCluster(o.T)
	o.Lookupds = harness.HTTPAddrs(c.Nodes)
	harness.StartNSQDOf(o.T, "ours", harness.TCPAddrs(c.Nodes)...)
	o.AwaitHealthy()
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]

	const again = "Start n3 again. To replace a permanently lost member, start a new one with the same --node-id and an empty --data-path. Keep its --initial-cluster if that lists a running member; otherwise use --join instead. If the new member keeps waiting to join, remove the old one with `nsqctl cluster remove`."
	n3.Kill()
	o.AwaitProblem("1 member of the cluster does not respond: n3.", again)
	o.Restart(n3.Process)
	o.AwaitHealthy()

	n3.Kill()
	o.AwaitProblem("1 member of the cluster does not respond: n3.", again)
	o.Restart(n3.Process, "--data-path="+filepath.Join(harness.MemoryDir(o.T), "n3"))
	o.AwaitHealthy()

	n3.Kill()
	o.AwaitProblem("1 member of the cluster does not respond: n3.", again)
	another := &harness.Node{TCP: harness.FreeAddr(o.T), HTTP: harness.FreeAddr(o.T), Raft: harness.FreeAddr(o.T)}
	another.Process = harness.NewProcess(o.T, "another-n3", n3.Bin, "--broadcast-address=127.0.0.1", "--tcp-address="+another.TCP, "--http-address="+another.HTTP, "--raft-address="+another.Raft)
	another.Args = harness.MemberFlags(another.Args...)
	o.Restart(another.Process, "--node-id=n3", "--data-path="+filepath.Join(harness.MemoryDir(o.T), "n3"), "--join="+n1.Raft)
	o.AwaitProblem("nsqlookupd "+n3.HTTP+" does not respond.", "Start it, or remove its address from the configuration.")
	o.Lookupds = []string{n1.HTTP, n2.HTTP, another.HTTP}
	o.AwaitHealthy()
	n3 = another

	n2.Kill()
	n3.Kill()
	const lost = "Start n2 and n3 again. If their disks are lost, run `nsqctl cluster recover` to force a new cluster from a surviving member. Then start the other members with an empty --data-path."
	o.AwaitProblem("The nsqlookupd cluster has lost its quorum. 1 of 3 voters respond, and 2 are required.", lost)
	o.Restart(n2.Process)
	o.Restart(n3.Process)
	o.AwaitHealthy()

	n2.Kill()
	n3.Kill()
	o.AwaitProblem("The nsqlookupd cluster has lost its quorum. 1 of 3 voters respond, and 2 are required.", lost)
	o.RunAdvised("--yes")
	n2.MustStart()
	n3.MustStart()
	const rejoin = "Restart it with an empty --data-path, and with --join instead of --initial-cluster."
	const oneOfTwo = rejoin + " Exception: if the old cluster never lost its leader, keep the old cluster and restart the recovered member in this way."
	all := o.Lookupds
	o.Lookupds = []string{n1.HTTP}
	o.AwaitProblem("nsqlookupd n2 is running with outdated data: this cluster was recovered without it.", oneOfTwo)
	o.AwaitProblem("nsqlookupd n3 is running with outdated data: this cluster was recovered without it.", oneOfTwo)
	o.Lookupds = []string{n2.HTTP}
	o.AwaitProblem("nsqlookupd "+n2.HTTP+" has outdated data from a cluster that was recovered without it. There are now two clusters", oneOfTwo)
	n2.Data = filepath.Join(harness.MemoryDir(o.T), "n2")
	o.Restart(n2.Process, "--data-path="+n2.Data, "--initial-cluster=", "--join="+n1.Raft)
	o.Lookupds = all
	o.AwaitProblem("nsqlookupd "+n3.HTTP+" has outdated data from a cluster that was recovered without it. It rejects lookups and registrations. The recovered cluster is at "+n1.Raft+".", rejoin)
	if a, err := harness.Request("GET", n3.HTTP, "/topics", ""); err != nil || a.Status != 503 {
		o.T.Fatalf("a lookup on the member of the old cluster returned %v, %v; want 503", a, err)
	}
	o.Lookupds = []string{n3.HTTP}
	o.AwaitProblem("member n3 is running, but rejects lookups", "the cluster was recovered without n3 and now runs at "+n1.Raft+". "+rejoin)
	o.Lookupds = all
	o.Restart(n3.Process, "--data-path="+filepath.Join(harness.MemoryDir(o.T), "n3"), "--initial-cluster=", "--join="+n1.Raft)
	o.AwaitHealthy()

	o.Lookupds = []string{n1.HTTP}
	const unseen = "If nsqds and consumers can reach it, no action is needed. Otherwise, allow access to this address, or set its --broadcast-address to an address that they can reach."
	n2.Restart("--broadcast-address=127.0.0.77", "--raft-advertise="+n2.Raft)
	o.AwaitProblem("nsqlookupd 127.0.0.77:"+harness.PortOf(n2.HTTP)+" is healthy, but is unreachable from this host.", unseen)
	o.Restart(n2.Process, "--broadcast-address=127.0.0.1")
	o.AwaitHealthy()

	empty := filepath.Join(harness.MemoryDir(o.T), "empty")
	if err := os.RemoveAll(n2.Data); err != nil {
		o.T.Fatal(err)
	}
	o.AwaitProblem("The --data-path of nsqlookupd "+n2.HTTP+" was deleted or replaced while it was running.",
		"Restart it with an empty --data-path while the other members are running; they bring it up to date. If there are no other members, only the registrations of running nsqds are restored.")
	o.Restart(n2.Process, "--data-path="+empty)
	o.AwaitHealthy()
}

func adviceOnGrowing(o *harness.Operator) {
	o.T.Parallel()
	member := func(id string, flags ...string) *harness.Node {
		n := &harness.Node{ID: id, TCP: harness.FreeAddr(o.T), HTTP: harness.FreeAddr(o.T), Raft: harness.FreeAddr(o.T), Data: filepath.Join(harness.MemoryDir(o.T), id)}
		n.Process = harness.NewProcess(o.T, id, harness.NSQRaftBin("nsqlookupd"), append([]string{"--node-id=" + id, "--data-path=" + n.Data, "--broadcast-address=127.0.0.1",
			"--tcp-address=" + n.TCP, "--http-address=" + n.HTTP, "--raft-address=" + n.Raft}, harness.MemberFlags(flags...)...)...)
		return n
	}
	first := harness.NewSingleNode(o.T, filepath.Join(harness.MemoryDir(o.T), "n1"))
	first.Args = harness.MemberFlags(first.Args...) // other members join it
	first.MustStart()
	o.Lookupds = []string{first.HTTP}
	harness.StartNSQDOf(o.T, "ours", first.TCP)
	o.AwaitProblem("The cluster has one voter. It has no fault tolerance.", "To tolerate one failure, start two more nsqlookupds with --join.")
	second, third := member("n2"), member("n3")
	o.Restart(second.Process, "--join="+first.Raft)
	o.AwaitProblem("The cluster has two voters. It loses its quorum if either of them fails.", "Start a third nsqlookupd with --join.")
	o.Restart(third.Process, "--join="+first.Raft)
	o.AwaitHealthy()

	waiting := member("n4", "--join=wait")
	waiting.MustStart()
	o.Lookupds = []string{waiting.HTTP}
	o.AwaitProblem("no nsqlookupd answers", "the nsqlookupd starts serving once all members in its configuration have started; if it runs with --join=wait, add it with nsqctl cluster add ADDRESS")
	o.Lookupds = []string{first.HTTP, waiting.HTTP}
	o.AwaitProblem("nsqlookupd "+waiting.HTTP+" does not respond.", "The cluster forms once all members in its --initial-cluster have started. If it runs with --join=wait, add it with `nsqctl cluster add`.")
	o.RunAdvised(waiting.Raft)
	o.AwaitHealthy()

	sameID := member("n4", "--join="+first.Raft)
	sameID.MustStart()
	o.Lookupds = []string{sameID.HTTP}
	o.AwaitProblem("no nsqlookupd answers", "the nsqlookupd retries automatically until the cause is resolved")
	o.Lookupds = []string{first.HTTP, sameID.HTTP}
	o.AwaitProblem("nsqlookupd "+sameID.HTTP+" does not respond.", "It retries automatically, and joins the cluster once the cause is fixed.")
	sameID.MustStop()
	o.Lookupds = []string{first.HTTP, waiting.HTTP}
	o.AwaitHealthy()

	o.NSQCtl("cluster remove n4 --yes")
	const removed = "Stop it and remove it from every --lookupd-tcp-address and --lookupd-http-address. To add it to the cluster again, restart it with an empty --data-path, and with --join instead of --initial-cluster."
	o.AwaitProblem("nsqlookupd "+waiting.HTTP+" was removed from its cluster, but is still running.", removed)
	o.Restart(waiting.Process, "--data-path="+filepath.Join(harness.MemoryDir(o.T), "n4"), "--join="+first.Raft)
	o.AwaitHealthy()
	o.NSQCtl("cluster remove n4 --yes")
	o.AwaitProblem("nsqlookupd "+waiting.HTTP+" was removed from its cluster, but is still running.", removed)
	waiting.MustStop()
	o.Lookupds = []string{first.HTTP}
	o.AwaitHealthy()

	otherCluster := harness.NewSingleNode(o.T, filepath.Join(harness.MemoryDir(o.T), "n1"))
	otherCluster.MustStart()
	o.Lookupds = []string{first.HTTP, otherCluster.HTTP}
	o.AwaitProblem("The nsqlookupds belong to 2 clusters: ", "Configure nsqds, consumers, nsqctl and nsqadmin with the members of one cluster only.")
	o.Lookupds = []string{first.HTTP}
	o.AwaitHealthy()
}

func adviceOnDisks(o *harness.Operator) {
	o.T.Parallel()
	disks := make(map[string]*harness.Volume)
	c := harness.NewCluster(o.T, func(id string) string {
		disks[id] = harness.NewTmpfs(o.T, "4g")
		return disks[id].Dir
	})
	for _, n := range c.Nodes {
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	o.Lookupds = harness.HTTPAddrs(c.Nodes)
	disk := harness.NewTmpfs(o.T, "4g")
	d := harness.StartNSQDWith(o.T, "ours", []string{"--mem-queue-size=0", "--data-path=" + disk.Dir}, harness.TCPAddrs(c.Nodes)...)
	o.AwaitHealthy()

	slow := newSlowDisk(o.T)
	n3 := c.Nodes[2]
	n3.Restart("--data-path=" + slow.Dir)
	o.AwaitHealthy()
	thaw := slow.Freeze()
	harness.MustSend(o.T, "POST", c.Nodes[0].HTTP, "/topic/create?topic=orders", "")
	time.Sleep(slowFsync)
	thaw()
	o.AwaitProblem("The disk of member n3 is slow.", "Move its --data-path to a dedicated disk, or check which other processes use the disk.")
	o.Restart(n3.Process, "--data-path="+filepath.Join(disks["n3"].Dir, "new")) // the member would refuse its outdated directory
	o.AwaitHealthy()

	disks["n2"].Resize("64m")
	o.AwaitProblem("The disk of member n2 is nearly full.", "Free up space on the disk that holds its --data-path.")
	disks["n2"].Resize("4g")
	o.AwaitHealthy()

	disk.Resize("500m")
	o.AwaitProblem("The disk of nsqd "+d.HTTP+" is nearly full.", "Free up space on the disk that holds its --data-path.")
	disk.Resize("4g")
	o.AwaitHealthy()

	const unhealthyAdvice = "The usual cause is a failed write to its --data-path. Check its disk and its log."
	disk.Resize("100k")
	d.CreateTopic("orders")
	harness.Eventually(o.T, harness.AdviceLimit, "a publish fails on the full disk", func() error {
		a, err := harness.Request("POST", d.HTTP, "/pub?topic=orders", strings.Repeat("x", 10_000))
		if err == nil && a.Status == 200 {
			err = errors.New("the publish succeeded")
		}
		return err
	})
	o.AwaitProblem("nsqd "+d.HTTP+" is unhealthy.", "Free up space on the disk that holds its --data-path.") // as part of the full disk
	o.AwaitProblem("Topic orders has messages and no channel.", "Free up space on that disk, because publishes fail while it is full. Start a consumer; subscribing creates its channel.")
	disk.Resize("4g")
	o.Connect(harness.Consumer(o.T, "orders", func(*nsq.Message) error { return nil }), d)
	o.AwaitHealthy()

	disk = harness.NewTmpfs(o.T, "4g") // for an nsqd without finished messages, which cannot free space itself
	d = harness.StartNSQDWith(o.T, "ours", []string{harness.Unsynced, "--mem-queue-size=0", "--data-path=" + disk.Dir}, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("audit")
	// On a full disk, a topic can still pass a few hundred messages to its channels in memory.
	harness.MustSend(o.T, "POST", d.HTTP, "/mpub?topic=audit", strings.Repeat("x\n", 1000))
	disk.Resize("1m")
	free := disk.Fill()
	// The channel exists although nsqd cannot store its name.
	if a, err := harness.Request("POST", d.HTTP, "/channel/create?topic=audit&channel=c", ""); err != nil || a.Status != 503 {
		o.T.Fatalf("on a full disk, the creation of a channel returns %d %s, %v; want 503", a.Status, a.Body, err)
	}
	o.AwaitProblem("Topic audit lacks the disk space to copy its messages to its channels.", "Free up space on that disk. Delivery then resumes automatically.")
	free()
	disk.Resize("4g")
	o.Connect(harness.Consumer(o.T, "audit", func(*nsq.Message) error { return nil }), d)
	o.AwaitHealthy()

	data := filepath.Join(o.T.TempDir(), "data")
	if err := os.Mkdir(data, 0o700); err != nil {
		o.T.Fatal(err)
	}
	moved := harness.StartNSQDWith(o.T, "ours", []string{"--data-path=" + data}, harness.TCPAddrs(c.Nodes)...)
	o.AwaitHealthy()
	if err := os.Rename(data, data+".away"); err != nil {
		o.T.Fatal(err)
	}
	o.AwaitProblem("nsqd "+moved.HTTP+" is unhealthy. The data path "+data+" was deleted or replaced while it was in use: "+
		"nsqd can keep messages only in memory; restore the directory, or restart nsqd with an existing --data-path.", unhealthyAdvice)
	if err := os.Rename(data+".away", data); err != nil {
		o.T.Fatal(err)
	}
	o.AwaitHealthy()
}

// slowFsync exceeds the fsync latency of a healthy disk.
const slowFsync = 200 * time.Millisecond

// newSlowDisk returns a volume with ample free space, which supports Freeze.
func newSlowDisk(t *testing.T) *harness.Volume {
	t.Helper()
	image := filepath.Join(harness.MemoryDir(t), "disk")
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 2<<30), hostops.Run("mkfs.ext4", "-q", "-F", image)); err != nil {
		t.Skipf("needs mkfs.ext4: %v", err)
	}
	return harness.NewVolume(t, "-t", "ext4", "-o", "loop", image)
}

// startOnOwnAddresses starts a cluster in the network of r. Member N has the Raft address 10.9.0.N:4162.
func startOnOwnAddresses(o *harness.Operator, r *sandbox) *harness.Cluster {
	c := harness.NewCluster(o.T, func(id string) string { return filepath.Join(harness.MemoryDir(o.T), id) })
	for i, n := range c.Nodes {
		own := fmt.Sprintf("10.9.0.%d", i+1)
		r.run("ip addr add " + own + "/32 dev lo")
		n.Args = n.With("--raft-address="+own+":4162", "--initial-cluster=n1=10.9.0.1:4162,n2=10.9.0.2:4162,n3=10.9.0.3:4162")
		n.MustStart()
	}
	o.Lookupds = harness.HTTPAddrs(c.Nodes)
	return c
}

func adviceOnLinks(o *harness.Operator) {
	r := newSandbox(o.T)
	startOnOwnAddresses(o, r)
	o.AwaitHealthy()
	for _, fault := range []struct{ match, advice string }{
		{"", "Check the firewall rules and routes between these members. Each member must be able to open connections to the --raft-advertise address of every other member. Check their logs for a refused version or certificate. With TLS, also check that large packets pass."},
		{"-m length --length 1400:65535", `Large packets are lost between these members. Set the MTU of their network interfaces to that of the path, or allow ICMP "fragmentation needed" messages.`},
	} {
		o.Await("n3 is the leader", func() (string, bool) {
			_, stdout, stderr := harness.NSQCtl(o.T, o.Lookupds, "cluster", "transfer", "n3")
			_, output := o.Status()
			return stdout + stderr + output, strings.Contains(output, "leader n3")
		})
		rule := "INPUT -d 10.9.0.3 -p tcp --dport 4162 " + fault.match + " -j DROP"
		r.run("iptables -I " + rule)
		o.AwaitProblem("Member n3 has 2 broken links: n1 to n3, n2 to n3.", fault.advice)
		if _, output := o.Status(); strings.Contains(output, "Member n1 is") || strings.Contains(output, "Member n2 is") {
			o.T.Errorf("nsqctl status blames a healthy member:\n%s", output)
		}
		r.run("iptables -D " + rule)
		o.AwaitHealthy()
	}
}

func adviceOnWaitingMembers(o *harness.Operator) {
	o.T.Parallel()
	c := harness.StartMemoryCluster(o.T)
	o.Lookupds = harness.HTTPAddrs(c.Nodes)
	o.AwaitHealthy()
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	empty := func() string { return "--data-path=" + filepath.Join(harness.MemoryDir(o.T), "empty") }
	const waiting = "Member n3 is running without its data, and is waiting to join the cluster."

	n3.Restart(empty(), "--initial-cluster=", "--join="+harness.FreeAddr(o.T))
	o.AwaitProblem(waiting, "Fix the cause; it retries automatically. If none of its --join addresses is a running member, restart it with --join set to the Raft addresses of the running members.")
	if _, output := o.Status(); strings.Contains(output, "Start n3 again") {
		o.T.Errorf("nsqctl status advises starting a running member:\n%s", output)
	}
	o.Restart(n3.Process, "--join="+n1.Raft+","+n2.Raft)
	o.AwaitHealthy()

	n2.Kill()
	n3.Kill()
	n2.Restart(empty())
	n3.Restart(empty())
	o.AwaitProblem(waiting, "It retries automatically, and can join once the cluster has a quorum.")
	o.AwaitProblem("The nsqlookupd cluster has lost its quorum.",
		"If the waiting members' data still exists, restart them with that --data-path. Otherwise, run `nsqctl cluster recover` to force a new cluster from a surviving member, which they then join.")
	o.RunAdvised("--yes")
	o.AwaitHealthy()
}

func adviceOnNetworks(o *harness.Operator) {
	r := newSandbox(o.T)
	c := startOnOwnAddresses(o, r)
	d := harness.NewProcess(o.T, "nsqd", harness.NSQRaftBin("nsqd"), append(harness.RepeatFlag("--lookupd-tcp-address", harness.TCPAddrs(c.Nodes)), "--tcp-address=127.0.0.9:4150", "--http-address=127.0.0.9:4151",
		"--broadcast-address=127.0.0.9", "--data-path="+o.T.TempDir())...)
	d.MustStart()
	o.AwaitHealthy()

	r.run("ip addr del 10.9.0.3/32 dev lo")
	o.AwaitProblem("Member n3 is running, but the other members cannot reach it.", "Members must be able to reach each other at their --raft-advertise addresses. Check for a firewall or a failed network link, and check their logs for a rejected certificate.")
	r.run("ip addr add 10.9.0.3/32 dev lo")
	o.AwaitHealthy()

	r.run("for i in 1 2 3; do ip addr del 10.9.0.$i/32 dev lo; done")
	o.AwaitProblem("The nsqlookupds have no leader. 3 of 3 voters respond.", "A leader is elected within seconds once the members can reach each other at their --raft-advertise addresses. If it takes longer, check their logs.")
	r.run("for i in 1 2 3; do ip addr add 10.9.0.$i/32 dev lo; done")
	o.AwaitHealthy()

	d.Restart("--broadcast-address=queue7") // the name is also tried at the members' addresses
	o.AwaitProblem("nsqd queue7:4151 is registered, but has never been reachable from this host. The host name queue7 cannot be resolved.",
		"If consumers can reach it, nothing is wrong: run this check from their network. Otherwise, set its --broadcast-address to an IP address or to a host name that consumers can resolve.")
	o.Restart(d, "--broadcast-address=127.0.0.9")
	o.AwaitHealthy()

	o.Lookupds = append(o.Lookupds, "loookup:4161")
	o.AwaitProblem("nsqlookupd loookup:4161 does not respond. The host name loookup cannot be resolved.", "Correct the host name in the configuration, or make it resolvable from this host.")
	o.Lookupds = harness.HTTPAddrs(c.Nodes)
	o.AwaitHealthy()
}

func adviceOnUpstreamLookupds(o *harness.Operator) {
	o.T.Parallel()
	a, b := harness.StartSubject(o.T, "stock", harness.Reachable), harness.StartSubject(o.T, "stock", harness.Reachable)
	o.Lookupds = []string{a.HTTP, b.HTTP}
	d := harness.StartNSQDOf(o.T, "ours", a.TCP)
	o.AwaitProblem("nsqd "+d.HTTP+" is not registered with all nsqlookupds.", "Give it a --lookupd-tcp-address for every nsqlookupd.")
	o.Restart(d.Process, "--lookupd-tcp-address="+a.TCP+","+b.TCP)
	o.AwaitHealthy()

	b.Kill()
	o.AwaitProblem("nsqlookupd "+b.HTTP+" does not respond.", "Start it, or remove its address from the configuration.")
	b.MustStart()
	o.AwaitHealthy()
	b.Kill()
	o.AwaitProblem("nsqlookupd "+b.HTTP+" does not respond.", "Start it, or remove its address from the configuration.")
	o.Lookupds = []string{a.HTTP}
	o.AwaitHealthy()
}

func adviceOnMoving(o *harness.Operator) {
	o.T.Parallel()
	c := harness.StartMemoryCluster(o.T)
	o.Lookupds = harness.HTTPAddrs(c.Nodes)
	o.AwaitHealthy()
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	n1.Kill()
	n2.Kill()
	n3.Restart("--initial-cluster=", "--raft-address="+harness.FreeAddr(o.T), "--serve-stale-after=1s")
	o.AwaitProblem("The cluster has not accepted the new Raft address of nsqlookupd "+n3.HTTP+".",
		"Start the other members, and check that they can reach its --raft-advertise address.")
	o.Restart(n1.Process)
	o.Restart(n2.Process)
	o.AwaitHealthy()
}

// Upstream tools unpause on the nsqd only, which leaves the pause in the registry.
func adviceOnRegistryPauses(o *harness.Operator) {
	o.T.Parallel()
	l := harness.StartSubject(o.T, "ours", harness.Reachable)
	o.Lookupds = []string{l.HTTP}
	o.NSQCtl("channel create t c")
	harness.MustSend(o.T, "POST", l.HTTP, "/topic/pause?topic=t", "")
	harness.MustSend(o.T, "POST", l.HTTP, "/channel/pause?topic=t&channel=c", "")
	d := harness.StartNSQDOf(o.T, "ours", l.TCP)
	d.CreateTopic("t")
	o.Await("the nsqd has both pauses", func() (string, bool) {
		_, output := o.Status()
		return output, !strings.Contains(output, "paused in the registry")
	})
	harness.MustSend(o.T, "POST", d.HTTP, "/topic/unpause?topic=t", "")
	harness.MustSend(o.T, "POST", d.HTTP, "/channel/unpause?topic=t&channel=c", "")
	o.AwaitProblem("Topic t is paused in the registry, but not on any nsqd.", "If that is not intended, run `nsqctl topic unpause t`.")
	o.RunAdvised("")
	o.AwaitHealthy()
	o.AwaitProblem("Channel t / c is paused in the registry, but not on any nsqd.", "If that is not intended, run `nsqctl channel unpause t c`.")
	o.RunAdvised("")
	o.AwaitHealthy()
}
