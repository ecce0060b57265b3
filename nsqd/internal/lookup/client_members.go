package lookup

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/datadir"
)

// With --lookupd-follow, an nsqd connects to every member of the cluster and tracks changes
// of membership. It always keeps the configured addresses, and it stores the members in the
// data path for the next start.

const (
	// followInterval is the interval at which the list of members is refreshed. firstFollowInterval
	// is the shorter interval that is used until a member has responded.
	followInterval      = 15 * time.Second
	firstFollowInterval = time.Second
)

// follow tracks the members until the Client is closed.
func (c *Client) follow() {
	file := filepath.Join(c.config.DataPath, membersFile)
	known := c.loadMembers(file)
	if len(known.Members) > 0 {
		c.connectTo(c.withKnown(known.Members))
	}

	wait := firstFollowInterval
	for ctxtime.Sleep(c.ctx, wait) {
		c.mu.Lock()
		if !slices.Equal(known.Given, c.configured) {
			known = newMembership(c.configured)
		}
		c.mu.Unlock()
		if next := c.survey(known); !next.equal(known) {
			known = next
			c.saveMembers(file, known)
		}

		if len(known.Members) > 0 {
			c.connectTo(c.withKnown(known.Members))
			wait = followInterval
		}
	}
}

// membersFile is the name of the file that stores a membership.
const membersFile = "nsqlookupds.json"

// A membership is the members that were found through the addresses in Given. It does not
// apply to other addresses, which may belong to another cluster.
type membership struct {
	Given    []string          `json:"given"`
	Members  map[string]string `json:"members"`            // TCP addresses by instance
	Clusters map[string]string `json:"clusters,omitempty"` // cluster IDs by TCP address
}

func newMembership(given []string) membership {
	return membership{given, make(map[string]string), make(map[string]string)}
}

func (m membership) equal(other membership) bool {
	return maps.Equal(m.Members, other.Members) && maps.Equal(m.Clusters, other.Clusters)
}

// loadMembers returns the membership stored in file, or an empty one.
func (c *Client) loadMembers(file string) membership {
	var m membership
	text, err := datadir.ReadFile(c.config.FS, file)
	if err == nil {
		err = json.Unmarshal(text, &m)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.log.Warn("LOOKUP failed to load the saved list of cluster members; starting with the configured addresses", "err", err)
	}
	if err != nil || m.Members == nil || !slices.Equal(m.Given, c.config.Addresses) {
		return newMembership(c.config.Addresses)
	}
	return m
}

func (c *Client) saveMembers(file string, m membership) {
	m.Given = c.config.Addresses // the next start does not know of SetAddresses
	text, err := json.Marshal(m)
	if err == nil {
		err = datadir.ReplaceFile(c.config.FS, file, text)
	}
	if err != nil {
		c.log.Warn("LOOKUP failed to save the list of cluster members for the next start", "err", err)
	}
}

// A report is the answer to GET /cluster of the nsqlookupd that is dialled at addr.
type report struct {
	addr string
	cluster.Status
}

// member reports whether the nsqlookupd considers itself part of a live cluster. It does not if it was
// removed, runs standalone, or was left behind by a forced recovery.
func (r report) member() bool {
	return len(r.Members) > 0 && r.Role != "removed" && r.Role != "alone" && r.RecoveredBy == ""
}

// current reports whether the list of members is up to date.
func (r report) current() bool { return r.member() && r.Leader != "" && r.Ready }

// survey returns the updated membership. One current member that confirms it is enough;
// before any change, all nsqlookupds are asked.
func (c *Client) survey(known membership) membership {
	var reports []report
	for _, l := range c.list() {
		if l.httpAddress() == "" || !l.isNsqraft() {
			continue
		}
		r := report{addr: l.addr}
		if err := l.ask(http.MethodGet, "/cluster", nil, &r.Status); err != nil {
			c.log.Debug("LOOKUPD("+l.addr+"): failed to query the cluster's members", "err", err)
			continue
		}
		reports = append(reports, r)
		healthyAndSameSize := r.current() && r.Whole() && len(r.Members) == len(known.Members)
		if healthyAndSameSize && known.updated(reports).equal(known) {
			return known
		}
	}
	return known.updated(reports)
}

