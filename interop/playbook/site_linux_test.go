package playbook

import (
	"crypto/rand"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/harness"
)

const (
	playbooks = "ansible-playbook -i inventory.yml /usr/share/nsqraft/ansible/"
	converge  = playbooks + "cluster.yml"
	// nsqctl runs as the operator on admin, and as the member elsewhere.
	nsqctl = "sudo bash -c 'source /etc/nsq/nsqctl.env && nsqctl \"$@\"' - "

	// maxPause separates planned work from the loss of a host. It is twice the goal, because Ansible and
	// all hosts share this machine's CPUs.
	maxPause = 2 * time.Second
)

// A site is a private network with hosts that are called NAME.example.com.
type site struct {
	t       *testing.T
	network string
	release func(host string) string
	user    string // on admin
	key     string // the user's public SSH key
	hosts   []string
	ipv6    bool // the hosts also have IPv6 addresses
	loaded  bool
}

func newSite(t *testing.T, user string, release func(host string) string, hosts ...string) *site {
	s := &site{t: t, release: release, user: user}
	s.create(hosts...)
	return s
}

// create creates the network and its first hosts, and removes them when the test ends.
func (s *site) create(hosts ...string) {
	t := s.t
	s.network = "nsqraft-playbook-" + strings.ToLower(rand.Text()[:8])
	s.key = command(t, "docker", "run", "--rm", "--pull=never", "--network=none", hostImage(t, s.release("admin")), "cat", "/root/.ssh/authorized_keys")
	create := []string{"network", "create", "--internal", s.network}
	if s.ipv6 {
		var id [5]byte
		rand.Read(id[:])
		create = append(create, "--ipv6", fmt.Sprintf("--subnet=fd%x:%x:%x::/64", id[:1], id[1:3], id[3:]))
	}
	command(t, "docker", create...)
	t.Cleanup(func() {
		for _, name := range s.hosts {
			if t.Failed() {
				log, _ := s.try(name, "journalctl --no-pager --lines=10 -u 'nsq*' -u haproxy -u load") // the host may be destroyed
				t.Logf("journal of %s:\n%s", name, log)
			}
			exec.Command("docker", "rm", "--force", "--volumes", s.container(name)).Run()
		}
		command(t, "docker", "network", "rm", s.network)
	})
	s.boot(hosts...)
}

func onlyDebian12(string) string { return debian12 }

func (s *site) container(name string) string { return s.network + "-" + name }

// boot creates unconfigured hosts. Docker's restart completes a reboot.
func (s *site) boot(names ...string) {
	for _, name := range names {
		s.hosts = append(s.hosts, name)
		command(s.t, "docker", "run", "--detach", "--pull=never", "--name="+s.container(name), "--hostname="+name,
			"--network="+s.network, "--network-alias="+name+".example.com", "--dns=127.0.0.1", "--restart=always",
			"--cap-add=SYS_ADMIN", "--cap-add=SYS_PTRACE", "--cap-add=NET_ADMIN", "--security-opt=apparmor=unconfined", "--cgroupns=private",
			"--tmpfs=/run", "--tmpfs=/run/lock", "--volume=/var/lib/nsqd", "--volume=/var/lib/nsqlookupd",
			"--volume=/root", // configure.sh of 0.7.0 fails on fuse-overlayfs
			"--env=container=docker", "--stop-signal=RTMIN+3", hostImage(s.t, s.release(name)), "/boot.sh")
	}
	for _, name := range names {
		s.await(name, "systemctl is-active ssh", "^active")
		command(s.t, "docker", "exec", s.container(name), "bash", "-c", `printf %s "$0" | tee {/root,/home/deploy}/.ssh/authorized_keys`, s.key)
	}
}

// destroy removes a host with its disks, without stopping its daemons.
func (s *site) destroy(name string) {
	command(s.t, "docker", "network", "disconnect", s.network, s.container(name))
	command(s.t, "docker", "rm", "--force", "--volumes", s.container(name))
}

// try runs a script in a home directory: as s.user on admin, and as root elsewhere.
func (s *site) try(name, script string) (string, error) {
	user := "root"
	if name == "admin" {
		user = s.user
	}
	out, err := exec.Command("docker", "exec", "--user="+user, "--env=LC_ALL=C.UTF-8", s.container(name), "bash", "-c", "cd && set -e\n"+script).CombinedOutput()
	return string(out), err
}

func (s *site) run(name, script string) string {
	s.t.Helper()
	out, err := s.try(name, script)
	if err != nil {
		s.t.Fatalf("%s# %s: %v\n%s", name, script, err, out)
	}
	return out
}

func (s *site) want(name, script, pattern string) string {
	s.t.Helper()
	out := s.run(name, script)
	if !regexp.MustCompile(pattern).MatchString(out) {
		s.t.Fatalf("%s# %s: want %q in:\n%s", name, script, pattern, out)
	}
	return out
}

func (s *site) wantFailure(name, script, pattern string) string {
	s.t.Helper()
	out, err := s.try(name, script)
	if err == nil || !regexp.MustCompile(pattern).MatchString(out) {
		s.t.Fatalf("%s# %s: got %v, want a failure with %q in:\n%s", name, script, err, pattern, out)
	}
	return out
}

func (s *site) await(name, script, pattern string) {
	s.t.Helper()
	harness.Eventually(s.t, time.Minute, name+"# "+script, func() error {
		if out, _ := s.try(name, script); !regexp.MustCompile(pattern).MatchString(out) {
			time.Sleep(500 * time.Millisecond)
			return fmt.Errorf("want %q in:\n%s", pattern, out)
		}
		return nil
	})
}

