package playbook

import (
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
)

func TestPlaybookAdoptsAndUpgradesTheRecipeOf070(t *testing.T) {
	released, previous, current := releasedPackage(t, lastWithoutPlaybook), releasedPackage(t, previousRelease), currentPackage(t)
	s := newSite(t, "root", onlyDebian12, "admin", "app1", "app2", "nsq1", "nsq2", "nsq3")
	const ownFiles = "sha256sum /etc/prometheus/prometheus.yml; ssh -q app2.example.com sha256sum /etc/haproxy/haproxy.cfg; " +
		nsqctl + "policy ls | grep -o 'max-attempts=[0-9]*'"
	var own string

	s.step("follow the recipe", func() {
		s.copyTo("admin", released, "/root/nsqraft-0.7.0-linux-"+runtime.GOARCH+".deb")
		page := command(s.t, "git", "show", lastWithoutPlaybook+":docs/getting-started/cluster-setup.md")
		_, commands := commandsOf(page)
		drill := slices.IndexFunc(commands, func(c string) bool { return strings.HasPrefix(c, "nsqctl doctor") })
		s.run("admin", strings.Join(commands[:drill], "\n"))

		s.run("admin", nsqctl+"policy update '*' --max-attempts=9 --yes; sed -i s/localhost:9093/localhost:9999/ /etc/prometheus/prometheus.yml")
		s.run("app2", "apt-get install -y haproxy && echo '# mine' >>/etc/haproxy/haproxy.cfg")
		s.run("nsq3", "echo NSQD_MAX_MSG_SIZE=2MiB >>/etc/default/nsqd")
		own = s.run("admin", ownFiles)

		s.run("admin", "tar -C tls -c ca.pem app.pem app.key | ssh app1.example.com 'mkdir /etc/nsq && tar -C /etc/nsq -x'")
		s.startLoad("app", "app")
	})

	// A rolling upgrade is supported only from the previous release.
	s.step("upgrade to the previous release", func() { s.installByHand(previous) })

	s.step("refuse", func() {
		s.run("admin", "mv nsqraft-*.deb released.deb")
		s.copyTo("admin", current, "/root/"+filepath.Base(current))
		s.run("admin", "dpkg --force-confold -i nsqraft-*.deb && cp /usr/share/nsqraft/ansible/inventory.yml .")
		s.edit(`s/app1.example.com/app[1:2].example.com/`)
		before := s.fingerprint()

		s.wantFailure("admin", converge+" -e nsqraft_package=released.deb", `does not downgrade it to 1\.3\.0\+raft\.0\.7\.0`)
		s.wantFailure("admin", converge, "nsq3.example.com has its own values for NSQD_MAX_MSG_SIZE;")
		out := s.wantFailure("admin", converge+` -e '{"nsqraft_nsqd": {"copies_auth_secret": "hunter", "max_msg_size": "{{ size }}"}}'`, "'size' is undefined")
		if strings.Contains(out, "hunter") {
			s.t.Errorf("the output has a secret:\n%s", out)
		}
		if s.fingerprint() != before {
			s.t.Fatal("a refusal has changed something")
		}
	})

	s.step("adopt", func() {
		s.edit(`s/# nsqraft_nsqd/nsqraft_nsqd/`)
		out := s.want("admin", converge, `(?s)haproxy.cfg is your own.*prometheus.yml is your own`)
		if !strings.Contains(out, "issue queue1.pem, because it lacks the name localhost") {
			s.t.Errorf("the run does not explain the new certificate of nsq1:\n%s", out)
		}
		if now := s.run("admin", ownFiles); now != own {
			s.t.Errorf("the operator's files and policies were\n%s\nand are\n%s", own, now)
		}

		s.wantProgramOfAdmin()
		for _, name := range []string{"nsq1", "nsq2", "nsq3"} {
			s.run(name, "! journalctl -u nsqd -u nsqlookupd | grep 'cannot reload.*users.toml'")
		}
		s.want("app1", "head -1 /etc/haproxy/haproxy.cfg", "nsqraft playbook")
		s.await("app1", "curl -sd x 127.0.0.1:4141/pub?topic=drill", "^OK$")
		s.wantLocalhostCertificate()
		s.wantNoChange()
		s.wantNoStrayKeys()
	})
	s.wantAllMessages()

	s.loaded = false
	s.step("lose admin", func() { s.loseAdmin(current) })
	s.step("replace the CA", s.replaceTheCA)
	s.wantAllMessages()
}

