package playbook

import (
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

const (
	drillScript = "/usr/share/nsqraft/ansible/drill.sh "
	runDrills   = drillScript + "inventory.yml run --yes-break-it "

	// restartDelay exceeds RestartSec of the units.
	restartDelay = 3 * time.Second
)

// drilledHosts has a host with only a member, two with both daemons, and one with only an nsqd.
var drilledHosts = []string{"nsq1", "nsq2", "nsq3", "nsq4"}

// A drilledSite is a site whose hosts have IPv4 and IPv6 addresses, and firewalls of their own.
type drilledSite struct {
	*site
	before string // the result of condition before any fault
}

func TestDrillsOnTheClusterOfThePlaybook(t *testing.T) {
	file := currentPackage(t)
	s := &drilledSite{site: &site{t: t, user: "deploy", release: mostlyDebian13, ipv6: true}}
	s.create(append([]string{"admin", "app1"}, drilledHosts...)...)
	s.copyTo("admin", file, "/home/deploy/"+filepath.Base(file))

	s.step("install", s.install)
	s.step("pass at the first attempt", func() {
		s.before = s.condition()
		s.defaultProfile()
	})
	s.step("name what is missing", s.nameWhatIsMissing)
	s.step("keep odd names as text", s.keepOddNamesAsText)
	s.step("set up firewalls", s.setUpFirewalls)
	s.step("only observe without consent", s.onlyObserve)
	s.step("interrupt", s.interrupt)
	for i := 2; i <= 3; i++ {
		s.step(fmt.Sprint("default profile ", i), s.defaultProfile)
	}

	// These steps cause so many elections that nsqctl status reports them for ten minutes.
	s.step("start the application", s.startApplication)
	s.step("hit only the named daemon", s.hitOnlyTheNamedDaemon)
	s.step("block only the named links", s.blockOnlyTheNamedLinks)
	s.step("run the other kinds of faults", s.runOtherKinds)
	s.step("reboot during faults", s.rebootDuringFaults)
	s.step("deliver all messages", s.wantAllMessages)

	s.step("blame no saturated host on the cluster", s.runBesideBusyLoops)
	s.step("lose a backlog", s.loseABacklog)
}

// install logs in to nsq4 as root, with another name and port, and to the other hosts with sudo.
func (s *drilledSite) install() {
	s.run("nsq4", "echo 'Port 2222' >/etc/ssh/sshd_config.d/port.conf && systemctl restart ssh")
	s.run("admin", `sudo apt-get install -y ./nsqraft-*.deb && cp /usr/share/nsqraft/ansible/inventory.yml .
		printf 'Host nsq4.example.com\nProxyCommand false\n' >>.ssh/config`)
	s.edit(`/^nsq_nsqds/,/^$/s/nsq.1:3.*/nsq[2:3].example.com:\n    nsq4.example.com: ` +
		`{ansible_host: ` + s.container("nsq4") + `, ansible_port: 2222, ansible_user: "{{ \x27root\x27 }}"}/`)
	s.run("admin", converge)
}

// wantExit runs a script on admin, and checks its exit code and output. It keeps the reports of a failure.
func (s *drilledSite) wantExit(script, pattern string, codes ...int) string {
	s.t.Helper()
	out, err := s.try("admin", script)
	code := 0
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		code, err = exit.ExitCode(), nil
	}
	if err != nil || !slices.Contains(codes, code) || !regexp.MustCompile(pattern).MatchString(out) {
		s.run("admin", "mkdir -p reports; find . -maxdepth 1 -name 'nsqdrill-*' -exec mv -t reports {} +")
		command(s.t, "docker", "cp", s.container("admin")+":/home/deploy/reports", nsqtest.DrillDir(s.t))
		s.t.Fatalf("admin$ %s: exit code %d, %v; want one of %v, and %q in:\n%s", script, code, err, codes, pattern, out)
	}
	return out
}

func (s *drilledSite) nameWhatIsMissing() {
	s.run("nsq3", "apt-get remove -y nftables")
	s.run("nsq2", "mv /etc/sudoers.d/deploy .")
	s.run("admin", "sed 's/2222/2223/' inventory.yml >closed-port.yml")
	before := s.fingerprint()

	s.wantExit(drillScript+"closed-port.yml run --yes-break-it", `^drill.sh: nsq2.example.com: sudo fails.*
drill.sh: nsq3.example.com: the firewall tool nft is missing.*
drill.sh: nsq4.example.com: SSH fails.*refused.*
drill.sh: no fault was injected
$`, 4)
	if s.fingerprint() != before {
		s.t.Error("the refusal has changed something")
	}
	s.run("nsq2", "mv deploy /etc/sudoers.d/")
	s.run("nsq3", "apt-get install -y nftables")
}

