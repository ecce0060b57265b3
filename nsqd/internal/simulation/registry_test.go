//go:build invariants

package simulation

import (
	"fmt"
	"net/netip"
	"time"

	"nsqraft/internal/server/lookupdenv"
	"nsqraft/lookupd"
)

// members returns the addresses of the nsqlookupds. The operator uses the first.
func (c config) members() []netip.Addr {
	if c.ThreeMembers {
		return []netip.Addr{lookupdIP, lookupdIP.Next(), lookupdIP.Next().Next()}
	}
	return []netip.Addr{lookupdIP}
}

// startRegistry starts the nsqlookupds, and returns the function that stops them.
func (w *world) startRegistry() (stop func(), err error) {
	var stops []func()
	stop = func() {
		for _, stopMember := range stops {
			stopMember()
		}
	}
	for _, ip := range w.members() {
		stopMember, err := w.startMember(ip)
		if err != nil {
			stop()
			return nil, err
		}
		stops = append(stops, stopMember)
	}
	if w.ThreeMembers {
		time.Sleep(5 * time.Second) // for the election
	}
	return stop, nil
}

func (w *world) startMember(ip netip.Addr) (stop func(), err error) {
	o := lookupd.DefaultOptions()
	o.BroadcastAddress, o.NodeID = ip.String(), "lookupd"
	o.AllowConfigFromCIDR = "10.0.0.0/8"
	if w.ThreeMembers {
		o.NodeID, o.DataPath = ip.String(), "in memory"
		for _, member := range w.members() {
			o.InitialCluster = append(o.InitialCluster, fmt.Sprintf("%v=%[1]v:4162", member))
		}
		if err := o.Validate(); err != nil {
			return nil, err
		}
	}

	endpoint := w.network.NewProcess(ip.String())
	server := lookupd.NewInEnv(o, w.logger(o.NodeID, w.running), lookupdenv.Env{Listen: endpoint.Listen, Dial: endpoint.Dial, InMemory: true})
	if err := server.Open(); err != nil {
		return nil, err
	}
	return func() {
		endpoint.Exit(false)
		server.Close()
	}, nil
}
