package env

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// A firewall drops and counts the packets that one node receives from selected nodes.
type firewall struct {
	conn  *nftables.Conn
	table *nftables.Table
	chain *nftables.Chain
	rules []dropRule        // in the chain's order
	past  map[string]uint64 // packets dropped by deleted rules, by source node
}

// A dropRule selects packets from one node. Without a condition, it selects all of them.
type dropRule struct {
	from        string     // name of the node
	addr        netip.Addr // its IPv4 address
	connections bool       // only packets to the Raft port
	large       bool       // only packets of at least largePacket bytes
}

// dropRules returns the rules that apply e to the packets of the node from, whose address is ip.
func dropRules(from string, ip net.IP, e effect) (rules []dropRule) {
	addr, _ := netip.AddrFromSlice(ip.To4())
	if e.Cut {
		rules = append(rules, dropRule{from: from, addr: addr})
	}
	if e.NoConnections {
		rules = append(rules, dropRule{from: from, addr: addr, connections: true})
	}
	if e.NoLarge {
		rules = append(rules, dropRule{from: from, addr: addr, large: true})
	}
	return rules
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

// set replaces the rules. It may reorder want.
func (w *firewall) set(want []dropRule) error {
	slices.SortStableFunc(want, func(a, b dropRule) int { return strings.Compare(a.from, b.from) })
	if slices.Equal(want, w.rules) {
		return nil
	}

	dropped, err := w.dropped()
	if err != nil {
		return err
	}
	w.conn.FlushChain(w.chain)
	for _, r := range want {
		w.conn.AddRule(&nftables.Rule{Table: w.table, Chain: w.chain, Exprs: r.expressions()})
	}
	if err := w.conn.Flush(); err != nil {
		return fmt.Errorf("nftables: %w", err)
	}

	for name, n := range dropped {
		w.past[name] += n
	}
	for _, r := range want {
		w.past[r.from] += 0 // create the entry
	}
	w.rules = want
	return nil
}

// expressions returns the nftables rule that counts and drops the packets that r selects.
func (r dropRule) expressions() []expr.Any {
	var all []expr.Any
	match := func(base expr.PayloadBase, offset uint32, op expr.CmpOp, value []byte) {
		all = append(all,
			&expr.Payload{DestRegister: 1, Base: base, Offset: offset, Len: uint32(len(value))},
			&expr.Cmp{Op: op, Register: 1, Data: value})
	}
	const totalLength, protocol, source, destinationPort = 2, 9, 12, 2 // offsets in the IPv4 and TCP headers
	match(expr.PayloadBaseNetworkHeader, source, expr.CmpOpEq, r.addr.AsSlice())
	if r.connections {
		match(expr.PayloadBaseNetworkHeader, protocol, expr.CmpOpEq, []byte{unix.IPPROTO_TCP})
		match(expr.PayloadBaseTransportHeader, destinationPort, expr.CmpOpEq, binary.BigEndian.AppendUint16(nil, raftPort))
	}
	if r.large {
		match(expr.PayloadBaseNetworkHeader, totalLength, expr.CmpOpGte, binary.BigEndian.AppendUint16(nil, largePacket))
	}
	return append(all, &expr.Counter{}, &expr.Verdict{Kind: expr.VerdictDrop})
}

// dropped returns the packet count of the current rules, by source node.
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
				all[w.rules[i].from] += c.Packets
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
