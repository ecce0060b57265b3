package interop

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"
)

func adviceOnMembers(o *operator) {
	o.t.Parallel()
	c := startSwiftCluster(o.t)
	o.lookupds = httpAddrs(c.nodes)
	startNSQDOf(o.t, "ours", tcpAddrs(c.nodes)...)
	o.well()
	n1, n2, n3 := c.nodes[0], c.nodes[1], c.nodes[2]

	const again = "Start n3 again. To replace a permanently lost member, start a new one with the same --node-id, an empty --data-path and --join. If the new member keeps waiting to join, remove the old one with `nsqctl cluster remove`."
	n3.Kill()
	o.sees("1 member of the cluster does not respond: n3.", again)
	o.restarts(n3.process)
	o.well()

	n3.Kill()
	o.sees("1 member of the cluster does not respond: n3.", again)
	another := &node{tcp: freeAddr(o.t), http: freeAddr(o.t), raft: freeAddr(o.t)}
	another.process = newProcess(o.t, "another-n3", n3.Bin, "--broadcast-address=127.0.0.1", "--tcp-address="+another.tcp, "--http-address="+another.http, "--raft-address="+another.raft)
	o.restarts(another.process, "--node-id=n3", "--data-path="+filepath.Join(memoryDir(o.t), "n3"), "--join="+n1.raft)
	o.sees("nsqlookupd "+n3.http+" does not respond.", "Start it, or remove its address from the configuration.")
	o.lookupds = []string{n1.http, n2.http, another.http}
	o.well()
	n3 = another

	n2.Kill()
	n3.Kill()
	const lost = "Start n2 and n3 again. If their disks are lost, run `nsqctl cluster recover` to force a new cluster from a surviving member. Then start the other members with an empty --data-path."
	o.sees("The nsqlookupd cluster has lost its quorum. 1 of 3 voters respond, and 2 are required.", lost)
	o.restarts(n2.process)
	o.restarts(n3.process)
	o.well()

	n2.Kill()
	n3.Kill()
	o.sees("The nsqlookupd cluster has lost its quorum. 1 of 3 voters respond, and 2 are required.", lost)
	o.types("--yes")
	n2.start()
	n3.start()
	const anew = "Restart it with an empty --data-path, and with --join instead of --initial-cluster."
	const oneOfTwo = anew + " Exception: if the old cluster never lost its leader, keep the old cluster and restart the recovered member in this way."
	all := o.lookupds
	o.lookupds = []string{n1.http}
	o.sees("nsqlookupd n2 is running with outdated data: this cluster was recovered without it.", oneOfTwo)
	o.sees("nsqlookupd n3 is running with outdated data: this cluster was recovered without it.", oneOfTwo)
	o.lookupds = []string{n2.http}
	o.sees("nsqlookupd "+n2.http+" has outdated data from a cluster that was recovered without it. There are now two clusters", oneOfTwo)
	n2.data = filepath.Join(memoryDir(o.t), "n2")
	o.restarts(n2.process, "--data-path="+n2.data, "--initial-cluster=", "--join="+n1.raft)
	o.lookupds = all
	o.sees("nsqlookupd "+n3.http+" has outdated data from a cluster that was recovered without it. It rejects lookups and registrations. The recovered cluster is at "+n1.raft+".", anew)
	if a, err := request("GET", n3.http, "/topics", ""); err != nil || a.status != 503 {
		o.t.Fatalf("lookup on the member that was left behind: %v, %v; want 503", a, err)
	}
	o.lookupds = []string{n3.http}
	o.sees("member n3 is running, but rejects lookups", "the cluster was recovered without n3 and now runs at "+n1.raft+". "+anew)
	o.lookupds = all
	o.restarts(n3.process, "--data-path="+filepath.Join(memoryDir(o.t), "n3"), "--initial-cluster=", "--join="+n1.raft)
	o.well()

	o.lookupds = []string{n1.http}
	const unseen = "If nsqds and consumers can reach it, no action is needed. Otherwise, allow access to this address, or set its --broadcast-address to an address that they can reach."
	n2.restart("--broadcast-address=127.0.0.77", "--raft-advertise="+n2.raft)
	o.sees("nsqlookupd 127.0.0.77:"+portOf(n2.http)+" is healthy, but is unreachable from this host.", unseen)
	o.restarts(n2.process, "--broadcast-address=127.0.0.1")
	o.well()

	empty := filepath.Join(memoryDir(o.t), "empty")
	if err := os.RemoveAll(n2.data); err != nil {
		o.t.Fatal(err)
	}
	o.sees("The --data-path of nsqlookupd "+n2.http+" was deleted or replaced while it was running.",
		"Restart it with an empty --data-path while the other members are running; they bring it up to date. If there are no other members, only the registrations of running nsqds are restored.")
	o.restarts(n2.process, "--data-path="+empty)
	o.well()
}