func (s *site) copyTo(name, file, target string) {
	command(s.t, "docker", "cp", file, s.container(name)+":"+target)
}

// edit applies a sed script to the inventory.
func (s *site) edit(script string) {
	s.t.Helper()
	s.run("admin", "cp inventory.yml before.yml && sed -i -E '"+script+"' inventory.yml && ! cmp -s inventory.yml before.yml")
}

// wantNoChange checks that a further run changes nothing.
func (s *site) wantNoChange() {
	s.t.Helper()
	if out := s.run("admin", converge); regexp.MustCompile(`changed=[1-9]`).MatchString(out) {
		s.t.Fatalf("a repeated run changes something:\n%s", out)
	}
}

// wantNoStrayKeys checks the temporary directories of all hosts.
func (s *site) wantNoStrayKeys() {
	s.t.Helper()
	for _, name := range s.hosts {
		found := command(s.t, "docker", "exec", s.container(name), "bash", "-c",
			"grep -rlIs -e '^-----BEGIN .*PRIVATE KEY-----$' /tmp /var/tmp {/root,/home/deploy}/.ansible || true")
		if found != "" {
			s.t.Errorf("%s has private keys in:\n%s", name, found)
		}
	}
}

// wantProgramOfAdmin checks that the first three nsqds run the program that admin has installed.
func (s *site) wantProgramOfAdmin() {
	s.t.Helper()
	program := s.run("admin", "sha256sum </usr/bin/nsqd")
	for _, name := range []string{"nsq1", "nsq2", "nsq3"} {
		s.want(name, "sha256sum </proc/$(systemctl show -P MainPID nsqd)/exe", program)
	}
}

// wantLocalhostCertificate connects through HAProxy as nsqjs does, which verifies the name localhost.
func (s *site) wantLocalhostCertificate() {
	s.t.Helper()
	s.want("app1", `python3 - <<'END'
import socket, ssl
connection, body = socket.create_connection(("127.0.0.1", 4140), timeout=20), b'{"feature_negotiation":true,"tls_v1":true}'
connection.sendall(b"  V2IDENTIFY\n" + len(body).to_bytes(4, "big") + body)
stream = connection.makefile("rb")
stream.read(int.from_bytes(stream.read(4), "big"))
context = ssl.create_default_context(cafile="/etc/nsq/ca.pem")
context.load_cert_chain("/etc/nsq/shop.pem", "/etc/nsq/shop.key")
print(context.wrap_socket(connection, server_hostname="localhost").makefile("rb").read(10))
END`, "OK'")
}

// fingerprint describes the files and processes of the cluster's first three hosts, and the CA's directory.
func (s *site) fingerprint() string {
	all := s.run("admin", "find . -path './tls/*' -type f | sort | xargs -r sha256sum")
	for _, name := range []string{"nsq1", "nsq2", "nsq3"} {
		all += s.run(name, "find /etc /usr/bin/ -path '*nsq*' -type f -printf '%p %C@\n' | sort; systemctl show -P InvocationID nsqd nsqlookupd")
	}
	return all
}

// startLoad starts the application on app1, with the named certificates.
func (s *site) startLoad(publisher, consumer string) {
	program := cache(s.t, "load")
	if err := host.Build(".", program, "./load"); err != nil {
		s.t.Fatal(err)
	}
	s.run("nsq1", nsqctl+"channel create orders billing archive")
	s.copyTo("app1", program, "/usr/local/bin/")
	s.run("app1", fmt.Sprintf("systemd-run --unit=load --setenv=SSL_CERT_FILE=/etc/nsq/ca.pem %s %s %s", filepath.Base(program), publisher, consumer))
	s.await("app1", "curl -s 127.0.0.1:8000/pause", `^\d{1,2}\n`)
	s.loaded = true
}

// takePause returns the publisher's longest pause since the last call.
func (s *site) takePause() time.Duration {
	ms, err := strconv.Atoi(strings.TrimSpace(s.run("app1", "curl -sS 127.0.0.1:8000/pause")))
	if err != nil {
		s.t.Fatal(err)
	}
	return time.Duration(ms) * time.Millisecond
}

// step runs one task as a subtest, and checks the publisher's pause. A failure ends the test.
func (s *site) step(name string, task func()) {
	parent := s.t
	passed := parent.Run(name, func(t *testing.T) {
		s.t = t
		defer func() { s.t = parent }()
		task()
		if !s.loaded {
			return
		}
		pause := s.takePause()
		t.Logf("the longest pause of the publisher was %v", pause)
		if pause > maxPause {
			t.Errorf("want at most %v", maxPause)
		}
	})
	if !passed {
		parent.FailNow()
	}
}

func (s *site) wantAllMessages() {
	s.t.Log(s.want("app1", "curl -sS 127.0.0.1:8000/finish", `^acknowledged [1-9]\d{2,} missing 0 `))
}

// commandsOf returns the commands in the code blocks of a page's text, without their prompts.
func commandsOf(page string) (hosts, commands []string) {
	for _, match := range regexp.MustCompile(`(?m)^(\w+)[#$] (.*; do\n(?:  .*\n)*done|.*)$`).FindAllStringSubmatch(page, -1) {
		hosts, commands = append(hosts, match[1]), append(commands, match[2])
	}
	return hosts, commands
}