func (s *drilledSite) keepOddNamesAsText() {
	for _, tt := range []struct{ host, want string }{
		{`"$(touch run)": {}`, "is not a host name"},
		{`"a'; touch run; '": {}`, "is not a host name"},
		{`nsq1.example.com: {ansible_host: "-oProxyCommand=touch run"}`, "SSH fails"},
		{`nsq1.example.com: {ansible_user: "$(touch run)"}`, "SSH fails"},
	} {
		s.run("admin", "cat >odd.yml <<'END'\nnsq_members: {hosts: {"+tt.host+"}}\nEND")
		s.wantExit(drillScript+"odd.yml run --yes-break-it", tt.want, 4)
		s.run("admin", "test ! -e run")
	}
}

// setUpFirewalls gives each host rules that accept established connections before all others.
func (s *drilledSite) setUpFirewalls() {
	for _, name := range drilledHosts {
		s.run(name, `apt-get install -y iptables
			cat >/etc/nftables.conf <<'END'
table inet mine {
	chain input { type filter hook input priority -400; ct state established accept; tcp dport 9 drop; }
	chain output { type filter hook output priority -400; accept; }
}
END
			systemctl enable --now nftables`)
	}
	s.run("nsq2", "iptables -I INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT")
	s.wantExit(drillScript+"inventory.yml list", `(?m)^kill-all +kill -9`, 0)
	s.before = s.condition()
}

// condition describes the units and the firewall of each host. It omits Docker's rules for DNS, which
// change with each boot, and the counters.
func (s *drilledSite) condition() string {
	all := s.daemons()
	for _, name := range drilledHosts {
		all += s.run(name, `systemctl show -P UnitFileState nsqd nsqlookupd; systemctl list-units --all --no-legend 'nsqdrill*'
			nft --stateless list ruleset 2>/dev/null | sed '/^table ip nat/,/^}/d'`)
	}
	return all
}

// daemons has a line such as "nsq2 nsqd paused" for each daemon that has a process.
func (s *drilledSite) daemons() (all string) {
	for _, name := range drilledHosts {
		all += s.run(name, `for daemon in nsqd nsqlookupd; do
			pid=$(systemctl show -P MainPID $daemon)
			if [ $pid = 0 ]; then continue; elif grep -q '^State:.T' /proc/$pid/status; then state=paused; else state=running; fi
			echo $HOSTNAME $daemon $state
		done`)
	}
	return all
}

func (s *drilledSite) wantNoFault() {
	s.t.Helper()
	if now := s.condition(); now != s.before {
		s.t.Fatalf("the hosts had\n%s\nand now have\n%s", s.before, now)
	}
}

// wantAsFound checks what a run of nsqdrill has left.
func (s *drilledSite) wantAsFound() {
	s.t.Helper()
	s.run("admin", nsqctl+"status")
	s.wantNoFault()
	if topics := s.run("admin", nsqctl+"topic ls"); regexp.MustCompile(`drill-|dead-letters`).MatchString(topics) {
		s.t.Fatalf("the drill has left topics:\n%s", topics)
	}
}

func (s *drilledSite) awaitHealthy() {
	s.t.Helper()
	s.run("admin", nsqctl+"cluster wait --members=3 --nsqds=3")
}

// startApplication starts a new application. Until wantAllMessages, its backlog has no consumer, which
// nsqctl status reports.
func (s *drilledSite) startApplication() {
	s.run("app1", "! systemctl is-active load || systemctl stop load")
	s.startLoad("shop", "billing")
	s.loaded = false // faults may delay the publisher
}

func (s *drilledSite) onlyObserve() {
	before := s.fingerprint()
	s.wantExit(drillScript+"inventory.yml run", "requires --yes-break-it", 3)
	if s.fingerprint() != before {
		s.t.Error("a daemon was restarted")
	}
}

