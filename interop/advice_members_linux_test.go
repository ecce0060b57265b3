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

	const again = "Start n3 again. For one that is gone for good, start another with its --node-id, an empty --data-path and --join; if that waits, remove the old one with `nsqctl cluster remove`."
	n3.Kill()
	o.sees("1 member of the cluster does not answer: n3.", again)
	o.restarts(n3.process)
	o.well()

	n3.Kill()
	o.sees("1 member of the cluster does not answer: n3.", again)
	another := &node{tcp: freeAddr(o.t), http: freeAddr(o.t), raft: freeAddr(o.t)}
	another.process = newProcess(o.t, "another-n3", n3.Bin, "--broadcast-address=127.0.0.1", "--tcp-address="+another.tcp, "--http-address="+another.http, "--raft-address="+another.raft)
	o.restarts(another.process, "--node-id=n3", "--data-path="+filepath.Join(memoryDir(o.t), "n3"), "--join="+n1.raft)
	o.sees("nsqlookupd "+n3.http+" does not answer.", "Start it, or name it no longer.")
	o.lookupds = []string{n1.http, n2.http, another.http}
	o.well()
	n3 = another

	n2.Kill()
	n3.Kill()
	const lost = "Start n2 and n3 again. If their disks are lost, `nsqctl cluster recover` lets a survivor go on alone, which the others join with an empty --data-path."
	o.sees("The majority of the nsqlookupds is lost. 1 of 3 answer, 2 are needed.", lost)
	o.restarts(n2.process)
	o.restarts(n3.process)
	o.well()

	n2.Kill()
	n3.Kill()
	o.sees("The majority of the nsqlookupds is lost. 1 of 3 answer, 2 are needed.", lost)
	o.types("--yes")
	n2.start()
	n3.start()
	const anew = "Start it with an empty --data-path, and with --join in place of --initial-cluster."
	const oneOfTwo = anew + " Only if the old cluster was never without a leader, start the recovered one so instead."
	all := o.lookupds
	o.lookupds = []string{n1.http}
	o.sees("nsqlookupd n2 runs with the old data of this cluster, which was recovered without it.", oneOfTwo)
	o.sees("nsqlookupd n3 runs with the old data of this cluster, which was recovered without it.", oneOfTwo)
	o.lookupds = []string{n2.http}
	o.sees("nsqlookupd "+n2.http+" has the old data of a cluster that was recovered without it. There are two clusters now", oneOfTwo)
	n2.data = filepath.Join(memoryDir(o.t), "n2")
	o.restarts(n2.process, "--data-path="+n2.data, "--initial-cluster=", "--join="+n1.raft)
	o.lookupds = all
	o.sees("nsqlookupd "+n3.http+" has the old data of a cluster that was recovered without it. It answers lookups from them", anew)
	o.restarts(n3.process, "--data-path="+filepath.Join(memoryDir(o.t), "n3"), "--initial-cluster=", "--join="+n1.raft)
	o.well()

	o.lookupds = []string{n1.http}
	const unseen = "If they reach it, all is well. If not, open it, or set its --broadcast-address to one that they can reach."
	n2.restart("--broadcast-address=127.0.0.77", "--raft-advertise="+n2.raft)
	o.sees("nsqlookupd 127.0.0.77:"+portOf(n2.http)+" is well, but does not answer from here.", unseen)
	o.restarts(n2.process, "--broadcast-address=127.0.0.1")
	o.well()

	empty := filepath.Join(memoryDir(o.t), "empty")
	if err := os.RemoveAll(n2.data); err != nil {
		o.t.Fatal(err)
	}
	o.sees("The --data-path of nsqlookupd "+n2.http+" was deleted or replaced while it runs.",
		"Start it again with an empty --data-path while other members run, which bring it up to date; if it has none, only what nsqds register comes back.")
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
	o.sees("The cluster has one voter. It may not fail.", "Two more nsqlookupds with --join make it survive the loss of one.")
	second, third := member("n2"), member("n3")
	o.restarts(second.process, "--join="+first.raft)
	o.sees("The cluster has two voters. It works only while both run.", "Add a third with --join.")
	o.restarts(third.process, "--join="+first.raft)
	o.well()

	waits := member("n4", "--join=wait")
	waits.start()
	o.lookupds = []string{waits.http}
	o.sees("no nsqlookupd answers", "it begins once all members that it names have been started; one with --join=wait is taken in by nsqctl cluster add")
	o.lookupds = []string{first.http, waits.http}
	o.sees("nsqlookupd "+waits.http+" does not answer.", "It begins once all members that it names have been started; one with --join=wait is taken in by `nsqctl cluster add`.")
	o.types(waits.raft)
	o.well()

	namesake := member("n4", "--join="+first.raft)
	namesake.start()
	o.lookupds = []string{namesake.http}
	o.sees("no nsqlookupd answers", "it tries again by itself, until nothing is in its way")
	o.lookupds = []string{first.http, namesake.http}
	o.sees("nsqlookupd "+namesake.http+" does not answer.", "It tries again by itself, until nothing is in its way.")
	namesake.stop()
	o.lookupds = []string{first.http, waits.http}
	o.well()

	o.nsqctl("cluster remove n4 --yes")
	const removed = "Stop it, and take it out of --lookupd-tcp-address and --lookupd-http-address everywhere; or start it with an empty --data-path and --join."
	o.sees("nsqlookupd "+waits.http+" was removed from its cluster, and runs on.", removed)
	o.restarts(waits.process, "--data-path="+filepath.Join(memoryDir(o.t), "n4"), "--join="+first.raft)
	o.well()
	o.nsqctl("cluster remove n4 --yes")
	o.sees("nsqlookupd "+waits.http+" was removed from its cluster, and runs on.", removed)
	waits.stop()
	o.lookupds = []string{first.http}
	o.well()

	stranger := newAlone(o.t, filepath.Join(memoryDir(o.t), "n1"))
	stranger.start()
	o.lookupds = []string{first.http, stranger.http}
	o.sees("The nsqlookupds belong to 2 clusters: ", "Name the members of one cluster only, to nsqds, consumers and here.")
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
	o.sees("The disk of member n3 is slow.", "Give its --data-path a disk of its own, or see what else uses it.")
	o.restarts(n3.process, "--data-path="+filepath.Join(disks["n3"].dir, "anew")) // its old copy would be refused
	o.well()

	disks["n2"].resize("64m")
	o.sees("The disk of member n2 is nearly full.", "Make room on the disk of its --data-path.")
	disks["n2"].resize("4g")
	o.well()

	disk.resize("500m")
	o.sees("The disk of nsqd "+d.http+" is nearly full.", "Make room on the disk of its --data-path.")
	disk.resize("4g")
	o.well()

	const ill = "Most often it cannot write to its --data-path. Look at its disk and its log."
	disk.resize("100k")
	d.createTopic("orders")
	eventually(o.t, adviceLimit, "its disk is full", func() error {
		a, err := request("POST", d.http, "/pub?topic=orders", strings.Repeat("x", 10_000))
		if err == nil && a.status == 200 {
			err = errors.New("it is not")
		}
		return err
	})
	o.sees("nsqd "+d.http+" says that it is ill.", ill)
	o.sees("Topic orders has messages and no channel.", "Make room on that disk first, which a channel needs to get them. Then subscribe a consumer, which creates its channel.")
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
	o.sees("Topic audit has no room to give its messages to its channels.", "Make room on that disk: they go on by themselves then.")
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
	o.sees("nsqd "+moved.http+" says that it is ill. The data path "+data+" was deleted or replaced while it was in use: "+
		"nsqd keeps only what it has in memory; put the folder back, or start nsqd again with one that is there.", ill)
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
	o.sees("Member n3 runs, but the others do not reach it.", "They have to reach each other at their --raft-advertise: look for a firewall, or a link that is down.")
	r.run("ip addr add 10.9.0.3/32 dev lo")
	o.well()

	r.run("for i in 1 2 3; do ip addr del 10.9.0.$i/32 dev lo; done")
	o.sees("The nsqlookupds have no leader. 3 of 3 answer.", "One is elected within seconds once they reach each other at their --raft-advertise. If it takes longer, their logs say why.")
	r.run("for i in 1 2 3; do ip addr add 10.9.0.$i/32 dev lo; done")
	o.well()

	d.restart("--broadcast-address=queue7") // which is sought at the members' addresses, too
	o.sees("nsqd queue7:4151 is registered, but was never reached from here. The name queue7 is not known here.",
		"If consumers reach it, all is well: ask from where they run. If not, its --broadcast-address has to be a name that they know, or an address.")
	o.restarts(d, "--broadcast-address=127.0.0.9")
	o.well()

	o.lookupds = append(o.lookupds, "loookup:4161")
	o.sees("nsqlookupd loookup:4161 does not answer. The name loookup is not known here.", "Correct the name where it is given, or have it known here.")
	o.lookupds = httpAddrs(c.nodes)
	o.well()
}

func adviceOnStock(o *operator) {
	o.t.Parallel()
	a, b := startSubject(o.t, "stock", reachable), startSubject(o.t, "stock", reachable)
	o.lookupds = []string{a.http, b.http}
	d := startNSQDOf(o.t, "ours", a.tcp)
	o.sees("nsqd "+d.http+" is not registered with all nsqlookupds.", "Give it all of them as --lookupd-tcp-address.")
	o.restarts(d.process, "--lookupd-tcp-address="+a.tcp+","+b.tcp)
	o.well()

	b.Kill()
	o.sees("nsqlookupd "+b.http+" does not answer.", "Start it, or name it no longer.")
	b.start()
	o.well()
	b.Kill()
	o.sees("nsqlookupd "+b.http+" does not answer.", "Start it, or name it no longer.")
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
		"Start the other members, and check that they can reach its --raft-advertise.")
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
	o.sees("Topic t is paused in the registry, but on no nsqd.", "If that is not intended, run `nsqctl topic unpause t`.")
	o.types("")
	o.well()
	o.sees("Channel t / c is paused in the registry, but on no nsqd.", "If that is not intended, run `nsqctl channel unpause t c`.")
	o.types("")
	o.well()
}