func adviceOnGrowing(o *operator) {
	o.t.Parallel()
	member := func(id string, flags ...string) *node {
		n := &node{id: id, tcp: freeAddr(o.t), http: freeAddr(o.t), raft: freeAddr(o.t), data: filepath.Join(memoryDir(o.t), id)}
		n.process = newProcess(o.t, id, ourBin("nsqlookupd"), append([]string{"--node-id=" + id, "--data-path=" + n.data, "--broadcast-address=127.0.0.1",
			"--tcp-address=" + n.tcp, "--http-address=" + n.http, "--raft-address=" + n.raft}, flags...)...)
		return n
	}
	first := newAlone(o.t, filepath.Join(memoryDir(o.t), "n1"))
	first.start()
	o.lookupds = []string{first.http}
	startNSQDOf(o.t, "ours", first.tcp)
	o.sees("The cluster has one voter. It has no fault tolerance.", "To tolerate one failure, start two more nsqlookupds with --join.")
	second, third := member("n2"), member("n3")
	o.restarts(second.process, "--join="+first.raft)
	o.sees("The cluster has two voters. It loses its quorum if either of them fails.", "Start a third nsqlookupd with --join.")
	o.restarts(third.process, "--join="+first.raft)
	o.well()

	waits := member("n4", "--join=wait")
	waits.start()
	o.lookupds = []string{waits.http}
	o.sees("no nsqlookupd answers", "the nsqlookupd starts serving once all members in its configuration have started; if it runs with --join=wait, add it with nsqctl cluster add ADDRESS")
	o.lookupds = []string{first.http, waits.http}
	o.sees("nsqlookupd "+waits.http+" does not respond.", "The cluster forms once all members in its --initial-cluster have started. If it runs with --join=wait, add it with `nsqctl cluster add`.")
	o.types(waits.raft)
	o.well()

	namesake := member("n4", "--join="+first.raft)
	namesake.start()
	o.lookupds = []string{namesake.http}
	o.sees("no nsqlookupd answers", "the nsqlookupd retries automatically until the cause is resolved")
	o.lookupds = []string{first.http, namesake.http}
	o.sees("nsqlookupd "+namesake.http+" does not respond.", "It retries automatically, and joins the cluster once the cause is fixed.")
	namesake.stop()
	o.lookupds = []string{first.http, waits.http}
	o.well()

	o.nsqctl("cluster remove n4 --yes")
	const removed = "Stop it and remove it from every --lookupd-tcp-address and --lookupd-http-address. To add it to the cluster again, restart it with an empty --data-path and --join."
	o.sees("nsqlookupd "+waits.http+" was removed from its cluster, but is still running.", removed)
	o.restarts(waits.process, "--data-path="+filepath.Join(memoryDir(o.t), "n4"), "--join="+first.raft)
	o.well()
	o.nsqctl("cluster remove n4 --yes")
	o.sees("nsqlookupd "+waits.http+" was removed from its cluster, but is still running.", removed)
	waits.stop()
	o.lookupds = []string{first.http}
	o.well()

	stranger := newAlone(o.t, filepath.Join(memoryDir(o.t), "n1"))
	stranger.start()
	o.lookupds = []string{first.http, stranger.http}
	o.sees("The nsqlookupds belong to 2 clusters: ", "Configure nsqds, consumers, nsqctl and nsqadmin with the members of one cluster only.")
	o.lookupds = []string{first.http}
	o.well()
}