func TestPlaybookAdoptsAndUpgradesAClusterOfThe080Playbook(t *testing.T) {
	released, previous, current := releasedPackage(t, firstWithPlaybook), releasedPackage(t, previousRelease), currentPackage(t)
	s := newSite(t, "root", onlyDebian12, "admin", "app1", "nsq1", "nsq2", "nsq3")

	s.step("install 0.8.0", func() { s.installRelease(released) })
	s.step("upgrade to the previous release", func() { s.runPlaybookOf(previous) })
	s.step("upgrade", func() { s.upgrade(current) })
	s.step("roll back", func() { s.installByHand(previous) })
	s.wantAllMessages()
}

// installRelease sets up a cluster under load with the playbook in a released package.
func (s *site) installRelease(packageFile string) {
	s.copyTo("admin", packageFile, "/root/nsqraft-0.8.0-linux-"+runtime.GOARCH+".deb")
	s.run("admin", "dpkg -i nsqraft-*.deb && cp /usr/share/nsqraft/ansible/inventory.yml .")
	s.edit(`s/# nsqraft_nsqd/nsqraft_nsqd/`)
	s.run("admin", converge)
	s.startLoad("shop", "billing")
}

// installByHand upgrades or downgrades the three hosts as docs/operations/upgrades.md describes.
func (s *site) installByHand(packageFile string) {
	hosts := []string{"nsq1", "nsq2", "nsq3"}
	for _, name := range hosts {
		s.copyTo(name, packageFile, "/root/by-hand.deb")
		s.run(name, "dpkg --force-confold -i by-hand.deb")
	}
	for _, daemon := range []string{"nsqlookupd", "nsqd"} {
		for _, name := range hosts {
			s.run(name, "nsqctl config check /etc/default/"+daemon+" && systemctl restart "+daemon)
			s.run("nsq1", nsqctl+"cluster wait --members=3 --nsqds=3 --timeout=2m")
		}
	}
}

// runPlaybookOf installs a package on admin, and on the cluster with that package's playbook.
func (s *site) runPlaybookOf(packageFile string) {
	s.run("admin", "rm nsqraft-*.deb")
	s.copyTo("admin", packageFile, "/root/nsqraft-next-linux-"+runtime.GOARCH+".deb")
	s.run("admin", "dpkg -i nsqraft-*.deb && "+converge)
	s.wantProgramOfAdmin()
}

func (s *site) upgrade(packageFile string) {
	s.run("nsq2", "rm /usr/bin/sudo") // root does not need it
	s.runPlaybookOf(packageFile)
	for _, name := range []string{"nsq1", "nsq2", "nsq3"} {
		s.want(name, `tr '\0' '\n' </proc/$(systemctl show -P MainPID nsqd)/environ | sort`, `(?s)MAX_MSG_SIZE=2MiB\n.*TAKEOVER_AFTER_STOP=10m\n`)
	}
	s.wantLocalhostCertificate()
	s.wantNoChange()
	s.wantNoStrayKeys()
}

// lostAdminCommands returns the manual's commands for a lost CA.
func (s *site) lostAdminCommands() []string {
	_, section, _ := strings.Cut(readFile(s.t, "../../docs/operations/playbook.md"), "## Lost administration host")
	_, commands := commandsOf(section)
	return commands
}

// loseAdmin replaces admin with a host that has only the inventory, and makes all hosts trust a new CA too.
func (s *site) loseAdmin(packageFile string) {
	inventory := s.run("admin", "cat inventory.yml")
	s.destroy("admin")
	s.boot("admin")
	s.copyTo("admin", packageFile, "/root/"+filepath.Base(packageFile))
	s.run("admin", "dpkg -i nsqraft-*.deb && cat >inventory.yml <<'END'\n"+inventory+"END")
	s.wantFailure("admin", converge, "has no CA")

	commands := s.lostAdminCommands()
	s.run("admin", strings.Join(commands[:len(commands)-1], "\n"))
	s.run("app1", "systemctl stop load && cp /etc/nsq/shop.pem old.pem && cp /etc/nsq/shop.key old.key")
	s.startLoad("shop", "billing")
}

func (s *site) replaceTheCA() {
	const withOldCertificate = "curl -sS --cacert /etc/nsq/ca.pem --cert old.pem --key old.key -d x https://nsq1.example.com:4152/pub?topic=drill"
	s.run("admin", converge)
	s.want("app1", withOldCertificate, "^OK$")

	commands := s.lostAdminCommands()
	s.run("admin", "nsqctl tls issue spare --dir=tls && nsqctl tls revoke tls/spare.pem --dir=tls")
	s.run("admin", commands[len(commands)-1]+" && "+converge)
	s.wantFailure("admin", "nsqctl tls show tls/spare.pem", "revoked")
	s.await("app1", withOldCertificate, "alert")
	s.await("app1", "curl -sd x 127.0.0.1:4141/pub?topic=drill", "^OK$")
	s.await("admin", "curl -s 127.0.0.1:9090/api/v1/query -d 'query=sum(up{job=~\"nsq.*\"})'", `,"6"\]`)
	s.wantNoChange()
}
