package env

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"

	"github.com/vishvananda/netns"
)

// containerNetwork partitions local containers with a firewall in the network namespace of
// each.
type containerNetwork struct {
	whereIs func(node string) (pid int, ip net.IP, err error)
	guard   *guardian                     // nil if the containers are removed when this process exits
	walls   map[string]*containerFirewall // by receiving node
	past    map[path]uint64               // packets dropped by firewalls that no longer exist
}

type containerFirewall struct {
	*firewall
	pid  int
	ns   netns.NsHandle
	undo string // guardian command that removes the firewall
}

func newContainerNetwork(whereIs func(string) (int, net.IP, error), guard *guardian) network {
	return &containerNetwork{whereIs, guard, make(map[string]*containerFirewall), make(map[path]uint64)}
}

func (n *containerNetwork) missing(k Kind) string {
	switch k {
	case Isolate, Cut, Deaf, Mute, Inbound, OneWay, BlackHole, Split:
		if os.Geteuid() != 0 {
			return "partitioning containers requires root on the Docker host"
		}
		for _, name := range []string{"nsenter", "nft"} {
			if _, err := exec.LookPath(name); err != nil && n.guard != nil {
				return name + " is not installed; it is required to remove firewall rules from a running project if nsqdrill is killed"
			}
		}
		return ""
	case CutOff:
		return "partitioning an nsqd requires a cluster that nsqdrill starts with --env=netns"
	}
	return "containers support partitions, but not delays, bandwidth limits, packet loss or reordering"
}

func (n *containerNetwork) set(all map[path]effect) error {
	cuts := make(map[string]map[string]effect) // by receiver and sender
	for p, e := range all {
		if cuts[p.To] == nil {
			cuts[p.To] = make(map[string]effect)
		}
		cuts[p.To][p.From] = e
	}
	var errs []error
	for to := range n.walls {
		if len(cuts[to]) == 0 {
			errs = append(errs, n.cut(to, nil))
		}
	}
	for to, from := range cuts {
		errs = append(errs, n.cut(to, from))
	}
	return errors.Join(errs...)
}

// cut applies to the packets that node to receives the effect of each sender in from. A stopped
// container has no network and needs no firewall.
func (n *containerNetwork) cut(to string, from map[string]effect) error {
	pid, _, err := n.whereIs(to)
	if err != nil {
		return err
	}

	wall := n.walls[to]
	if wall != nil && wall.pid != pid {
		for name := range wall.past {
			n.past[path{name, to}] += wall.stopped(name)
		}
		delete(n.walls, to)
		if err := errors.Join(n.forget(wall), wall.ns.Close()); err != nil {
			return err
		}
		wall = nil
	}

	if pid == 0 || (wall == nil && len(from) == 0) {
		return nil
	}
	if wall == nil {
		if wall, err = n.raise(pid); err != nil {
			return fmt.Errorf("create the firewall of %s: %w", to, err)
		}
		n.walls[to] = wall
	}

	var rules []dropRule
	for name, e := range from {
		_, ip, err := n.whereIs(name)
		if err != nil {
			return err
		}
		if ip != nil { // a stopped container has no address
			rules = append(rules, dropRules(name, ip, e)...)
		}
	}
	return wall.set(rules)
}

func (n *containerNetwork) raise(pid int) (*containerFirewall, error) {
	ns, err := netns.GetFromPid(pid)
	if err != nil {
		return nil, err
	}
	w := &containerFirewall{pid: pid, ns: ns}
	if n.guard != nil {
		at := fmt.Sprintf("/proc/%d/ns/net", pid)
		w.undo = fmt.Sprintf("[ ! -e %s ] || nsenter --net=%s nft delete table ip %s", at, at, tableName)
		err = n.guard.expect(w.undo)
	}
	if err == nil {
		w.firewall, err = newFirewall(ns)
	}
	if err != nil {
		return nil, errors.Join(err, n.forget(w), ns.Close())
	}
	return w, nil
}

// forget tells the guardian that w no longer needs to be removed.
func (n *containerNetwork) forget(w *containerFirewall) error {
	if n.guard == nil {
		return nil
	}
	return n.guard.forget(w.undo)
}

func (n *containerNetwork) counts(p path) counts {
	stopped := n.past[p]
	if wall := n.walls[p.To]; wall != nil {
		stopped += wall.stopped(p.From)
	}
	return counts{Stopped: stopped}
}

func (n *containerNetwork) close() error {
	var errs []error
	for to, wall := range n.walls {
		err := wall.remove()
		if err == nil {
			err = n.forget(wall)
		}
		errs = append(errs, err, wall.ns.Close())
		delete(n.walls, to)
	}
	return errors.Join(errs...)
}
