package replica

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/peerpb"
)

const (
	// A link is broken after brokenProbes failed probes in a row that span as many probe timeouts.
	// A pause of the local process fails only one probe.
	brokenProbes = 2
	// steadyTimeouts is the number of probe timeouts after a failure in which a link does not count
	// as steady. When a member returns, the other members' links to it all recover within that time,
	// so that none of them appears to be better connected.
	steadyTimeouts = 3
	// probeSlack is how late a probe may be before its link stops counting as steady. Together with
	// idleProbeInterval it is shorter than the time in which a link breaks. When a member fails, its
	// links have therefore all stopped being steady before the first one is broken.
	probeSlack = 250 * time.Millisecond
	// reportLifetime is how long a peer's report is used, in addition to the probe timeout.
	reportLifetime = 2 * idleProbeInterval
)

// A connectivity is the number of voters with which a member has working links in both directions.
// It includes the member itself. A leader needs both directions: it sends the log on its own
// connections, and followers send writes, reads and lease renewals on theirs.
//
// The two bounds differ while links are in doubt, or lead to members that report nothing. A member
// is better connected than another only if its lower bound exceeds the other's upper bound.
type connectivity struct {
	confirmed int // both directions are steady
	possible  int // neither direction is broken
}

func (c connectivity) betterThan(other connectivity) bool { return c.confirmed > other.possible }

// links holds this member's knowledge of its links with the other members. linkProber fills it. Its
// zero value knows nothing, and treats no link as broken.
type links struct {
	mu    sync.Mutex // a leaf
	peers map[raft.ServerID]*link
}

// A link describes both directions between this member and one peer.
type link struct {
	voter bool

	// From this member to the peer.
	timeout      time.Duration    // of a probe
	worked       time.Time        // start of the last successful probe
	took         time.Duration    // its duration
	failures     int              // failed probes since then
	failingSince time.Time        // start of the first of them
	broken       peerpb.LinkState // LINK_UNKNOWN unless the link is broken
	steadyFrom   time.Time

	// From the peer to this member.
	probed   time.Time          // arrival of its last padded probe
	report   *peerpb.LinkReport // its last report, or nil
	reported time.Time
}

func isBroken(s peerpb.LinkState) bool {
	return s == peerpb.LinkState_LINK_UNREACHABLE || s == peerpb.LinkState_LINK_STALLED
}

// recent reports whether a probe at the given time is the latest one that can be expected by now.
func (l *link) recent(at, now time.Time) bool {
	return now.Sub(at) <= idleProbeInterval+probeSlack+2*l.took
}

func (l *link) outbound(now time.Time) peerpb.LinkState {
	if l.failures == 0 && l.recent(l.worked, now) && !now.Before(l.steadyFrom) {
		return peerpb.LinkState_LINK_STEADY
	}
	return l.broken
}

func (l *link) inbound(now time.Time) peerpb.LinkState {
	state := l.currentReport(now).GetLink()
	if state == peerpb.LinkState_LINK_STEADY && !l.recent(l.probed, now) {
		return peerpb.LinkState_LINK_UNKNOWN
	}
	return state
}

func (l *link) brokenEitherWay(now time.Time) bool {
	return isBroken(l.outbound(now)) || isBroken(l.inbound(now))
}

func (l *link) steadyBothWays(now time.Time) bool {
	return l.outbound(now) == peerpb.LinkState_LINK_STEADY && l.inbound(now) == peerpb.LinkState_LINK_STEADY
}

// currentReport returns the peer's report, or nil if there is none or it has expired.
func (l *link) currentReport(now time.Time) *peerpb.LinkReport {
	if now.Sub(l.reported) > reportLifetime+l.timeout {
		return nil
	}
	return l.report
}

// track sets the peers, and the timeout of their probes. It forgets all other members.
func (ls *links) track(peers []raft.Server, timeout time.Duration) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	known := ls.peers
	ls.peers = make(map[raft.ServerID]*link, len(peers))
	for _, s := range peers {
		l := known[s.ID]
		if l == nil {
			l = new(link)
		}
		l.voter = s.Suffrage == raft.Voter
		l.timeout = timeout
		ls.peers[s.ID] = l
	}
}

// with calls f with the link to id under the lock, unless id is not a peer.
func (ls *links) with(id raft.ServerID, f func(l *link, now time.Time)) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l := ls.peers[id]; l != nil {
		f(l, time.Now())
	}
}

