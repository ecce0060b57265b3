package env

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"runtime"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"nsqraft/internal/admin/hostops"
	"nsqraft/internal/admin/localcluster"
)

// linkPrefix is the name prefix of the only interface created in the host's namespace.
const linkPrefix = "nsqdrill"

// Interfaces within the namespaces.
const (
	clientLink   = "c0"
	internalLink = "i0"
	bridge       = "br0"
)

// namespaces is the network of a cluster with one network namespace per process. Clients on
// the host and nsqds connect through a bridge. Members reach each other through a packet
// switch in a separate process.
//
// The namespaces are anonymous and the bridge is inside one of them, so the kernel removes
// everything when this process and the daemons exit, for any reason.
type namespaces struct {
	bridged netns.NsHandle
	hub     *netlink.Handle // handle in the bridge's namespace
	uplink  netlink.Link    // the host's end of the link to the bridge
	hosts   map[string]*host
	nodes   []string // members connected to the switch
	sw      *switchProcess
	down    map[string]bool      // nodes whose client link is down
	walls   map[string]*firewall // by receiving node
}

// A host is the namespace and addresses of one process.
type host struct {
	ns               netns.NsHandle
	client, internal net.IP
}

// OpenNetns starts a cluster with one network namespace per process. It requires CAP_NET_ADMIN
// and CAP_SYS_ADMIN, and does not wait for readiness.
func OpenNetns(o ProcessesOptions) (*Processes, error) {
	e, cfg := newProcesses("netns", o)
	linked := e.nodes
	if o.Stock {
		linked = nil
	}
	n, err := newNamespaces(append(e.nodes[:len(e.nodes):len(e.nodes)], e.nsqds...), linked)
	if err != nil {
		return nil, fmt.Errorf("set up network namespaces: %w", err)
	}
	e.net = n
	cfg.Hosts = n.asHosts()
	e.cluster = localcluster.New(cfg)
	return e, e.open()
}

// NetnsMissing returns the reason why OpenNetns cannot work on this machine, or "" if it can.
func NetnsMissing() string {
	n, err := newNamespaces([]string{"n1"}, []string{"n1"})
	if err == nil {
		err = n.close()
	}
	if errors.Is(err, os.ErrPermission) && os.Geteuid() != 0 {
		return "network namespaces require root"
	}
	if err != nil {
		return "network namespaces require CAP_NET_ADMIN, CAP_SYS_ADMIN, /dev/net/tun and permission to re-execute nsqdrill: " + err.Error()
	}
	return ""
}

// newNamespaces creates a namespace for each name, and connects those in linked to the packet
// switch.
func newNamespaces(names, linked []string) (_ *namespaces, err error) {
	n := &namespaces{
		bridged: netns.None(), hosts: make(map[string]*host), nodes: linked, sw: new(switchProcess),
		down: make(map[string]bool), walls: make(map[string]*firewall),
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.close())
		}
	}()

	subnet, err := freeSubnet()
	if err != nil {
		return nil, err
	}
	if err := n.makeBridge(subnet); err != nil {
		return nil, fmt.Errorf("create the bridge: %w", err)
	}

	for i, name := range names {
		h := &host{ns: netns.None(), client: net.IPv4(198, 18, subnet, byte(10+i)), internal: net.IPv4(198, 19, subnet, byte(10+i))}
		n.hosts[name] = h
		if err := n.connect(name, h); err != nil {
			return nil, fmt.Errorf("create the namespace of %s: %w", name, err)
		}
	}

	for _, name := range linked {
		if err := n.link(name); err != nil {
			return nil, fmt.Errorf("create the Raft link of %s: %w", name, err)
		}
	}

	if err := n.sw.start(); err != nil {
		return nil, fmt.Errorf("start the packet switch: %w", err)
	}
	return n, nil
}

// freeSubnet returns the third byte of an unused /24 in 198.18.0.0/16, a range reserved for
// network tests.
func freeSubnet() (byte, error) {
	routes, err := netlink.RouteList(nil, netlink.FAMILY_V4)
	if err != nil {
		return 0, err
	}
	used := func(ip net.IP) bool {
		for _, r := range routes {
			if ones := 0; r.Dst != nil && r.Dst.Contains(ip) {
				ones, _ = r.Dst.Mask.Size()
				if ones > 0 {
					return true
				}
			}
		}
		return false
	}
	for _, b := range rand.Perm(256) {
		if !used(net.IPv4(198, 18, byte(b), 1)) {
			return byte(b), nil
		}
	}
	return 0, errors.New("no free subnet in 198.18.0.0/16")
}

