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
	for i := range 3 {
		admin.run(fmt.Sprintf("seq %d %d | nsqctl pub orders --nsqd-http-address=nsq%d.example.com:4151", i*backlogSize+1, (i+1)*backlogSize, i+1))
	}
	return admin
}

// wantBacklogsOnce checks that the channel has each message of startWithBacklogs, and no other.
func (s *site) wantBacklogsOnce() {
	const bodies = "nsqctl peek orders billing -n 1000 | grep -xE '[0-9]+' | sort -n"
	s.machines["admin"].await(fmt.Sprintf("%s | diff - <(seq %d) && echo equal", bodies, 3*backlogSize), "(?m)^equal$")
}

// onClusterHosts runs a command on the three hosts in turn.
func (s *site) onClusterHosts(command string) {
	for n := 1; n <= 3; n++ {
		s.machines[fmt.Sprint("nsq", n)].run(command)
	}
}

// This test takes the steps of operations/host-failure.md. The hosts are lost after a graceful stop, so
// no automatic failover can stand in for a step.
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

// This test takes the steps of "Restore a whole cluster" in reference/backups.md. Each nsqd's archive is
// restored on another host.
func TestWholeClusterIsRestoredFromBackups(t *testing.T) {
	isolated(t, func(s *site) {
		admin := s.startWithBacklogs()
		admin.run("nsqctl cluster backup registry.backup")
		for n := 1; n <= 3; n++ {
			s.machines[fmt.Sprint("nsq", n)].run(fmt.Sprintf(`systemctl stop nsqd
				tar -C /var/lib -czf own.tar.gz --exclude='*.reserve' nsqd
				systemctl start nsqd
				ssh nsq%d.example.com 'cat >nsqd.tar.gz' <own.tar.gz`, n%3+1))
			admin.run(awaitCluster)
		}
		s.onClusterHosts("systemctl kill --signal=KILL nsqd nsqlookupd && rm -r /var/lib/nsqd /var/lib/nsqlookupd")

		s.onClusterHosts("systemctl start nsqlookupd")
		admin.run("nsqctl cluster wait --members=3")
		admin.run("nsqctl cluster restore registry.backup --other-cluster --yes")
		s.onClusterHosts("tar -C /var/lib -xzf nsqd.tar.gz")
		s.onClusterHosts("systemctl start nsqd")
		admin.run(awaitCluster)

		admin.expect(true, []expectation{{"nsqctl policy ls", "max-attempts=5"}})
		s.wantBacklogsOnce()
		admin.await("nsqctl status", `Data safety +healthy +3 of 3`)
	})
}
