package nsqtest

import "net"

// A Process owns sockets on one host of a Network. It cannot open any after Exit, so the goroutines of a
// killed daemon can keep running beside its successor.
type Process struct {
	net    *Network
	host   string
	exited bool // guarded by net.mu
}

// NewProcess returns a process on host.
func (n *Network) NewProcess(host string) *Process { return &Process{net: n, host: hostOf(host)} }

// Listen listens on the host of the process. It uses only the port of address.
func (p *Process) Listen(address string) (net.Listener, error) {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	return p.listen(addr(net.JoinHostPort(p.host, port)))
}

// Exit closes all sockets, as the kernel does for a process that has ended. With powerOff, the data in
// transit is lost, and each peer is reset as soon as it is reachable.
func (p *Process) Exit(powerOff bool) {
	n := p.net
	n.mu.Lock()
	defer n.mu.Unlock()
	p.exited = true
	for _, l := range n.listeners {
		if l.owner == p {
			l.closeLocked()
		}
	}
	for c := range n.conns {
		if c.owner != p {
			continue
		}
		if powerOff {
			c.resetLocked()
		}
		c.closeLocked()
	}
	n.notifyLocked()
}
