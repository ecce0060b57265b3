package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
)

// Advice for broken links between members.
const (
	repairLink = "Check the firewall rules and routes between these members. " +
		"Each member must be able to open connections to the --raft-advertise address of every other member. " +
		"Check their logs for a refused version or certificate. With TLS, also check that large packets pass."
	repairMTU = "Large packets are lost between these members. " +
		"Set the MTU of their network interfaces to that of the path, or allow ICMP \"fragmentation needed\" messages."
	repairNetwork = "Check that every member can open connections to the --raft-advertise address of every other member, " +
		"and that large packets pass. " +
		"The members' logs show the failures."
)

// BrokenLinks returns the broken links between running members, sorted by their ends. statuses are the
// reports of members of one cluster. A link to a member that may be down is omitted.
func BrokenLinks(statuses ...*clusterinfo.Cluster) (links []cluster.BrokenLink) {
	running := runningMembers(statuses)
	for _, c := range statuses {
		for _, m := range c.Members {
			if m.ID != c.NodeID && slices.ContainsFunc(statuses, func(own *clusterinfo.Cluster) bool { return own.NodeID == m.ID }) {
				continue // the member's own report is used
			}
			for _, link := range m.BrokenLinks {
				if to := running[link.To]; to != nil && time.Duration(to.UptimeSeconds)*time.Second >= linkGrace {
					links = append(links, link)
				}
			}
		}
	}
	return sortLinks(links)
}

// runningMembers returns, by ID, the members that responded for any of statuses.
func runningMembers(statuses []*clusterinfo.Cluster) map[string]*clusterinfo.Member {
	running := make(map[string]*clusterinfo.Member)
	for _, c := range statuses {
		for _, m := range c.Members {
			if m.Role != "unreachable" {
				running[m.ID] = m
			}
		}
	}
	return running
}

// sortLinks sorts links by their ends and keeps one link for each direction.
func sortLinks(links []cluster.BrokenLink) []cluster.BrokenLink {
	byEnds := func(a, b cluster.BrokenLink) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) }
	slices.SortStableFunc(links, byEnds)
	return slices.CompactFunc(links, func(a, b cluster.BrokenLink) bool { return byEnds(a, b) == 0 })
}

// LinkNames lists links, such as "n2 to n1, n3 to n1".
func LinkNames(links []cluster.BrokenLink) string {
	names := make([]string, len(links))
	for i, link := range links {
		names[i] = link.From + " to " + link.To
	}
	return strings.Join(names, ", ")
}

// statuses returns the reports of the members of c that respond to this host.
func (e *evaluation) statuses(c *clusterinfo.Cluster) (all []*clusterinfo.Cluster) {
	for _, u := range e.view.Lookupds {
		if own := u.Status(); own != nil && own.ClusterID == c.ClusterID && own.RecoveredBy == "" {
			all = append(all, own)
		}
	}
	return all
}

// brokenLinks returns the broken links between the running members of c.
func (e *evaluation) brokenLinks(c *clusterinfo.Cluster) []cluster.BrokenLink {
	return BrokenLinks(e.statuses(c)...)
}

// touches returns a function that reports whether the member id is an end of a link.
func touches(id string) func(cluster.BrokenLink) bool {
	return func(link cluster.BrokenLink) bool { return link.From == id || link.To == id }
}

// reportLinks reports each of links as a problem of one of its ends. It prefers the member with the most
// broken links, because the cause is probably on that member's host.
func (e *evaluation) reportLinks(c *clusterinfo.Cluster, links []cluster.BrokenLink) {
	for rest := slices.Clone(links); len(rest) > 0; {
		var id string
		var own []cluster.BrokenLink
		for _, link := range rest {
			for _, end := range []string{link.From, link.To} {
				of := slices.DeleteFunc(slices.Clone(rest), func(o cluster.BrokenLink) bool { return !touches(end)(o) })
				if len(of) > len(own) {
					id = end
					own = of
				}
			}
		}
		rest = slices.DeleteFunc(rest, touches(id))
		e.add(e.linkProblem(c, id, own))
	}
}

// linkProblem describes the broken links of the member id.
func (e *evaluation) linkProblem(c *clusterinfo.Cluster, id string, links []cluster.BrokenLink) Problem {
	p := Problem{Kind: KindLinkBroken, Severity: Degraded, Lookupd: id, Do: repairMTU,
		What: fmt.Sprintf("Member %s has %s: %s.", id, format.Count(len(links), "broken link"), LinkNames(links))}
	if len(links) == 1 {
		p.What = fmt.Sprintf("The link from member %s to member %s is broken.", links[0].From, links[0].To)
	}

	var longest time.Duration
	var evidence []string
	for _, link := range links {
		longest = max(longest, time.Duration(link.DurationMS)*time.Millisecond)
		to := link.To
		if i := slices.IndexFunc(c.Members, func(m *clusterinfo.Member) bool { return m.ID == to && m.Address != "" }); i >= 0 {
			to += " at " + c.Members[i].Address
		}
		if link.Kind == cluster.LinkStalled {
			evidence = append(evidence, "only small requests from "+link.From+" reach "+to)
			continue
		}
		evidence = append(evidence, "requests from "+link.From+" to "+to+" get no response")
		p.Do = repairLink
	}

	p.Since = e.ago(longest)
	p.Why = capitalize(strings.Join(evidence, "; ")) + "."
	if c.Leader != "" && c.FailureTolerance >= 0 {
		p.Why += " The cluster is available, and " + Tolerance(c.FailureTolerance) + "."
	}
	return p
}

// reachedByAnother reports whether another member gets responses from the member id.
func (e *evaluation) reachedByAnother(c *clusterinfo.Cluster, id string) bool {
	return slices.ContainsFunc(e.statuses(c), func(own *clusterinfo.Cluster) bool {
		return own.NodeID != id && runningMembers([]*clusterinfo.Cluster{own})[id] != nil
	})
}