func adviceOnDisks(o *operator) {
	o.t.Parallel()
	disks := make(map[string]*volume)
	c := newCluster(o.t, func(id string) string {
		disks[id] = newTmpfs(o.t, "4g")
		return disks[id].dir
	})
	for _, n := range c.nodes {
		n.start()
	}
	c.waitReady(c.nodes...)
	o.lookupds = httpAddrs(c.nodes)
	disk := newTmpfs(o.t, "4g")
	d := startNSQDWith(o.t, "ours", []string{"--mem-queue-size=0", "--data-path=" + disk.dir}, tcpAddrs(c.nodes)...)
	o.well()

	slow := newSlowDisk(o.t)
	n3 := c.nodes[2]
	n3.restart("--data-path=" + slow.dir)
	o.well()
	thaw := slow.freeze()
	mustSend(o.t, "POST", c.nodes[0].http, "/topic/create?topic=orders", "")
	time.Sleep(slowFsync)
	thaw()
	o.sees("The disk of member n3 is slow.", "Move its --data-path to a dedicated disk, or check which other processes use the disk.")
	o.restarts(n3.process, "--data-path="+filepath.Join(disks["n3"].dir, "anew")) // its old copy would be refused
	o.well()

	disks["n2"].resize("64m")
	o.sees("The disk of member n2 is nearly full.", "Free up space on the disk that holds its --data-path.")
	disks["n2"].resize("4g")
	o.well()

	disk.resize("500m")
	o.sees("The disk of nsqd "+d.http+" is nearly full.", "Free up space on the disk that holds its --data-path.")
	disk.resize("4g")
	o.well()

	const ill = "The usual cause is a failed write to its --data-path. Check its disk and its log."
	disk.resize("100k")
	d.createTopic("orders")
	eventually(o.t, adviceLimit, "its disk is full", func() error {
		a, err := request("POST", d.http, "/pub?topic=orders", strings.Repeat("x", 10_000))
		if err == nil && a.status == 200 {
			err = errors.New("it is not")
		}
		return err
	})
	o.sees("nsqd "+d.http+" is unhealthy.", ill)
	o.sees("Topic orders has messages and no channel.", "First free up space on that disk, because copying the messages to a channel requires it. Then start a consumer; subscribing creates its channel.")
	disk.resize("4g")
	o.connect(consumer(o.t, "orders", func(*nsq.Message) error { return nil }), d)
	o.well()

	disk = newTmpfs(o.t, "4g") // of an nsqd that has nothing to remove, and so makes no room by itself
	d = startNSQDWith(o.t, "ours", []string{"--mem-queue-size=0", "--data-path=" + disk.dir}, tcpAddrs(c.nodes)...)
	d.createTopic("audit")
	d.publish("audit", "x")
	disk.resize("1m")
	free := disk.fill()
	d.createChannel("audit", "c")
	o.sees("Topic audit lacks the disk space to copy its messages to its channels.", "Free up space on that disk. Delivery then resumes automatically.")
	free()
	disk.resize("4g")
	o.connect(consumer(o.t, "audit", func(*nsq.Message) error { return nil }), d)
	o.well()

	data := filepath.Join(o.t.TempDir(), "data")
	if err := os.Mkdir(data, 0o700); err != nil {
		o.t.Fatal(err)
	}
	moved := startNSQDWith(o.t, "ours", []string{"--data-path=" + data}, tcpAddrs(c.nodes)...)
	o.well()
	if err := os.Rename(data, data+".away"); err != nil {
		o.t.Fatal(err)
	}
	o.sees("nsqd "+moved.http+" is unhealthy. The data path "+data+" was deleted or replaced while it was in use: "+
		"nsqd can keep messages only in memory; restore the directory, or restart nsqd with an existing --data-path.", ill)
	if err := os.Rename(data+".away", data); err != nil {
		o.t.Fatal(err)
	}
	o.well()
}

// slowFsync is longer than what a disk takes that is well.
const slowFsync = 200 * time.Millisecond

// newSlowDisk is a disk with room, which hangs when it is told to.
func newSlowDisk(t *testing.T) *volume {
	t.Helper()
	image := filepath.Join(memoryDir(t), "disk")
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 2<<30), command("mkfs.ext4", "-q", "-F", image)); err != nil {
		t.Skipf("needs mkfs.ext4: %v", err)
	}
	return newVolume(t, "-t", "ext4", "-o", "loop", image)
}

// resize gives a volume in memory another size.
func (v *volume) resize(size string) {
	v.t.Helper()
	if err := command("mount", "-o", "remount,size="+size, v.dir); err != nil {
		v.t.Fatal(err)
	}
}