// defaultProfile runs the manual's command as written.
func (s *drilledSite) defaultProfile() {
	_, commands := commandsOf(readFile(s.t, "../../docs/operations/live-drills.md"))
	if len(commands) != 1 {
		s.t.Fatalf("the manual has the commands %q, want one", commands)
	}
	s.startApplication()
	out := s.wantExit(commands[0], `\n7 drills injected faults`, 0)
	s.wantAllMessages()
	s.wantAsFound()

	announcement, _, _ := strings.Cut(out, "leader-kill: kill -9")
	for _, want := range []string{"nsqd3 is the nsqd on nsq4.example.com", `(?i)kill.*all members`, `(?i)kill.*nsqd`, "at risk"} {
		if !regexp.MustCompile(want).MatchString(announcement) {
			s.t.Errorf("want %q before the first fault:\n%s", want, announcement)
		}
	}
	if strings.Contains(out, "--exec-begin=") || strings.Count(out, "drill.sh") != 1 {
		s.t.Errorf("want one drill.sh command that repeats the run:\n%s", out)
	}
	s.t.Log(out[strings.LastIndex(out, "\nAll "):])
}

// inject begins a fault as nsqdrill does, and returns the function that ends it.
func (s *drilledSite) inject(kind, daemon, host, other string) (end func()) {
	if other != "" {
		other += ".example.com"
	}
	arguments := fmt.Sprintf("%s %s %s.example.com '%s' 0 0", kind, daemon, host, other)
	s.run("admin", drillScript+"inventory.yml begin "+arguments)
	return func() { s.run("admin", drillScript+"inventory.yml end "+arguments) }
}

func (s *drilledSite) hitOnlyTheNamedDaemon() {
	healthy := s.daemons()
	for _, tt := range []struct{ kind, daemon, host, state string }{
		{"kill", "nsqd", "nsq2", ""},
		{"kill", "nsqlookupd", "nsq2", ""},
		{"stop", "nsqd", "nsq4", ""},
		{"stop", "nsqlookupd", "nsq1", ""},
		{"pause", "nsqd", "nsq3", "nsq3 nsqd paused\n"},
		{"pause", "nsqlookupd", "nsq3", "nsq3 nsqlookupd paused\n"},
	} {
		end := s.inject(tt.kind, tt.daemon, tt.host, "")
		time.Sleep(restartDelay)
		want := strings.Replace(healthy, tt.host+" "+tt.daemon+" running\n", tt.state, 1)
		if got := s.daemons(); got != want || got == healthy {
			s.t.Errorf("%v: the daemons are\n%s\nwant\n%s", tt, got, want)
		}
		end()
		end() // nsqdrill repeats an end command after an interrupt
		s.wantNoFault()
		s.awaitHealthy()
	}
}

// links has the ports that each host probes.
var links = map[string]string{
	"admin": "nsq1:22 nsq2:22 nsq3:22 nsq4:2222 nsq2:4160 nsq2:4161 nsq2:4150 nsq3:4161",
	"nsq1":  "nsq2:4162 nsq3:4162",
	"nsq2":  "nsq1:4162 nsq3:4162 nsq1:4160 nsq4:4152",
}

// blockedLinks returns the links that time out, such as "nsq1>nsq2:4162". Each must do so with IPv4 and IPv6.
func (s *drilledSite) blockedLinks() (blocked []string) {
	const probe = `import socket, sys
from concurrent.futures import ThreadPoolExecutor
def blocked(link, family):
    host, port = link.split(":")
    with socket.socket(family) as connection:
        connection.settimeout(2.5)
        try:
            connection.connect((host + ".example.com", int(port)))
        except TimeoutError:
            return True
    return False
with ThreadPoolExecutor(32) as pool:
    results = {link: [pool.submit(blocked, link, family) for family in (socket.AF_INET, socket.AF_INET6)] for link in sys.argv[1:]}
for link, (v4, v6) in results.items():
    assert v4.result() == v6.result(), link + " is blocked for only one IP version"
    if v4.result():
        print(link)`
	for _, host := range slices.Sorted(maps.Keys(links)) {
		for link := range strings.FieldsSeq(s.run(host, "python3 - "+links[host]+" <<'END'\n"+probe+"\nEND")) {
			blocked = append(blocked, host+">"+link)
		}
	}
	return blocked
}