// makeBridge creates the bridge and the host's link to it.
func (n *namespaces) makeBridge(subnet byte) (err error) {
	if n.bridged, err = newNamespace(); err != nil {
		return err
	}
	if n.hub, err = netlink.NewHandleAt(n.bridged); err != nil {
		return err
	}
	if err := n.hub.LinkAdd(&netlink.Bridge{LinkAttrs: named(bridge)}); err != nil {
		return err
	}
	if err := raise(n.hub, bridge, nil); err != nil {
		return err
	}

	name := fmt.Sprintf("%s%04x", linkPrefix, rand.IntN(1<<16))
	const far = "up0"
	if err := netlink.LinkAdd(&netlink.Veth{LinkAttrs: named(name), PeerName: far, PeerNamespace: netlink.NsFd(n.bridged)}); err != nil {
		return err
	}
	if n.uplink, err = netlink.LinkByName(name); err != nil {
		return err
	}

	own, err := netlink.NewHandle()
	if err != nil {
		return err
	}
	defer own.Close()
	return errors.Join(raise(own, name, net.IPv4(198, 18, subnet, 1)), n.join(far))
}

// join attaches an interface in the bridge's namespace to the bridge and brings it up.
func (n *namespaces) join(name string) error {
	br, err := n.hub.LinkByName(bridge)
	if err != nil {
		return err
	}
	link, err := n.hub.LinkByName(name)
	if err != nil {
		return err
	}
	return errors.Join(n.hub.LinkSetMaster(link, br), n.hub.LinkSetUp(link))
}

// connect creates the namespace of a process and its link to the bridge.
func (n *namespaces) connect(name string, h *host) (err error) {
	if h.ns, err = newNamespace(); err != nil {
		return err
	}
	if err := n.hub.LinkAdd(&netlink.Veth{LinkAttrs: named(name), PeerName: clientLink, PeerNamespace: netlink.NsFd(h.ns)}); err != nil {
		return err
	}
	if err := n.join(name); err != nil {
		return err
	}
	there, err := netlink.NewHandleAt(h.ns)
	if err != nil {
		return err
	}
	defer there.Close()
	return errors.Join(raise(there, "lo", nil), raise(there, clientLink, h.client))
}

// link connects a member to the switch. It adds permanent neighbor entries for the other
// members, so that a one-way partition does not block the other direction through failed ARP.
func (n *namespaces) link(name string) error {
	h := n.hosts[name]
	var tap *os.File
	err := in(h.ns, func() (err error) {
		tap, err = hostops.OpenTap(internalLink)
		return err
	})
	if err != nil {
		return err
	}
	n.sw.connect(name, hardware(h.internal), tap)

	there, err := netlink.NewHandleAt(h.ns)
	if err != nil {
		return err
	}
	defer there.Close()
	link, err := there.LinkByName(internalLink)
	if err != nil {
		return err
	}
	if err := there.LinkSetHardwareAddr(link, hardware(h.internal)); err != nil {
		return err
	}
	if err := raise(there, internalLink, h.internal); err != nil {
		return err
	}

	for _, other := range n.nodes {
		if ip := n.hosts[other].internal; other != name {
			neighbour := &netlink.Neigh{LinkIndex: link.Attrs().Index, State: netlink.NUD_PERMANENT, IP: ip, HardwareAddr: hardware(ip)}
			err = errors.Join(err, there.NeighSet(neighbour))
		}
	}
	return err
}

func (n *namespaces) asHosts() map[string]localcluster.Host {
	hosts := make(map[string]localcluster.Host)
	for name, h := range n.hosts {
		hosts[name] = localcluster.Host{Addr: h.client.String(), Internal: h.internal.String(), Start: func(cmd *exec.Cmd) error {
			return in(h.ns, cmd.Start)
		}}
	}
	return hosts
}

func (n *namespaces) missing(k Kind) string {
	if len(n.nodes) == 0 && k != Unreach {
		return "upstream nsqlookupds do not connect to each other"
	}
	return ""
}

