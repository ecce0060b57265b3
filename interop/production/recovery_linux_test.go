package production

import (
	"fmt"
	"testing"
)

const (
	awaitCluster = "nsqctl cluster wait --members=3 --nsqds=3"
	// backlogSize is the number of messages that startWithBacklogs queues on each nsqd.
	backlogSize = 100
)

// startWithBacklogs sets up the recipe's daemons and policies, and queues consecutive numbers in orders/billing.
func (s *site) startWithBacklogs() (admin *machine) {
	admin = s.machines["admin"]
	admin.run("touch " + packageFile)
	s.followAll(recipePage, recipeSteps[:3]...)
	admin.run("nsqctl channel create orders billing")
	s.publishBacklogs("orders", 1)
	return admin
}

// publishBacklogs publishes consecutive numbers from first, backlogSize to each nsqd.
func (s *site) publishBacklogs(topic string, first int) {
	for n := 1; n <= 3; n++ {
		s.machines["admin"].run(fmt.Sprintf("seq %d %d | nsqctl pub %s --nsqd-http-address=nsq%d.example.com:4151", first, first+backlogSize-1, topic, n))
		first += backlogSize
	}
}

// wantBacklogsOnce checks that the channel has each message of startWithBacklogs, and no other.
func (s *site) wantBacklogsOnce() { s.wantQueued("orders billing", 1, 3*backlogSize) }

// wantQueued checks that a channel, given as "TOPIC CHANNEL", has each number from first to last once, and no other.
func (s *site) wantQueued(channel string, first, last int) {
	s.t.Helper()
	const compare = "nsqctl peek %s -n 1000 | grep -xE '[0-9]+' | sort -n | diff - <(seq %d %d) && echo equal"
	s.machines["admin"].await(fmt.Sprintf(compare, channel, first, last), "(?m)^equal$")
}

// onClusterHosts runs a command on the three hosts in turn.
func (s *site) onClusterHosts(command string) {
	for n := 1; n <= 3; n++ {
		s.machines[fmt.Sprint("nsq", n)].run(command)
	}
}

// This test takes the steps of "Host failure" in operations/cluster-operations.md. The hosts are lost after
// a graceful stop, so no automatic failover can stand in for a step.
func TestLostHostIsReplacedOrRemoved(t *testing.T) {
	isolated(t, func(s *site) {
		const lose = "systemctl stop nsqd nsqlookupd && rm -r /var/lib/nsqd /var/lib/nsqlookupd"
		admin := s.startWithBacklogs()

		s.machines["nsq2"].run(lose)
		s.machines["nsq2"].run("systemctl start nsqlookupd nsqd")
		s.wantBacklogsOnce()
		admin.run(awaitCluster)

		s.machines["nsq1"].run(lose)
		admin.await("nsqctl status", "nsqctl nsqd failover nsq1.example.com:4151")
		admin.run("nsqctl nsqd failover nsq1.example.com:4151 --yes")
		admin.run("nsqctl cluster remove n1 --yes")
		admin.run("nsqctl cluster wait --members=2 --nsqds=2")
		s.wantBacklogsOnce()
		admin.await("nsqctl status", `(?s)Data safety +healthy.*note: nsqd nsq1\S+ is down, and nsqd \S+ has taken over`)
	})
}
