package playbook

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const secret = `hunter $2 "x"`

// mostlyDebian13 gives Debian 12 to a host that is added later. It stays until the end.
func mostlyDebian13(host string) string {
	if host == "nsq4" {
		return debian12
	}
	return debian13
}

func TestPlaybookCoversTheLifeOfACluster(t *testing.T) {
	file := currentPackage(t)
	s := newSite(t, "deploy", mostlyDebian13, "admin", "app1", "nsq1", "nsq2", "nsq3")
	s.copyTo("admin", file, "/home/deploy/"+filepath.Base(file))

	s.step("install", s.install)
	s.step("check the installation", s.checkInstallation)
	s.step("drill", s.drill)
	s.startLoad("shop", "billing")
	s.step("repeat", s.wantNoChange)
	s.step("refuse", s.refuseBadRequests)
	s.step("interrupt a change of settings", s.interruptAChange)
	s.step("correct a bad setting", s.correctABadSetting)
	s.step("add hosts", s.addHosts)
	s.step("renew and revoke", s.renewAndRevoke)
	s.step("replace a host", s.replaceAHost)
	s.step("retire a lost host", s.retireALostHost)
	s.step("reboot", s.reboot)
	s.step("retire a host", s.retireAHost)
	s.wantAllMessages()

	s.loaded = false
	s.step("renew expired certificates", s.renewExpiredCertificates)
}

// install runs the commands of the recipe as written.
func (s *site) install() {
	page, _, _ := strings.Cut(readFile(s.t, "../../docs/getting-started/cluster-setup.md"), "## Run a failover drill")
	_, commands := commandsOf(page)
	if len(commands) == 0 || len(commands) > 5 {
		s.t.Fatalf("the recipe has the commands %q, want at most five", commands)
	}
	s.run("admin", strings.Join(commands[:2], "\n"))

	before := s.fingerprint()
	s.want("admin", converge+" --check", `(?s)create the CA.*install nsqraft-.*start nsqd`)
	if s.fingerprint() != before {
		s.t.Fatal("--check has changed something")
	}

	// A new image has no package lists, and unattended upgrades hold dpkg's lock after the first boot.
	s.run("app1", "rm -r /var/lib/apt/lists/*")
	s.run("nsq2", `systemd-run python3 -c 'import fcntl, os, time
fcntl.lockf(os.open("/var/lib/dpkg/lock-frontend", os.O_RDWR | os.O_CREAT), fcntl.LOCK_EX)
while not os.path.exists("/var/cache/nsqraft.deb"): time.sleep(0.2)
time.sleep(8)'`)

	s.want("admin", strings.Join(commands[2:], "\n"), `(?s)Wait until all members vote.*no alert reaches anyone`)
}

func (s *site) checkInstallation() {
	s.want("admin", nsqctl+"policy ls", `(?s)max-attempts=5`)
	s.await("admin", "curl -s 127.0.0.1:9090/api/v1/query -d 'query=sum(up{job=~\"nsq.*\"})'", `,"6"\]`)
	s.want("app1", "curl -sd x 127.0.0.1:4141/pub?topic=drill; curl -sd x 127.0.0.1:4141/pub?topic=other", "^OK.*FORBIDDEN")
	s.want("app1", "grep -rl 'PRIVATE KEY' /etc/nsq /etc/haproxy | sort | xargs stat -c '%n %U %a'",
		"^/etc/haproxy/nsq-client.pem root 600\n/etc/nsq/billing.key www-data 600\n/etc/nsq/shop.key www-data 600\n$")
	s.want("nsq2", "grep -rl 'PRIVATE KEY' /etc/nsq | sort | xargs stat -c '%n %U %a'", "^/etc/nsq/lookup2.key nsq 600\n/etc/nsq/queue2.key nsq 600\n$")
	s.wantNoStrayKeys()
	s.wantLocalhostCertificate()
}

// drill runs the failover drill of the recipe as written.
func (s *site) drill() {
	s.run("admin", nsqctl+"topic delete drill --yes") // it has a message from the checks of the installation
	_, section, _ := strings.Cut(readFile(s.t, "../../docs/getting-started/cluster-setup.md"), "## Run a failover drill")
	section, _, _ = strings.Cut(section, "\n## ")
	hosts, commands := commandsOf(section)

	output := ""
	for i := 1; i < len(commands); i++ {
		script := commands[i]
		if hosts[i] == "admin" {
			script = commands[0] + " && " + script
		}
		output += command(s.t, "docker", "exec", s.container(hosts[i]), "timeout", "120", "bash", "-ec", script)
	}
	if !regexp.MustCompile(`(?ms)^after$.*^before$|^before$.*^after$`).MatchString(output) {
		s.t.Fatalf("want both messages in:\n%s", output)
	}
	s.run("admin", nsqctl+"cluster wait --members=3 --nsqds=3")
}