// set implements network. It takes client links down and partitions nsqds with firewalls. The
// switch applies all other effects.
func (n *namespaces) set(all map[path]effect) error {
	var errs []error
	for name := range n.hosts {
		if down := all[path{clients, name}].Cut; down != n.down[name] {
			err := n.setLink(name, down)
			if err == nil {
				n.down[name] = down
			}
			errs = append(errs, err)
		}
	}
	return errors.Join(append(errs, n.cutOff(all), n.sw.set(all))...)
}

// cutOff updates the firewalls to drop all traffic between a partitioned nsqd and the other
// daemons.
func (n *namespaces) cutOff(all map[path]effect) error {
	var errs []error
	for name, h := range n.hosts {
		var from []dropRule
		for other, o := range n.hosts {
			if other != name && (all[path{name, daemons}].Cut || all[path{other, daemons}].Cut) {
				from = append(from, dropRules(other, o.client, effect{Cut: true})...)
			}
		}
		wall := n.walls[name]
		if wall == nil && len(from) > 0 {
			var err error
			if wall, err = newFirewall(h.ns); err != nil {
				errs = append(errs, err)
				continue
			}
			n.walls[name] = wall
		}
		if wall != nil {
			errs = append(errs, wall.set(from))
		}
	}
	return errors.Join(errs...)
}

// setLink sets the bridge's end of a client link down or up. While it is down, packets are
// silently dropped.
func (n *namespaces) setLink(name string, down bool) error {
	link, err := n.hub.LinkByName(name)
	if err != nil {
		return fmt.Errorf("find the client link of %s: %w", name, err)
	}
	if down {
		return n.hub.LinkSetDown(link)
	}
	return n.hub.LinkSetUp(link)
}

func (n *namespaces) counts(p path) (c counts) {
	if p.To != daemons {
		return n.sw.counts(p)
	}
	for _, wall := range n.walls {
		c.Stopped += wall.stopped(p.From)
	}
	return c
}

func (n *namespaces) close() error {
	errs := []error{n.sw.close()}
	if n.uplink != nil {
		if err := netlink.LinkDel(n.uplink); err != nil {
			errs = append(errs, fmt.Errorf("remove %s: %w", n.uplink.Attrs().Name, err))
		} else {
			n.uplink = nil
		}
	}
	if n.hub != nil {
		n.hub.Close()
		n.hub = nil
	}
	for _, h := range n.hosts {
		if h.ns.IsOpen() {
			errs = append(errs, h.ns.Close())
		}
	}
	if n.bridged.IsOpen() {
		errs = append(errs, n.bridged.Close())
	}
	return errors.Join(errs...)
}

func named(name string) netlink.LinkAttrs {
	attrs := netlink.NewLinkAttrs()
	attrs.Name = name
	return attrs
}

// raise assigns ip to an interface, unless ip is nil, and brings the interface up.
func raise(h *netlink.Handle, name string, ip net.IP) error {
	link, err := h.LinkByName(name)
	if err != nil {
		return err
	}
	if ip != nil {
		if err := h.AddrAdd(link, &netlink.Addr{IPNet: &net.IPNet{IP: ip, Mask: net.CIDRMask(24, 32)}}); err != nil {
			return err
		}
	}
	return h.LinkSetUp(link)
}

// hardware returns the MAC address of the interface with the given IP address.
func hardware(ip net.IP) net.HardwareAddr {
	return append(net.HardwareAddr{0x02, 0x00}, ip.To4()...)
}

// newNamespace creates a network namespace. The calling thread stays in its original one.
func newNamespace() (ns netns.NsHandle, err error) {
	ns = netns.None()
	err = onThread(func() (err error) {
		ns, err = netns.New()
		return err
	})
	return ns, err
}

// in calls do on a thread that is temporarily in ns.
func in(ns netns.NsHandle, do func() error) error {
	return onThread(func() error {
		if err := netns.Set(ns); err != nil {
			return err
		}
		return do()
	})
}

// onThread calls do on a locked thread and then restores the thread's network namespace. The
// thread must not be discarded instead, because its exit would kill the children that it
// started.
func onThread(do func() error) error {
	runtime.LockOSThread()
	own, err := netns.Get()
	if err != nil {
		runtime.UnlockOSThread()
		return err
	}
	defer own.Close()
	err = do()
	now, unknown := netns.Get()
	if unknown == nil {
		defer now.Close()
	}
	if unknown != nil || !now.Equal(own) {
		if err := netns.Set(own); err != nil {
			panic(fmt.Sprintf("return the thread to its original network namespace: %v", err))
		}
	}
	runtime.UnlockOSThread()
	return err
}