// recordSuccess records that id has answered a padded probe that was sent at began.
func (ls *links) recordSuccess(id raft.ServerID, began time.Time) {
	ls.with(id, func(l *link, now time.Time) {
		if l.failures > 0 {
			l.steadyFrom = now.Add(steadyTimeouts * l.timeout)
		}
		l.worked = began
		l.took = now.Sub(began)
		l.failures = 0
		l.broken = peerpb.LinkState_LINK_UNKNOWN
	})
}

// recordFailure records that the probe of id that started at began has failed in the given way.
func (ls *links) recordFailure(id raft.ServerID, began time.Time, how peerpb.LinkState) {
	ls.with(id, func(l *link, now time.Time) {
		l.failures++
		if l.failures == 1 {
			l.failingSince = began
		}
		lasting := l.failures >= brokenProbes && now.Sub(l.failingSince) >= brokenProbes*l.timeout
		if isBroken(l.broken) || lasting {
			l.broken = how
		}
	})
}

// recordReport records a peer's report. padded is true if it arrived in a padded probe.
func (ls *links) recordReport(report *peerpb.LinkReport, padded bool) {
	ls.with(raft.ServerID(report.GetServer()), func(l *link, now time.Time) {
		if l.failures > 0 && l.report.GetStarted() != report.Started {
			// The failures concerned an earlier process, or none was running.
			l.failures = 0
			l.broken = peerpb.LinkState_LINK_UNKNOWN
			l.steadyFrom = now.Add(steadyTimeouts * l.timeout)
		}
		l.report, l.reported = report, now
		if padded {
			l.probed = now
		}
	})
}

// outbound returns the state of the link from this member to id.
func (ls *links) outbound(id raft.ServerID) (state peerpb.LinkState) {
	ls.with(id, func(l *link, now time.Time) { state = l.outbound(now) })
	return state
}

// tcpAddress returns the address for nsqds that id has last reported, or "".
func (ls *links) tcpAddress(id raft.ServerID) (address string) {
	ls.with(id, func(l *link, _ time.Time) { address = l.report.GetTcpAddress() })
	return address
}

// broken reports whether the link to id, or the link from id, is broken.
func (ls *links) broken(id raft.ServerID) (broken bool) {
	ls.with(id, func(l *link, now time.Time) { broken = l.brokenEitherWay(now) })
	return broken
}

// own returns the connectivity of this member, on the assumption that it is a voter.
func (ls *links) own() connectivity {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	c := connectivity{confirmed: 1, possible: 1} // this member itself
	now := time.Now()
	for _, l := range ls.peers {
		if !l.voter || l.brokenEitherWay(now) {
			continue
		}
		c.possible++
		if l.steadyBothWays(now) {
			c.confirmed++
		}
	}
	return c
}

// reportedBy returns the connectivity of id among the given number of voters, and when id reported
// it. Without a current report for that many voters, it returns the widest bounds and the zero time.
func (ls *links) reportedBy(id raft.ServerID, voters int) (c connectivity, at time.Time) {
	c.possible = voters
	ls.with(id, func(l *link, now time.Time) {
		if r := l.currentReport(now); r != nil && int(r.Voters) == voters {
			c = connectivity{int(r.Confirmed), int(r.Possible)}
			at = l.reported
		}
	})
	return c, at
}

// neededForQuorum reports whether other voters have reported recently, and none of them has steady links
// with a quorum of the given number of voters apart from this member.
func (ls *links) neededForQuorum(voters int) (needed bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	now := time.Now()
	for _, l := range ls.peers {
		if !l.voter || !l.recent(l.reported, now) {
			continue
		}

		others := int(l.report.GetConfirmed())
		if l.steadyBothWays(now) {
			others--
		}
		if others > voters/2 {
			return false
		}
		needed = true
	}
	return needed
}

// A linkSummary is the part of a link whose changes make the prober hurry.
type linkSummary struct {
	outbound, inbound   peerpb.LinkState
	confirmed, possible uint32
}

func (ls *links) summary(id raft.ServerID) (s linkSummary) {
	ls.with(id, func(l *link, now time.Time) {
		r := l.currentReport(now)
		s = linkSummary{l.outbound(now), l.inbound(now), r.GetConfirmed(), r.GetPossible()}
	})
	return s
}

// brokenOutbound returns this member's broken links to other members, sorted by node ID.
func (ls *links) brokenOutbound() (broken []*peerpb.BrokenLink) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for id, l := range ls.peers {
		if isBroken(l.broken) {
			broken = append(broken, &peerpb.BrokenLink{To: nodeOf(id), State: l.broken, Duration: int64(time.Since(l.failingSince))})
		}
	}
	slices.SortFunc(broken, func(a, b *peerpb.BrokenLink) int { return strings.Compare(a.To, b.To) })
	return broken
}