func (s *site) refuseBadRequests() {
	const setting = "s/# nsqraft_nsqd: .*/nsqraft_nsqd: %s/"
	s.run("admin", `dpkg-deb --raw-extract nsqraft-*.deb old && sed -i 's/^Version:.*/Version: 0.0.1/' old/DEBIAN/control
		rm -r old/usr/bin && dpkg-deb -Znone --build old old.deb && mv tls saved && cp -a saved tls`)
	before := s.fingerprint()

	for _, tt := range []struct{ edit, prepare, want string }{
		{edit: `s/nsq_members/members/`, want: "no hosts in the group nsq_members"},
		{edit: `s/nsq_clients/nsq_client/`, want: "did you mean nsq_clients"},
		{edit: `s/1:3/1:2/`, want: "needs at least 3"},
		{edit: `s/nsqraft_applications/nsqraft_aplications/`, want: "unknown variable nsqraft_aplications"},
		{edit: `s/orders, drill/orders!/`, want: "orders!"},
		{edit: fmt.Sprintf(setting, "{max_msg_siz: 1}"), want: "did you mean NSQD_MAX_MSG_SIZE"},
		{edit: fmt.Sprintf(setting, "{args: --data-path=elsewhere}"), want: "moves no data"},
		{edit: `s/nsqraft_package: .*/nsqraft_package: old.deb/`, want: "does not downgrade"},
		{edit: `s/billing: /no: /`, want: "YAML reads no"},
		{edit: fmt.Sprintf(setting, "{max_msg_size: 2MiB}") + `; s/^nsq_nsqds:/&\n  vars: {nsqraft_nsqd: {failure_domain: a}}/`, want: "lacks its max_msg_size"},
		{prepare: "rm -r tls/versions && sed -i '/users.billing/,$d' tls/users.toml", want: "is outdated.*remove the user billing"},
		{prepare: "rm -r tls", want: "has no CA"},
		{prepare: "rm tls/ca.* && nsqctl tls init --dir=tls", want: "does not trust the CA"},
	} {
		s.run("admin", "cp inventory.yml good.yml\n"+tt.prepare)
		if tt.edit != "" {
			s.edit(tt.edit)
		}
		s.wantFailure("admin", converge, tt.want)

		s.run("admin", "mv good.yml inventory.yml")
		if tt.prepare != "" {
			s.run("admin", "rm -rf tls && cp -a saved tls")
		}
		if s.fingerprint() != before {
			s.t.Fatalf("the refusal %q has changed something", tt.want)
		}
	}
	s.wantFailure("admin", playbooks+"retire.yml -e nsqraft_retire=nsq1.example.com", "first add another host")
	s.wantNoStrayKeys()
}

// interruptAChange kills Ansible when a host has the new file, and checks the order of the restarts.
func (s *site) interruptAChange() {
	s.edit(`s/# nsqraft_nsqd: .*/nsqraft_nsqlookupd: {log_prefix: "a b"}\n    nsqraft_nsqd: {max_msg_size: 2MiB, copies_auth_secret: "` +
		strings.ReplaceAll(secret, `"`, `\\"`) + `"}/`)
	before := s.fingerprint()
	output := s.want("admin", converge+" --check --diff -vvv", `restart nsqd for NSQD_COPIES_AUTH_SECRET, NSQD_MAX_MSG_SIZE`)
	if s.fingerprint() != before {
		s.t.Fatal("--check has changed something")
	}

	s.run("admin", "setsid bash -c 'echo $$ >pid; exec "+converge+" --diff -vvv' >interrupted.log 2>&1 &")
	s.run("nsq2", "timeout 600 sh -c 'until grep -q MAX_MSG_SIZE /etc/default/nsqd; do sleep 0.05; done'")
	output += s.run("admin", "kill -KILL -- -$(cat pid); cat interrupted.log")
	output += s.run("admin", converge+" --diff -vvv")
	if leak := regexp.MustCompile(`.{0,200}(hunter|PRIVATE KEY)`).FindString(output); leak != "" {
		s.t.Errorf("the output has a secret: %s", leak)
	}
	s.wantNoStrayKeys()

	last := ""
	for _, daemon := range []string{"nsqlookupd", "nsqd"} {
		for _, name := range []string{"nsq1", "nsq2", "nsq3"} {
			started := s.run(name, "printf %020d $(systemctl show -P ExecMainStartTimestampMonotonic "+daemon+")") // the hosts share a kernel
			if started < last {
				s.t.Errorf("%s on %s was restarted too early", daemon, name)
			}
			last = started
		}
	}
	s.want("nsq2", `tr '\0' '\n' </proc/$(systemctl show -P MainPID nsqd)/environ`, "(?m)SECRET="+regexp.QuoteMeta(secret)+"$")
	s.wantNoChange()
}

