package presence

import (
	"net"
	"strconv"
	"strings"

	"nsqraft/fsm/fsmpb"
)

// MaxField is the maximum length of a string in IDENTIFY. No host name is longer. Every member
// stores these strings and returns them in every lookup.
const MaxField = 255

// IsNsqraft reports whether p is an nsqd of this project.
func IsNsqraft(p *fsmpb.Producer) bool { return strings.Contains(p.GetVersion(), "+raft.") }

// Address returns the HTTP address that an nsqd announces.
func Address(p *fsmpb.Producer) string {
	return net.JoinHostPort(p.GetBroadcastAddress(), strconv.Itoa(int(p.GetHttpPort())))
}

// Host returns the host of addr, or addr itself if it has no port.
func Host(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	return host
}
