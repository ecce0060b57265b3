package production

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

const (
	backupsPage = "reference/backups.md"
	// archived is the number of messages that startWithBacklogs queues.
	archived = 3 * backlogSize
)

// backUp takes the manual's backups of the registry and of all nsqds.
func (s *site) backUp() {
	s.onClusterHosts("source /etc/nsq/nsqctl.env")
	s.followAll(backupsPage, "Back up the registry", "Back up an nsqd")
}

// wantSafeData checks that all nsqds are replicated, and that status reports no loss.
func (s *site) wantSafeData() {
	s.t.Helper()
	s.machines["admin"].await("nsqctl status", `Data safety +healthy +3 of 3`)
}

func TestEmptiedChannelIsRecoveredFromBackups(t *testing.T) {
	isolated(t, func(s *site) {
		admin := s.startWithBacklogs()
		s.backUp()
		admin.run("nsqctl channel empty orders billing --yes")
		s.publishBacklogs("orders", archived+1)

		// The restore for a lost disk keeps the deletion, and logs that.
		s.follow(backupsPage, "Restore or move an nsqd")
		s.wantQueued("orders billing", archived+1, 2*archived)
		logged := s.names("", "logs their number with `(.+?)`", s.read("../docs/"+backupsPage))[0]
		admin.expect(true, []expectation{{"cat $SITE/nsq1/nsqd.log", fmt.Sprintf(`%s.* messages=%d\b`, logged, backlogSize)}})

		s.follow(backupsPage, "Recover deleted messages")
		s.wantQueued("orders billing", 1, 2*archived)
		s.wantSafeData()
	})
}

func TestBackupIsTestedOnAnotherHost(t *testing.T) {
	isolated(t, func(s *site) {
		s.startWithBacklogs()
		s.backUp()
		s.machines["nsq1"].run("scp registry.backup nsqd.tar.gz nsq4.example.com:")

		// One shell reads all lines, because the first of them starts another shell. Both stop at an error.
		typed := strings.ReplaceAll(strings.Join(s.blocks(backupsPage, "Test a backup")[0].lines, "\n"), "nsq4# ", "")
		output := s.machines["nsq4"].run("env SHELLOPTS=errexit bash <<'END'\n" + typed + "\nEND\ntest ! -e backup-test")
		if want := fmt.Sprintf(`(?ms)^orders +billing +\D+ %d .*^1$`, backlogSize); !regexp.MustCompile(want).MatchString(output) {
			t.Errorf("the output does not match %s:\n%s", want, output)
		}
		s.wantBacklogsOnce()
		s.wantSafeData()
	})
}

func TestDeletedTopicIsRecoveredFromBackups(t *testing.T) {
	isolated(t, func(s *site) {
		admin := s.startWithBacklogs()
		// The other nsqds copy this channel, so they remove it unless the registry lists it.
		admin.run("curl -sf --cacert tls/ca.pem --cert tls/operator.pem --key tls/operator.key -X POST " +
			"'https://nsq1.example.com:4152/channel/create?topic=orders&channel=audit'")
		for _, name := range []string{"nsq2", "nsq3"} {
			s.machines[name].await("cat /var/lib/nsqd/nsqd.dat", `"listings":\{"audit"`)
		}
		s.publishBacklogs("orders", archived+1)
		s.backUp()

		admin.run("nsqctl topic delete orders --yes")
		admin.run("nsqctl channel create invoices print")
		s.publishBacklogs("invoices", 1)
		s.follow(backupsPage, "Restore the registry")
		s.publishBacklogs("orders", 2*archived+1)
		s.follow(backupsPage, "Recover deleted messages")

		check := func() {
			s.wantQueued("orders billing", 1, 3*archived)
			s.wantQueued("orders audit", archived+1, 3*archived)
			s.wantQueued("invoices print", 1, archived)
			s.wantSafeData()
		}
		check()
		// After a restart, each nsqd compares its queues with the registry and with its replica again.
		s.onClusterHosts("systemctl restart nsqd && " + awaitCluster)
		check()
	})
}

func TestWholeClusterIsRestoredFromBackups(t *testing.T) {
	isolated(t, func(s *site) {
		admin := s.startWithBacklogs()
		s.backUp()
		for n := 1; n <= 3; n++ { // each archive is restored on another host
			s.machines[fmt.Sprint("nsq", n)].run(fmt.Sprintf("ssh nsq%d.example.com 'cat >other.tar.gz' <nsqd.tar.gz", n%3+1))
		}
		s.onClusterHosts("mv other.tar.gz nsqd.tar.gz")
		s.loseAllHosts()

		s.onClusterHosts("systemctl start nsqlookupd")
		s.follow(backupsPage, "Restore a whole cluster")

		admin.expect(true, []expectation{{"nsqctl policy ls", "max-attempts=5"}})
		s.wantBacklogsOnce()
		s.wantSafeData()
	})
}

// Before the restore, the playbook has started empty nsqds and has set the default policies.
func TestWholeClusterIsRestoredOverANewInstallation(t *testing.T) {
	isolated(t, func(s *site) {
		admin := s.startWithBacklogs()
		admin.run("nsqctl policy update '*' --max-attempts=20 --max-bytes=5GiB")
		s.backUp()
		s.loseAllHosts()

		s.onClusterHosts("systemctl start nsqlookupd nsqd")
		admin.run(awaitCluster + " && /usr/share/nsqraft/production/policies.sh")
		output := s.follow(backupsPage, "Restore a whole cluster")
		for _, command := range s.names("", `run: (nsqctl policy set .+)`, output) {
			admin.run(command)
		}

		admin.expect(true, []expectation{{"nsqctl policy ls", "max-attempts=20 .*max-bytes=5GiB"}})
		s.wantBacklogsOnce()
		s.wantSafeData()
	})
}

func (s *site) loseAllHosts() {
	s.onClusterHosts("systemctl kill --signal=KILL nsqd nsqlookupd && rm -r /var/lib/nsqd /var/lib/nsqlookupd")
}
