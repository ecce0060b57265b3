package outage

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"nsqraft/interop/host"
)

// Machine N has the address 10.0.0.N.
const (
	clusterNetwork     = "10.0.0.0/29"
	siteNetwork        = "10.0.0.0/24"
	applicationAddress = "10.0.0.254/24"
)

// A machine is a network namespace with a member and an nsqd.
type machine struct {
	queue, lookup string // the DNS names of the nsqd and the member
	namespace     string // the file that keeps the namespace alive
	nsqd, member  *host.Process
}

// newMachine creates machine n and its certificates, but starts no daemon.
func newMachine(s Scenario, n int) (*machine, error) {
	queue, lookup := fmt.Sprint("queue", n), fmt.Sprint("lookup", n)
	m := &machine{queue: queue + ".example.com", lookup: lookup + ".example.com", namespace: filepath.Join(s.Dir, fmt.Sprint("net", n))}
	m.member = m.daemon(s, lookup, s.NSQLookupd, "--node-id="+lookup,
		"--initial-cluster=lookup1=lookup1.example.com:4162,lookup2=lookup2.example.com:4162,lookup3=lookup3.example.com:4162",
		"--raft-tls-cert="+s.tlsFile(lookup+".pem"), "--raft-tls-key="+s.tlsFile(lookup+".key"), "--raft-tls-ca="+s.tlsFile("ca.pem"))
	m.member.Args = append(m.member.Args, s.MemberFlags...)
	m.nsqd = m.daemon(s, queue, s.NSQD, fmt.Sprint("--node-id=", n), "--failure-domain="+queue,
		"--copies=2", "--takeover-after=5s", "--sync-every=1", "--tls-client-auth-policy=require-verify", "--lookupd-tls",
		"--lookupd-tcp-address=lookup1.example.com:4160", "--lookupd-tcp-address=lookup2.example.com:4160", "--lookupd-tcp-address=lookup3.example.com:4160")

	return m, shell(`nsqctl=$1 dir=$2 n=$3 namespace=$4
		"$nsqctl" tls issue lookup$n lookup$n.example.com 127.0.0.1 --role=member --dir="$dir/tls"
		"$nsqctl" tls issue queue$n queue$n.example.com 127.0.0.1 --role=nsqd --dir="$dir/tls"
		echo "10.0.0.$n lookup$n.example.com queue$n.example.com" >>"$dir/hosts"
		mkdir "$dir/lookup$n" "$dir/queue$n"
		touch "$namespace"
		unshare --net="$namespace" sh -ec "
			ip link add eth0 type veth peer name to$n netns 1
			ip addr add 10.0.0.$n/24 dev eth0
			ip link set eth0 up
			ip link set lo up"
		ip link set to$n master site up`, s.NSQCtl, s.Dir, fmt.Sprint(n), m.namespace)
}

// daemon prepares a process on m, with the flags that nsqd and nsqlookupd share.
func (m *machine) daemon(s Scenario, name, program string, flags ...string) *host.Process {
	args := []string{"--net=" + m.namespace, program, "--broadcast-address=" + name + ".example.com", "--data-path=" + filepath.Join(s.Dir, name),
		"--tls-cert=" + s.tlsFile(name+".pem"), "--tls-key=" + s.tlsFile(name+".key"), "--tls-root-ca-file=" + s.tlsFile("ca.pem"),
		"--tls-required=true", "--auth-file=" + s.tlsFile("users.toml")}
	return &host.Process{Name: name, Bin: "nsenter", Args: append(args, flags...), Log: filepath.Join(s.Dir, name+".log")}
}

func (m *machine) start() error { return errors.Join(m.member.Start(), m.nsqd.Start()) }

// stop stops both daemons at once, as a shutdown of the host does.
func (m *machine) stop() error {
	if err := m.signal(syscall.SIGTERM); err != nil {
		return err
	}
	for _, p := range []*host.Process{m.member, m.nsqd} {
		code, err := p.Wait(time.Minute)
		if err != nil {
			return err
		}
		if code != 0 {
			return fmt.Errorf("%s stopped with status %d", p.Name, code)
		}
	}
	return nil
}

func (m *machine) signal(sig syscall.Signal) error {
	return errors.Join(m.nsqd.Signal(sig), m.member.Signal(sig))
}

// drop discards all packets between m and the other hosts in network.
func (m *machine) drop(network string) error {
	return m.shell(fmt.Sprintf("iptables -w -A INPUT -i eth0 -s %s -j DROP; iptables -w -A OUTPUT -o eth0 -d %[1]s -j DROP", network))
}

// shell runs a script on m.
func (m *machine) shell(script string) error {
	return shell(`nsenter --net="$1" sh -ec "$2"`, m.namespace, script)
}

// shell runs a script with arguments on the application's host.
func shell(script string, args ...string) error {
	out, err := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("run %s with %q: %w\n%s", script, args, err, out)
	}
	return nil
}