// droppableClusters returns the IDs of the clusters whose members the reports may drop from m. The result is empty
// unless some report is current, which means that it comes from a ready member with a leader.
//
// A current report speaks for its sender's cluster. It also speaks for the sender's previous cluster, which a forced
// recovery may have replaced. Any current report may drop a member that an older version stored without a cluster ID.
func (m membership) droppableClusters(reports []report) map[string]bool {
	droppable := make(map[string]bool)
	for _, r := range reports {
		if r.current() {
			droppable[r.ClusterID] = true
			droppable[m.Clusters[r.addr]] = true // the previous cluster
			droppable[""] = true
		}
	}
	return droppable
}

// updated returns the membership that follows from m and the reports. It does not modify m. It ignores the reports of
// nsqlookupds that are standalone, were removed, or know that a forced recovery has left them behind.
//
// Only a current report, which comes from a ready member with a leader, can drop a member. If a forced recovery has
// left two clusters that both send current reports, the members of both are kept.
//
// The steps below set the cluster ID of an address from increasingly reliable sources, so the last write wins: first m,
// then the lists of members in the reports, and then the current report from that address itself.
func (m membership) updated(reports []report) membership {
	reports = slices.DeleteFunc(slices.Clone(reports), func(r report) bool { return !r.member() })
	droppable := m.droppableClusters(reports)
	anyCurrent := len(droppable) > 0

	// The nsqd stays connected to a configured address even if that is no member, so the address always keeps an entry
	// in Clusters. The later steps may update that entry.
	next := newMembership(m.Given)
	for _, addr := range m.Given {
		next.Clusters[addr] = m.Clusters[addr]
	}

	// Keep the known members that no current report may drop.
	//
	// Also keep a member that has itself answered, even if its report is not current, because the reports of the others
	// may lag. That does not keep a removed member forever: once it learns of its removal, its report is ignored above.
	for instance, addr := range m.Members {
		answered := slices.ContainsFunc(reports, func(r report) bool { return r.Instance == instance })
		if answered || !droppable[m.Clusters[addr]] {
			next.Members[instance] = addr
			next.Clusters[addr] = m.Clusters[addr]
		}
	}

	// Add the members that the reports list. A report that is not current may list removed members. Such a report
	// is used only if there is no current one, and sets only the cluster IDs that are still unknown.
	for _, r := range reports {
		if anyCurrent && !r.current() {
			continue
		}
		for _, member := range r.Members {
			if member == nil { // a null in the JSON response
				continue
			}
			// The sender may not know the member's address. An address from another report or from m then remains.
			addr := cmp.Or(member.TCPAddress, next.Members[member.Instance], m.Members[member.Instance])
			if addr == "" {
				continue
			}
			next.Members[member.Instance] = addr
			if r.current() || next.Clusters[addr] == "" {
				next.Clusters[addr] = r.ClusterID
			}
		}
	}

	// After a forced recovery, two clusters can list the same member. The member's own report decides, if that
	// report is current. This step adds no address that the earlier steps have dropped.
	for _, r := range reports {
		if _, kept := next.Clusters[r.addr]; kept && r.current() {
			next.Clusters[r.addr] = r.ClusterID
		}
	}
	return next
}

// withKnown returns the configured addresses, followed by the addresses of the other members in
// known.
func (c *Client) withKnown(known map[string]string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	addrs := slices.Clone(c.configured)
	taken := slices.Clone(c.configured) // the addresses that lead to a configured member
	for _, l := range c.links {
		if slices.Contains(c.configured, l.addr) { // it may be configured under another name than it advertises
			taken = append(taken, l.announced())
		}
	}
	for _, addr := range slices.Sorted(maps.Values(known)) {
		if !slices.Contains(taken, addr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// announced returns the TCP address that the nsqlookupd advertises, or "" if it is not known.
func (l *link) announced() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.peer.BroadcastAddress == "" {
		return ""
	}
	return net.JoinHostPort(l.peer.BroadcastAddress, strconv.Itoa(l.peer.TCPPort))
}