// correctABadSetting uses a mistake that shows only on a host.
func (s *site) correctABadSetting() {
	const invocation = "systemctl show -P InvocationID nsqd"
	second := s.run("nsq2", invocation)
	s.edit(`s|max_msg_size: 2MiB|&, config: /etc/nsq/absent.cfg|`)
	s.wantFailure("admin", converge+" -e nsqraft_timeout=10s", `(?ms)^waiting: .*timed out after 10s`)
	s.want("nsq2", invocation+"; ! grep absent /etc/default/nsqd", second)

	s.edit(`s|, config: /etc/nsq/absent.cfg||`)
	s.run("admin", converge)
	s.want("nsq2", invocation, second)
}

func (s *site) addHosts() {
	const invocation = "systemctl show -P InvocationID prometheus" // after a restart, the alerts of a removed host keep firing
	prometheus := s.run("admin", invocation)
	s.boot("nsq4", "nsq5")
	s.edit(`s/1:3/1:5/`)
	s.run("admin", converge)
	s.run("admin", nsqctl+"cluster wait --members=5 --nsqds=5")
	s.want("app1", "cat /etc/haproxy/haproxy.cfg", `server queue5-static nsq5.example.com:4152 verifyhost queue5 sni str\(queue5\) backup`)
	s.await("admin", "curl -s 127.0.0.1:9090/api/v1/query -d 'query=sum(up{job=~\"nsq.*\"})'", `,"10"\]`)
	s.want("admin", invocation, prometheus)

	s.edit(`s/1:5/2:5/`)
	s.wantFailure("admin", converge, "nsq1.example.com has the certificate lookup1, but is missing")
	s.edit(`s/2:5/1:5/`)
}

// publishAs publishes directly to an nsqd, with a certificate from admin's home directory.
func publishAs(certificate, host string) string {
	return fmt.Sprintf("curl -sS --cacert tls/ca.pem --cert %s.pem --key %[1]s.key -d x https://%s.example.com:4152/pub?topic=drill", certificate, host)
}

func (s *site) renewAndRevoke() {
	const invocations = "systemctl show -P InvocationID nsqd nsqlookupd"
	running := s.run("nsq1", invocations)
	s.run("admin", `cp tls/shop.pem stolen.pem && cp tls/shop.key stolen.key && cp tls/ca.pem outdated.pem
		rm tls/{lookup1,queue1,billing,operator,prometheus}.*
		for name in lookup1 queue1; do nsqctl tls issue $name nsq1.example.com 127.0.0.1 --days=20 --dir=tls; done
		for name in billing operator prometheus; do nsqctl tls issue $name --days=20 --dir=tls; done
		nsqctl tls revoke tls/shop.pem --dir=tls`)
	s.want("admin", publishAs("stolen", "nsq1"), "^OK$")

	s.want("admin", converge, `(?s)issue queue1.pem, because it expires.*issue shop.pem, because it is revoked`)
	s.run("nsq1", "openssl x509 -in /etc/nsq/queue1.pem -noout -checkend $((300 * 86400))")
	s.want("nsq1", invocations, running)
	s.await("admin", publishAs("stolen", "nsq1"), "alert")
	s.await("app1", "curl -sd x 127.0.0.1:4141/pub?topic=drill", "^OK$")

	s.run("admin", "mv tls/ca.pem current.pem && cp outdated.pem tls/ca.pem")
	s.wantFailure("admin", converge, "has revocations that")
	s.run("admin", "mv current.pem tls/ca.pem")
}

