package outage

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"nsqraft/internal/testing/shipped"
	"nsqraft/interop/host"
)

// Machine N has the address 10.0.0.N.
const (
	clusterNetwork     = "10.0.0.0/29"
	siteNetwork        = "10.0.0.0/24"
	applicationAddress = "10.0.0.254/24"
)

// members is the number of machines that run a member. They come first.
const members = 3

// A machine is a network namespace with an nsqd, and usually a member.
type machine struct {
	queue, lookup string // the DNS names of the nsqd and the member
	namespace     string // the file that keeps the namespace alive
	disk          string // the parent of the daemons' data directories
	zone          string // empty except in a ZoneLoss
	nsqd          *host.Process
	member        *host.Process // nil if it has none
}

// newMachine creates machine n and its certificates, but starts no daemon.
func newMachine(s Scenario, settings shipped.Settings, n int) (*machine, error) {
	queue, lookup := fmt.Sprint("queue", n), fmt.Sprint("lookup", n)
	m := &machine{queue: queue + ".example.com", lookup: lookup + ".example.com", namespace: filepath.Join(s.Dir, fmt.Sprint("net", n))}
	var err error
	if m.disk, err = s.mountDisk(n); err != nil {
		return nil, err
	}

	if n <= members {
		m.member = m.daemon(s, lookup, s.NSQLookupd, settings.NSQLookupd.OnHost(n, s.tlsFile("")), s.MemberFlags)
	}
	m.nsqd = m.daemon(s, queue, s.NSQD, settings.NSQD.OnHost(n, s.tlsFile("")), nil)
	m.nsqd.Args = append(m.nsqd.Args, fmt.Sprint("--node-id=", n)) // the machines share the host name that yields the default
	if s.Fault == ZoneLoss {
		m.zone = zones[(n-1)%len(zones)]
		m.nsqd.Args = append(m.nsqd.Args, "--topology-zone="+m.zone)
	}

	return m, shell(`nsqctl=$1 dir=$2 n=$3 namespace=$4 disk=$5
		"$nsqctl" tls issue lookup$n lookup$n.example.com 127.0.0.1 --role=member --dir="$dir/tls"
		"$nsqctl" tls issue queue$n queue$n.example.com 127.0.0.1 --role=nsqd --dir="$dir/tls"
		echo "10.0.0.$n lookup$n.example.com queue$n.example.com" >>"$dir/hosts"
		mkdir "$disk/lookup$n" "$disk/queue$n"
		touch "$namespace"
		unshare --net="$namespace" sh -ec "
			ip link add eth0 type veth peer name to$n netns 1
			ip addr add 10.0.0.$n/24 dev eth0
			ip link set eth0 up
			ip link set lo up"
		ip link set to$n master site up`, s.NSQCtl, s.Dir, fmt.Sprint(n), m.namespace, m.disk)
}

// daemon prepares a process on m, with its own data directory.
func (m *machine) daemon(s Scenario, name, program string, flags, overrides []string) *host.Process {
	args := []string{"--net=" + m.namespace, program, "--data-path=" + filepath.Join(m.disk, name)}
	return &host.Process{Name: name, Bin: "nsenter", Args: slices.Concat(args, flags, overrides), Log: filepath.Join(s.Dir, name+".log")}
}

func (m *machine) daemons() []*host.Process {
	if m.member == nil {
		return []*host.Process{m.nsqd}
	}
	return []*host.Process{m.member, m.nsqd}
}

func (m *machine) start() (err error) {
	for _, p := range m.daemons() {
		err = errors.Join(err, p.Start())
	}
	return err
}

func (m *machine) kill() {
	for _, p := range slices.Backward(m.daemons()) {
		p.Kill()
	}
}

// stop stops both daemons at once, as a shutdown of the host does.
func (m *machine) stop() error {
	if err := m.signal(syscall.SIGTERM); err != nil {
		return err
	}
	for _, p := range m.daemons() {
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

func (m *machine) signal(sig syscall.Signal) (err error) {
	for _, p := range slices.Backward(m.daemons()) {
		err = errors.Join(err, p.Signal(sig))
	}
	return err
}

// drop discards all packets between m and the other hosts in network.
func (m *machine) drop(network string) error {
	return m.shell(fmt.Sprintf("iptables -w -A INPUT -i eth0 -s %s -j DROP; iptables -w -A OUTPUT -o eth0 -d %[1]s -j DROP", network))
}

// reconnect undoes drop.
func (m *machine) reconnect() error { return m.shell("iptables -w -F") }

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
