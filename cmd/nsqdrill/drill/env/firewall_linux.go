package env

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netns"
)

// A firewall drops and counts the packets that one node receives from selected nodes.
type firewall struct {
	conn  *nftables.Conn
	table *nftables.Table
	chain *nftables.Chain
	rules []string          // source node of each rule, in rule order
	from  map[string]net.IP // address of each source node
	past  map[string]uint64 // packets dropped by deleted rules, by source node
}

const tableName = "nsqdrill"

// newFirewall creates a firewall without rules in ns.
func newFirewall(ns netns.NsHandle) (*firewall, error) {
	conn, err := nftables.New(nftables.WithNetNSFd(int(ns)))
	if err != nil {
		return nil, fmt.Errorf("nftables: %w", err)
	}
	w := &firewall{conn: conn, past: make(map[string]uint64)}
	w.table = &nftables.Table{Family: nftables.TableFamilyIPv4, Name: tableName}
	// Delete any table left by a killed run. Adding the table first makes the deletion succeed
	// if there is none.
	conn.AddTable(w.table)
	conn.DelTable(w.table)
	conn.AddTable(w.table)
	w.chain = conn.AddChain(&nftables.Chain{Name: "input", Table: w.table, Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityFilter})
	if err := conn.Flush(); err != nil {
		return nil, fmt.Errorf("nftables: %w", err)
	}
	return w, nil
}

// remove deletes the firewall's table.
func (w *firewall) remove() error {
	w.conn.DelTable(w.table)
	if err := w.conn.Flush(); err != nil {
		return fmt.Errorf("nftables: %w", err)
	}
	return nil
}

// set replaces the rules so that exactly the packets from the given nodes are dropped.
func (w *firewall) set(from map[string]net.IP) error {
	if maps.EqualFunc(from, w.from, net.IP.Equal) {
		return nil
	}
	want := slices.Sorted(maps.Keys(from))
	dropped, err := w.dropped()
	if err != nil {
		return err
	}
	w.conn.FlushChain(w.chain)
	for _, name := range want {
		w.conn.AddRule(&nftables.Rule{Table: w.table, Chain: w.chain, Exprs: drop(from[name])})
	}
	if err := w.conn.Flush(); err != nil {
		return fmt.Errorf("nftables: %w", err)
	}
	for name, n := range dropped {
		w.past[name] += n
	}
	for _, name := range want {
		w.past[name] += 0 // create the entry
	}
	w.rules, w.from = want, maps.Clone(from)
	return nil
}

// drop returns a rule that counts and drops packets from the given address.
func drop(from net.IP) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: 12, Len: 4}, // source address
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: from.To4()},
		&expr.Counter{},
		&expr.Verdict{Kind: expr.VerdictDrop},
	}
}

// dropped returns the packet count of each current rule, by source node.
func (w *firewall) dropped() (map[string]uint64, error) {
	rules, err := w.conn.GetRules(w.table, w.chain)
	if err != nil {
		return nil, fmt.Errorf("nftables: %w", err)
	}
	if len(rules) != len(w.rules) {
		return nil, errors.New("nftables: another process changed nsqdrill's rules")
	}
	all := make(map[string]uint64)
	for i, r := range rules {
		for _, e := range r.Exprs {
			if c, ok := e.(*expr.Counter); ok {
				all[w.rules[i]] = c.Packets
			}
		}
	}
	return all, nil
}

// stopped returns the total number of dropped packets from the named node.
func (w *firewall) stopped(from string) uint64 {
	now, _ := w.dropped() // nil on error
	return w.past[from] + now[from]
}