func adviceOnNetworks(o *operator) {
	r := newReader(o.t)
	c := newCluster(o.t, func(id string) string { return filepath.Join(memoryDir(o.t), id) })
	for i, n := range c.nodes {
		own := fmt.Sprintf("10.9.0.%d", i+1)
		r.run("ip addr add " + own + "/32 dev lo")
		n.Args = n.with("--raft-address="+own+":4162", "--initial-cluster=n1=10.9.0.1:4162,n2=10.9.0.2:4162,n3=10.9.0.3:4162")
		n.start()
	}
	o.lookupds = httpAddrs(c.nodes)
	d := newProcess(o.t, "nsqd", ourBin("nsqd"), append(each("--lookupd-tcp-address", tcpAddrs(c.nodes)), "--tcp-address=127.0.0.9:4150", "--http-address=127.0.0.9:4151",
		"--broadcast-address=127.0.0.9", "--data-path="+o.t.TempDir())...)
	d.start()
	o.well()

	r.run("ip addr del 10.9.0.3/32 dev lo")
	o.sees("Member n3 is running, but the other members cannot reach it.", "Members must be able to reach each other at their --raft-advertise addresses. Check for a firewall or a failed network link.")
	r.run("ip addr add 10.9.0.3/32 dev lo")
	o.well()

	r.run("for i in 1 2 3; do ip addr del 10.9.0.$i/32 dev lo; done")
	o.sees("The nsqlookupds have no leader. 3 of 3 voters respond.", "A leader is elected within seconds once the members can reach each other at their --raft-advertise addresses. If it takes longer, check their logs.")
	r.run("for i in 1 2 3; do ip addr add 10.9.0.$i/32 dev lo; done")
	o.well()

	d.restart("--broadcast-address=queue7") // which is sought at the members' addresses, too
	o.sees("nsqd queue7:4151 is registered, but has never been reachable from this host. The host name queue7 cannot be resolved.",
		"If consumers can reach it, nothing is wrong: run this check from their network. Otherwise, set its --broadcast-address to an IP address or to a host name that consumers can resolve.")
	o.restarts(d, "--broadcast-address=127.0.0.9")
	o.well()

	o.lookupds = append(o.lookupds, "loookup:4161")
	o.sees("nsqlookupd loookup:4161 does not respond. The host name loookup cannot be resolved.", "Correct the host name in the configuration, or make it resolvable from this host.")
	o.lookupds = httpAddrs(c.nodes)
	o.well()
}

func adviceOnStock(o *operator) {
	o.t.Parallel()
	a, b := startSubject(o.t, "stock", reachable), startSubject(o.t, "stock", reachable)
	o.lookupds = []string{a.http, b.http}
	d := startNSQDOf(o.t, "ours", a.tcp)
	o.sees("nsqd "+d.http+" is not registered with all nsqlookupds.", "Give it a --lookupd-tcp-address for every nsqlookupd.")
	o.restarts(d.process, "--lookupd-tcp-address="+a.tcp+","+b.tcp)
	o.well()

	b.Kill()
	o.sees("nsqlookupd "+b.http+" does not respond.", "Start it, or remove its address from the configuration.")
	b.start()
	o.well()
	b.Kill()
	o.sees("nsqlookupd "+b.http+" does not respond.", "Start it, or remove its address from the configuration.")
	o.lookupds = []string{a.http}
	o.well()
}

func adviceOnMoving(o *operator) {
	o.t.Parallel()
	c := startSwiftCluster(o.t)
	o.lookupds = httpAddrs(c.nodes)
	o.well()
	n1, n2, n3 := c.nodes[0], c.nodes[1], c.nodes[2]
	n1.Kill()
	n2.Kill()
	n3.restart("--initial-cluster=", "--raft-address="+freeAddr(o.t), "--serve-stale-after=1s")
	o.sees("The cluster has not accepted the new Raft address of nsqlookupd "+n3.http+".",
		"Start the other members, and check that they can reach its --raft-advertise address.")
	o.restarts(n1.process)
	o.restarts(n2.process)
	o.well()
}

// Upstream tools unpause on the nsqd only, which leaves the pause in the registry.
func adviceOnRegistryPauses(o *operator) {
	o.t.Parallel()
	l := startSubject(o.t, "ours", reachable)
	o.lookupds = []string{l.http}
	o.nsqctl("channel create t c")
	mustSend(o.t, "POST", l.http, "/topic/pause?topic=t", "")
	mustSend(o.t, "POST", l.http, "/channel/pause?topic=t&channel=c", "")
	d := startNSQDOf(o.t, "ours", l.tcp)
	d.createTopic("t")
	o.await("the nsqd has both pauses", func() (string, bool) {
		_, said := o.status()
		return said, !strings.Contains(said, "paused in the registry")
	})
	mustSend(o.t, "POST", d.http, "/topic/unpause?topic=t", "")
	mustSend(o.t, "POST", d.http, "/channel/unpause?topic=t&channel=c", "")
	o.sees("Topic t is paused in the registry, but not on any nsqd.", "If that is not intended, run `nsqctl topic unpause t`.")
	o.types("")
	o.well()
	o.sees("Channel t / c is paused in the registry, but not on any nsqd.", "If that is not intended, run `nsqctl channel unpause t c`.")
	o.types("")
	o.well()
}