func (s *drilledSite) blockOnlyTheNamedLinks() {
	for _, tt := range []struct{ kind, other, want string }{
		{"isolate", "", "nsq1>nsq2:4162 nsq2>nsq1:4162 nsq2>nsq3:4162"},
		{"cut", "nsq1", "nsq1>nsq2:4162 nsq2>nsq1:4162"},
		{"one_way", "nsq1", "nsq2>nsq1:4162"},
		{"inbound", "", "nsq1>nsq2:4162"},
		{"unreach", "", "admin>nsq2:4160 admin>nsq2:4161"},
	} {
		end := s.inject(tt.kind, "nsqlookupd", "nsq2", tt.other)
		if got := strings.Join(s.blockedLinks(), " "); got != tt.want {
			s.t.Errorf("%s blocks %q, want %q", tt.kind, got, tt.want)
		}
		end()
		s.wantNoFault()
		s.awaitHealthy()
	}
}

// runOtherKinds requires a visible effect of each fault. It accepts missed bounds, because all hosts share
// this machine's CPUs.
func (s *drilledSite) runOtherKinds() {
	const drills = "leader-deaf leader-mute bridge leader-firewalled one-way-link mtu-black-hole majority-split " +
		"hung-lookupd lossy-link throttled-members"
	out := s.wantExit(runDrills+drills, `(?s)holds +faults/effective.*\n10 drills injected faults`, 0, 2, 3)
	if strings.Contains(out, "Inconclusive: ") {
		s.t.Errorf("want no other cause of an inconclusive run than a busy machine:\n%s", out)
	}
	s.wantNoFault()
	s.awaitHealthy()
}

// interrupt sends SIGINT to the process group, as a terminal does: while a command begins a fault, and
// while a fault is active. The inventory's directory has a name that needs quoting.
func (s *drilledSite) interrupt() {
	const directory = `"it's \$(touch run)"`
	s.run("admin", "mkdir "+directory+" && cp -a inventory.yml tls "+directory)
	for _, tt := range []struct{ drill, line string }{
		{"leader-isolated", "  isolate n"},
		{"deleted-topics", "  stop nsqd"},
		{"leader-pause", "replaced n"},
	} {
		s.wantExit(fmt.Sprintf(`set -m; : >log
			%s %s/inventory.yml run --yes-break-it %s >log 2>&1 &
			until grep -q '%s' log; do kill -0 $! || break; sleep 0.02; done
			kill -INT -- -$! || true
			wait $! || status=$?; cat log; exit $status`, drillScript, directory, tt.drill, tt.line), "all injected faults were undone", 130)
		s.run("admin", "test ! -e run")
		s.awaitHealthy()
		s.wantAsFound()
	}
}

func (s *drilledSite) rebootDuringFaults() {
	ends := []func(){
		s.inject("kill", "nsqd", "nsq3", ""),
		s.inject("pause", "nsqlookupd", "nsq3", ""),
		s.inject("isolate", "nsqlookupd", "nsq3", ""),
	}
	s.wantExit(runDrills, "nsq3.example.com: another drill is running, or has left rules", 4)

	command(s.t, "docker", "restart", s.container("nsq3"))
	s.await("nsq3", "systemctl is-active ssh nsqd nsqlookupd nftables | sort -u", "^active\n$")
	s.awaitHealthy()
	s.wantNoFault()
	for _, end := range ends {
		end()
	}
	s.wantNoFault()
}

// runBesideBusyLoops runs the manual's command while six loops per core saturate admin. nsqdrill may refuse to
// inject a fault, or reach any verdict but a violation.
func (s *drilledSite) runBesideBusyLoops() {
	out := s.wantExit(`for i in $(seq $((6 * $(nproc)))); do timeout 15m sh -c 'while :; do :; done' >/dev/null 2>&1 & done
		trap 'kill $(jobs -p)' EXIT
		`+runDrills, `(?m)^nsqdrill: |no fault was injected|^To repeat this run:\n.*drill\.sh`, 0, 2, 3, 4)
	s.t.Log(out)
	s.wantNoFault()
	s.awaitHealthy()
}

// loseABacklog is the control: each backlog is wiped together with its replica.
func (s *drilledSite) loseABacklog() {
	s.run("admin", "sed -i '/^Host nsq4/,$d' .ssh/config && printf 'Host nsq4.example.com\nPort 2222\n' >>.ssh/config")
	fault := func(phase string) string {
		return drillScript + "inventory.yml " + phase + " kill nsqd {node-host} {other-host} 0 0"
	}
	s.wantExit(runDrills+"custom --fault-target=nsqd1,nsqd2,nsqd3 --fault-duration=1s "+
		"--exec-begin='custom="+fault("begin")+" && ssh {node-host} sudo find /var/lib/nsqd -mindepth 1 -delete' "+
		"--exec-end='custom="+fault("end")+"'", `(?i)violated +messages/delivered`, 1)
}