// lose destroys a host, and waits for the failover, which is not planned work.
func (s *site) lose(name string) {
	s.destroy(name)
	s.await("admin", nsqctl+"nsqd replication 2>/dev/null | grep -v "+name+" | grep -c 'in sync'", "^4\n")
	s.await("app1", "curl -s 127.0.0.1:8000/pause", `^\d{1,2}\n`)
}

func (s *site) replaceAHost() {
	s.lose("nsq2")
	s.run("admin", "nsqctl tls revoke tls/billing.pem --dir=tls")
	s.want("admin", converge+" --limit '!nsq2.example.com' -e nsqraft_timeout=10s", "(?s)the certificate of billing changes.*--limit excludes nsq2.example.com")

	s.boot("nsq2")
	s.run("admin", "ssh-keygen -R nsq2.example.com; "+converge)
	s.want("admin", publishAs("tls/shop", "nsq2"), "^OK$")
	s.wantFailure("admin", publishAs("stolen", "nsq2"), "curl: ")
}

// retireALostHost loses a host after a graceful stop, so its replica would wait for the stop delay.
func (s *site) retireALostHost() {
	const retire = playbooks + "retire.yml -e nsqraft_retire=nsq5.example.com -e nsqraft_lost=true"
	s.wantFailure("admin", retire, "the nsqd of nsq5.example.com is running")
	s.run("admin", nsqctl+"pub stranded -m rescued --nsqd-http-address=nsq5.example.com:4151")
	s.run("nsq5", "systemctl stop nsqd")
	s.lose("nsq5")
	s.run("admin", retire+" -e nsqraft_timeout=2m")
	s.want("admin", "timeout 60 "+nsqctl+"tail stranded -n 1 --force", "rescued")
	s.want("admin", nsqctl+"cluster status", "Healthy: 4 of 4 voters")
	s.edit(`s/1:5/1:4/`)
}

func (s *site) reboot() {
	const bootID = "cat /proc/sys/kernel/random/boot_id"
	before := s.run("nsq4", bootID)
	s.run("admin", nsqctl+"pub backlog -m stays --nsqd-http-address=nsq4.example.com:4151")
	s.run("admin", playbooks+"reboot.yml")
	s.want("admin", "curl -sS --cacert tls/ca.pem --cert tls/operator.pem --key tls/operator.key "+
		"'https://nsq4.example.com:4152/stats?format=json&topic=backlog'", `"depth":1,`)
	if s.run("nsq4", bootID) == before {
		s.t.Error("nsq4 was not rebooted")
	}
}

// retireAHost retires one of the first members, which has a backlog.
func (s *site) retireAHost() {
	s.run("admin", nsqctl+"pub kept -m last --nsqd-http-address=nsq1.example.com:4151")
	s.run("admin", playbooks+"retire.yml -e nsqraft_retire=nsq1.example.com")
	s.want("nsq1", "systemctl show -P UnitFileState -P ActiveState nsqd nsqlookupd | sort -u | xargs", "^disabled inactive\n$")
	s.wantFailure("admin", "nsqctl tls show tls/queue1.pem", "revoked")
	s.destroy("nsq1")

	s.want("admin", nsqctl+"tail kept -n 1 --force", "last")
	s.run("app1", "! grep nsq1 /etc/haproxy/haproxy.cfg")
	s.wantNoChange()
}

// renewExpiredCertificates starts from a cluster whose members and nsqds have only expired certificates.
func (s *site) renewExpiredCertificates() {
	for n := 2; n <= 4; n++ {
		s.run("admin", fmt.Sprintf(`for name in lookup%d queue%[1]d; do
			openssl req -new -key tls/$name.key -subj /CN=$name -addext subjectAltName=DNS:$name,DNS:nsq%[1]d.example.com,IP:127.0.0.1 -out request.pem
			openssl x509 -req -in request.pem -copy_extensions copy -CA tls/ca.pem -CAkey tls/ca.key -days 0 -out tls/$name.pem
			ssh nsq%[1]d.example.com sudo tee /etc/nsq/$name.pem <tls/$name.pem
		done
		ssh nsq%[1]d.example.com sudo systemctl restart nsqlookupd nsqd`, n))
	}
	s.wantFailure("admin", nsqctl+"cluster status", "expired")

	s.run("admin", converge)
	s.await("app1", "curl -sd x 127.0.0.1:4141/pub?topic=drill", "^OK$")
}
