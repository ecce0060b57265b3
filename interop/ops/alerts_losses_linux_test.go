package ops

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"nsqraft/interop/internal/harness"
)

const lossAdvice = "If its previous data directory or that of its replica still exists, start an nsqd with that --data-path. " +
	"Otherwise, acknowledge the loss with `nsqctl silence --for=0`, or in nsqadmin with a silence that never expires."

// A lossTest compares what nsqctl, nsqadmin and Prometheus report about two nsqds that replicate to each other.
type lossTest struct {
	*alertTest
	cluster          *harness.Cluster
	primary, replica *harness.NSQD
	nsqctl, nsqadmin *harness.Operator
}

// startLossTest returns once the replica has the primary's 100 messages.
func startLossTest(d *alertTest) *lossTest {
	c := harness.StartMemoryCluster(d.t)
	lookupds := harness.HTTPAddrs(c.Nodes)
	flags := []string{"--copies=2", harness.ReplicaOptional, "--takeover-after=1s"}
	l := &lossTest{
		alertTest: d,
		cluster:   c,
		primary:   harness.StartNSQDWith(d.t, "ours", flags, harness.TCPAddrs(c.Nodes)...),
		replica:   harness.StartNSQDWith(d.t, "ours", flags, harness.TCPAddrs(c.Nodes)...),
		nsqctl:    &harness.Operator{T: d.t, Lookupds: lookupds, Followed: new(sync.Map)},
		nsqadmin:  &harness.Operator{T: d.t, Lookupds: lookupds, Followed: new(sync.Map), Admin: harness.StartNSQRaftAdmin(d.t, lookupds...)},
	}
	d.addTargets("nsqlookupd", lookupds...)
	d.addTargets("nsqd", l.primary.HTTP, l.replica.HTTP)

	l.primary.CreateQueues("t/c")
	l.publish(100)
	harness.Eventually(d.t, alertLimit, "the replica has the messages", l.replica.ReportsReplication("Messages:100"))
	d.awaitSeries("sum(nsqd_copies_complete) == 2")
	return l
}

func (l *lossTest) publish(count int) {
	harness.MustSend(l.t, "POST", l.primary.HTTP, "/mpub?topic=t", strings.Repeat("x\n", count))
}

// replace starts a killed daemon with an empty data directory.
func (l *lossTest) replace(p *harness.Process) {
	p.Restart("--data-path=" + harness.MemoryDir(l.t))
}

// acknowledge waits until all observers report the loss of the nsqds, and writes them off.
func (l *lossTest) acknowledge(lost ...*harness.NSQD) {
	l.t.Helper()
	for _, d := range lost {
		problem := fmt.Sprintf("Messages of nsqd %s may be lost.", d.HTTP)
		l.nsqctl.AwaitProblem(problem, lossAdvice)
		l.nsqadmin.AwaitProblem(problem, lossAdvice)
	}
	l.awaitAlerts(2*time.Minute, slices.Repeat([]string{"NSQDMessagesLost"}, len(lost))...)

	for _, d := range lost {
		l.nsqctl.RunAdvised("nsqd " + d.HTTP)
	}
	l.nsqadmin.AwaitHealthy()
	l.awaitNoAlerts()
}

// awaitFailover waits for the failover, and removes the backlog, which would be a problem of its own.
func (l *lossTest) awaitFailover() {
	l.t.Helper()
	l.nsqctl.Await("the failover has ended", func() (string, bool) {
		_, output := l.nsqctl.Status()
		return output, strings.Contains(output, "The replica took over 100 messages.")
	})
	harness.MustSend(l.t, "POST", l.replica.HTTP, "/channel/empty?topic=t&channel=c", "")
}

func alertsOnReplacementAfterIncompleteFailover(d *alertTest) {
	l := startLossTest(d)
	l.replica.Kill()
	l.publish(900)
	l.primary.Kill()
	l.replica.MustStart()
	l.awaitFailover()

	l.replace(l.primary.Process)
	l.acknowledge(l.primary)
}

func alertsOnReplacementAfterCompleteFailover(d *alertTest) {
	l := startLossTest(d)
	l.primary.Kill()
	l.awaitFailover()

	l.replace(l.primary.Process)
	d.awaitSeries("sum(nsqd_copies_complete) == 2")
	l.nsqadmin.AwaitHealthy()
	d.awaitNoAlerts()

	// The absence of its predecessor must not make the replacement's retirement look like a crash.
	harness.StartNSQDWith(d.t, "ours", []string{"--copies=2"}, harness.TCPAddrs(l.cluster.Nodes)...)
	l.primary.MustStop()
	delete(d.targets, l.primary.HTTP)
	l.nsqadmin.AwaitHealthy()
	d.awaitNoAlerts()
}

// The replica returns from a backup that is older than its copy.
func alertsOnReplicaWithoutItsCopy(d *alertTest) {
	l := startLossTest(d)
	for _, m := range l.cluster.Nodes { // so that neither nsqd records the end of the other
		m.Kill()
	}
	l.replica.Kill()
	l.primary.Kill()
	for _, m := range l.cluster.Nodes {
		m.MustStart()
	}
	l.cluster.WaitReady(l.cluster.Nodes...)

	for _, arg := range l.replica.Args {
		if dir, ok := strings.CutPrefix(arg, "--data-path="); ok {
			if err := os.RemoveAll(filepath.Join(dir, "replicas")); err != nil {
				d.t.Fatal(err)
			}
		}
	}
	l.replica.MustStart()
	l.replace(l.primary.Process)
	l.acknowledge(l.primary)
}

// The members of both hosts fail with their nsqds, so the registry cannot record any absence.
func alertsOnTwoLostHosts(d *alertTest) {
	l := startLossTest(d)
	survivor, members := l.cluster.Nodes[0], l.cluster.Nodes[1:]
	l.cluster.Lead(survivor)
	for _, m := range members {
		m.Kill()
	}
	l.primary.Kill()
	l.replica.Kill()

	if code, stdout, stderr := harness.NSQCtl(d.t, []string{survivor.HTTP}, "cluster", "recover", "--yes"); code != 0 {
		d.t.Fatalf("recover exits with %d:\n%s%s", code, stdout, stderr)
	}
	for _, m := range members {
		l.replace(m.Process)
		l.cluster.WaitReady(m)
	}
	l.replace(l.primary.Process)
	l.replace(l.replica.Process)
	l.acknowledge(l.primary, l.replica)
}
