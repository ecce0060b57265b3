package health

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/version"
)

// NSQDState returns the health of an nsqd at the given time.
func NSQDState(n *clusterinfo.Node, at time.Time) State {
	why, elsewhere := failedLocally(n)
	last := func() string { return "last response " + format.Span(at.Sub(n.StatsAt)) + " ago" }

	switch {
	case !n.GoneSince.IsZero() && n.Stale():
		return State{Fine, true, "gone", "not registered with any nsqlookupd for " + format.Span(at.Sub(n.GoneSince))}
	case n.Stale() && clusterinfo.Answered(n.Err):
		st := State{Down, false, WordWrongAnswer, reason(n.Err)}
		if n.State == clusterinfo.Suspect {
			st.Severity = Degraded
		}
		return st
	case n.State == clusterinfo.Down && n.StatsAt.IsZero() && len(n.Lookupds) == 0:
		return State{Down, false, "unreachable", "has never responded"}
	case n.State == clusterinfo.Down && elsewhere:
		return State{Degraded, false, "unreachable", why}
	case n.State == clusterinfo.Down && n.StatsAt.IsZero():
		return State{Down, false, "unreachable", "has not responded since it was first polled"}
	case n.State == clusterinfo.Suspect && n.StatsAt.IsZero():
		return State{Degraded, false, "suspect", "has not responded yet"}
	case n.State == clusterinfo.Down:
		return State{Down, false, WordDown, last()}
	case n.State == clusterinfo.Suspect:
		return State{Degraded, false, "suspect", last()}
	case n.State == clusterinfo.Draining:
		return State{Note, false, WordDraining, "it rejects publishes and delivers its remaining messages"}
	case n.State == clusterinfo.Unknown:
		return State{Fine, true, "unknown", "not polled yet"}
	case unhealthy(n):
		return State{Down, false, "unhealthy", n.Stats.Health}
	case diskHangs(n):
		return State{Degraded, false, WordUp, "its disk hangs"}
	}
	return State{Fine, false, WordUp, "responds in " + format.Span(n.RoundTrip)}
}

// failedLocally reports whether the request to n failed for a reason that may be local to this host, such
// as an unresolvable name or an untrusted certificate, and returns that reason. The nsqd is connected
// to an nsqlookupd, so consumers may still reach it, for example from inside a container network.
func failedLocally(n *clusterinfo.Node) (why string, ok bool) {
	why, do := explainFailure(n.Err, "")
	return why, do != ""
}

func unhealthy(n *clusterinfo.Node) bool {
	return n.Stats != nil && n.Stats.Health != "" && n.Stats.Health != "OK"
}

// remainingMessages returns the number of messages on n at its last response. known is false if n has never
// responded.
func remainingMessages(n *clusterinfo.Node) (messages int64, known bool) {
	if n.Stats == nil {
		return 0, false
	}
	return n.Stats.Left(), true
}

// nsqds runs the checks of all nsqds and fills Verdict.NSQDs.
func (e *evaluation) nsqds() {
	versions := make(map[string]int)
	e.drains()
	e.losses()

	for _, n := range e.view.Nodes {
		if !n.Stale() && n.Version != "" {
			versions[n.Version]++
		}
		e.nsqd(n)
		e.filling(n)
		e.unenforced(n)
		e.untrustedReplication(n)
		if !e.departed(n) {
			e.verdict.NSQDs = append(e.verdict.NSQDs, n)
		}
	}

	e.unrecoveredDirectories()
	e.awaitedNSQDs()
	e.unfinishedFailovers()
	e.undeliveredReplicas()
	e.orphanedCopies()
	e.singleCopies()
	e.noNSQD()
	e.allDraining()
	e.clones()
	e.refusedReplicas()
	e.dependents()

	if e.cluster != nil {
		for _, n := range e.cluster.Namesakes {
			e.add(Problem{Kind: KindNamesakes, Severity: Degraded, NSQD: n.Address,
				What: fmt.Sprintf("Several nsqds advertise the address %s: %s.", n.Address, format.List(n.NSQDs)),
				Why:  "Consumers find only one of them.",
				Do:   "Give each nsqd a unique --broadcast-address or unique ports."})
		}
	}

	if len(versions) > 1 {
		oldestFirst := func(a, b string) int { return cmp.Or(version.Compare(a, b), cmp.Compare(a, b)) }
		var names []string
		for _, v := range slices.SortedFunc(maps.Keys(versions), oldestFirst) {
			names = append(names, fmt.Sprintf("%s on %s", v, format.Count(versions[v], "nsqd")))
		}
		e.add(Problem{Kind: KindVersions, Severity: Note, What: "The nsqds run different versions.",
			Why: format.List(names) + ".",
			Do:  "This is expected during an upgrade. Upgrade the remaining nsqds."})
	}
}

// departed reports whether n is no longer expected: it left gracefully without remaining messages, handed
// them over, returned at another address, or is silenced as permanently lost.
func (e *evaluation) departed(n *clusterinfo.Node) bool {
	if n.GoneSince.IsZero() {
		return false
	}
	left, known := remainingMessages(n)
	switch notice := e.checker.silences[(&Problem{Kind: KindNSQDGone, NSQD: n.Address}).ID()]; {
	case e.moved(n), notice.permanent() && e.isSilenced(n), e.exitedEmpty(n), e.retiredSuccessor(n):
		return true
	case e.delivered(n):
		return n.Failover.HandedOver
	}
	leftNothing := known && (left == 0 || e.drained(n, left))
	return n.Stale() && !e.absent(n) && leftNothing
}

// exitedEmpty reports whether the departed nsqd n left nothing to its failover, which therefore lost nothing
// even if it was not complete. The registry records an absence for a graceful exit with messages.
func (e *evaluation) exitedEmpty(n *clusterinfo.Node) bool {
	f := n.Failover
	if f == nil || !f.Stopped {
		return false
	}
	importedNothing := f.Imported && f.Messages == 0 && f.Backlog == 0
	left, known := remainingMessages(n)
	wasEmpty := known && left == 0
	return importedNothing && wasEmpty && !e.absent(n)
}

// retiredSuccessor reports whether the departed nsqd n exited without messages, and the absences at its
// address concern only its predecessors.
func (e *evaluation) retiredSuccessor(n *clusterinfo.Node) bool {
	if !n.Stale() || !e.absent(n) || n.Failover != nil {
		return false
	}
	left, _ := remainingMessages(n)
	_, crashed := n.Record(e.cluster.Disconnected)
	own := slices.ContainsFunc(e.cluster.Absent, func(a cluster.Absence) bool { return n.Is(a.ID, a.NSQD) })
	return left == 0 && !crashed && !own && e.cluster.NSQDIDs[n.Address] == n.DataID()
}

// exiting reports whether n may be in the middle of a graceful exit. It and the nsqlookupds are polled at
// different times, so for a moment it can appear unregistered but running, or registered but stopped.
func (e *evaluation) exiting(n *clusterinfo.Node) bool {
	if n.GoneSince.IsZero() {
		return len(n.Lookupds) > 0 && n.Stats != nil && errors.Is(n.Err, syscall.ECONNREFUSED) && e.view.At.Sub(n.StatsAt) < exitGrace
	}
	return !n.Stale() && n.TCPPort != 0 && e.view.At.Sub(n.GoneSince) < exitGrace // the port is known if it was listed
}

// absent reports whether the registry records that n disconnected without announcing an empty exit.
func (e *evaluation) absent(n *clusterinfo.Node) bool {
	return e.cluster != nil && slices.ContainsFunc(e.cluster.Absent, func(a cluster.Absence) bool { return a.NSQD == n.Address })
}

// nameLargestQueue adds to p, a problem of the disk of n, the topic or channel that uses most of it.
func (e *evaluation) nameLargestQueue(p *Problem, n *clusterinfo.Node) {
	if !n.Measures() {
		return
	}
	var largest Problem
	for _, t := range n.Stats.Topics {
		if t.Progress != nil && t.Progress.DiskBytes > largest.Bytes {
			largest = Problem{Topic: t.Name, Bytes: t.Progress.DiskBytes}
		}
		for _, c := range t.Channels {
			if c.Progress != nil && c.Progress.DiskBytes > largest.Bytes {
				largest = Problem{Topic: t.Name, Channel: c.Name, Bytes: c.Progress.DiskBytes}
			}
		}
	}
	if largest.Bytes >= notableBytes {
		p.Why += fmt.Sprintf(" Its largest queue is %s, with %s.", largest.Subject(), format.Size(largest.Bytes))
		p.Command = e.defaultCommand(&largest)
	}
}

func (e *evaluation) moved(n *clusterinfo.Node) bool {
	return !n.GoneSince.IsZero() && slices.ContainsFunc(e.view.Nodes, func(o *clusterinfo.Node) bool { return moved(n, o) })
}

func (e *evaluation) nsqd(n *clusterinfo.Node) {
	switch {
	case e.moved(n), e.exiting(n):
		return
	case !n.GoneSince.IsZero() && n.Stale():
		e.gone(n)
		return
	case n.Stale() && n.State != clusterinfo.Unknown:
		e.unresponsive(n)
		return
	case n.State == clusterinfo.Unknown:
		return
	}

	add := func(kind Kind, what, why, do string) {
		e.add(Problem{Kind: kind, Severity: Degraded, NSQD: n.Address, What: "nsqd " + n.Address + " " + what, Why: why, Do: do})
	}
	if diskHangs(n) {
		e.hungDisk(n)
	} else if unhealthy(n) {
		e.add(Problem{Kind: KindNSQDIll, Severity: Down, NSQD: n.Address, What: fmt.Sprintf("nsqd %s is unhealthy.", n.Address),
			Why: sentence(strings.TrimSuffix(strings.TrimPrefix(n.Stats.Health, "NOK - "), ".")),
			Do:  "The usual cause is a failed write to its --data-path. Check its disk and its log."})
	}

	missing := len(e.view.Lookupds) - len(n.Lookupds)
	switch {
	case n.State == clusterinfo.Draining:
		left, _ := remainingMessages(n)
		e.add(Problem{Kind: KindDraining, Severity: Note, NSQD: n.Address, Size: left,
			What: fmt.Sprintf("nsqd %s is draining.", n.Address),
			Why:  format.Count(left, "message") + " left.",
			Do:   "No action is needed. It rejects publishes, and exits when consumers have finished its messages."})
	case len(n.Lookupds) == 0 && len(e.view.Lookupds) > 0:
		add(KindUnregistered, "is running, but is not registered with any nsqlookupd.",
			"Consumers cannot discover it.",
			"Check its log, and check that its --lookupd-tcp-address lists members of the cluster.")
	case clusterinfo.Orphaned(e.cluster, n):
		add(KindOrphaned, "is not connected to any running nsqlookupd.",
			"Its registrations will expire soon, and new consumers will not discover it.",
			"Give it another --lookupd-tcp-address, or restart the nsqlookupd that it is configured to use.")
	case missing > 0 && !Replicated(e.view):
		add(KindPartlyRegistered, "is not registered with all nsqlookupds.",
			"Consumers that query only the other nsqlookupds cannot discover it.",
			"Give it a --lookupd-tcp-address for every nsqlookupd.")
	}

	if n.Full {
		add(KindNSQDFull, "has reached its connection limit.",
			"All connections allowed by --max-connections or by its open file limit are in use, so new clients must wait.",
			"Raise its --max-connections and its open file limit, or find the clients that open so many connections.")
	}
	if n.Deaf {
		add(KindNSQDDeaf, "advertises a TCP address at which nothing is listening.",
			"Consumers are directed to "+n.TCPAddress()+".",
			"Set its --broadcast-address to an address that consumers can reach. If the port differs, also set --broadcast-tcp-port.")
	}

	e.diskFailure(n)
	e.unreplicated(n)
	e.unreplicatingReplica(n)
	e.missingMessages(n)
	e.refusals(n)
	e.crashes(n)
	e.damage(n)

	e.disk(Problem{NSQD: n.Address}, "nsqd "+n.Address, n.DiskFreeBytes, lowDiskBytes)
	if last := len(e.verdict.Problems) - 1; n.DiskFreeBytes >= 0 && n.DiskFreeBytes < lowDiskBytes {
		e.nameLargestQueue(&e.verdict.Problems[last], n)
	}
	e.certificate(Problem{NSQD: n.Address}, "nsqd "+n.Address, n.CertificateExpires)
}

// undeliveredReplicas reports replicated messages that are not being delivered because a different nsqd now
// uses their primary's address, or because the registry does not know their primary.
func (e *evaluation) undeliveredReplicas() {
	keepers, messages := make(map[string][]string), make(map[string]int64) // by the primary's address
	for _, n := range e.view.Nodes {
		if n.Stale() || n.Stats == nil || n.Copies == nil {
			continue
		}
		for _, k := range n.Copies.Kept {
			if k.Importing {
				continue
			}
			if e.stranded(&k) {
				e.add(Problem{Kind: KindCopiesLeft, Severity: Degraded, NSQD: k.Owner, Size: int64(k.Messages), Since: k.Heard,
					What: fmt.Sprintf("The replicated messages of nsqd %s are not being delivered.", k.Owner),
					Why: fmt.Sprintf("nsqd %s stores %s and does not fail over automatically: %s.",
						n.Address, format.Count(k.Messages, "message"), k.Problem),
					Do: startOrTakeOver, Command: e.nsqctl("nsqd failover", k.Owner)})
			} else if e.unclaimed(&k, n) {
				keepers[k.Owner] = append(keepers[k.Owner], n.Address)
				messages[k.Owner] += int64(k.Messages)
			}
		}
	}

	for _, owner := range slices.Sorted(maps.Keys(keepers)) {
		copies := "Copies"
		if messages[owner] > 0 {
			copies += " of " + format.Count(messages[owner], "message")
		}
		e.add(Problem{Kind: KindCopiesLeft, Severity: Degraded, NSQD: owner, Size: messages[owner],
			Command: e.nsqctl("nsqd failover", owner),
			What:    fmt.Sprintf("The messages of the previous nsqd at %s are not being delivered.", owner),
			Why: fmt.Sprintf("%s are stored on nsqd %s. It is unknown whether the new nsqd at that address also has these messages.",
				copies, format.List(slices.Compact(keepers[owner]))),
			Do: "To deliver them, run `nsqctl nsqd failover` with that address. " +
				"If the new nsqd uses the --data-path of the previous one, that delivers them twice; " +
				"in that case, silence this problem instead, in nsqadmin or with `nsqctl silence`."})
	}
}

// unclaimed reports whether the replica (keeper) needs an operator's decision about the messages that
// it stores for k.Owner. It needs none while no nsqd responds at that address, or if the nsqd there
// replicates its own messages.
func (e *evaluation) unclaimed(k *cluster.Kept, keeper *clusterinfo.Node) bool {
	if k.Connected {
		return false
	}
	n := e.view.Node(k.Owner)
	if n == nil || n.Stale() || n.Stats == nil {
		return false
	}
	replicates := n.Replication() != nil || (n.Copies != nil && n.Copies.Own != nil)
	if replicates {
		return false
	}
	// Within replicationGrace of its start, the replica has not counted the messages yet.
	if k.Messages == 0 && k.Heard.Sub(time.Unix(keeper.Stats.StartTime, 0)) > replicationGrace {
		return false
	}
	grace := outdatedTime
	// If the registry lists the stopped primary's ID as absent, the nsqd at its address is another one.
	replaced := k.Left && e.cluster != nil && slices.ContainsFunc(e.cluster.Kept, func(c cluster.Copy) bool {
		return c.ID != "" && c.ID == k.ID
	})
	if k.Problem != "" || replaced || !n.Is(k.ID, k.Owner) {
		grace = replicationGrace
	}
	return e.view.At.Sub(time.Unix(n.Stats.StartTime, 0)) > grace
}

// moved reports whether the unlisted nsqd from was later registered as to: the same data directory,
// or the same host and ports, restarted with another broadcast address.
// The process may respond at both addresses.
func moved(from, to *clusterinfo.Node) bool {
	later := to.GoneSince.IsZero() || to.GoneSince.After(from.GoneSince)
	sameData := from.DataID() != "" && from.DataID() == to.DataID()
	samePorts := to.Hostname == from.Hostname && to.TCPPort == from.TCPPort && to.HTTPPort == from.HTTPPort
	if !later || (!sameData && !samePorts) {
		return false
	}
	if from.Stats != nil && to.Stats != nil && to.Stats.StartTime != from.Stats.StartTime && to.Stats.StartTime < from.StatsAt.Unix() {
		return false // both ran at the same time
	}
	// Cloned hosts share the host name, but connect from different addresses.
	return sameData || slices.ContainsFunc(from.RemoteAddresses, func(a string) bool {
		return slices.ContainsFunc(to.RemoteAddresses, func(b string) bool { return remoteHost(a) == remoteHost(b) })
	})
}

// remoteHost returns the host of one of a Producer's RemoteAddresses.
func remoteHost(address string) string {
	host, _, _ := net.SplitHostPort(address[strings.LastIndexByte(address, '/')+1:])
	return host
}

// failoverTarget returns the address of the nsqd that the registry assigned to deliver the messages of n. That
// nsqd may itself be down. If there was a chain of failovers, failoverTarget returns the last nsqd in it.
func (e *evaluation) failoverTarget(n *clusterinfo.Node) (address string, ok bool) {
	if n.Failover == nil || e.replica(n) != "" { // a recorded failover did not complete
		return "", false
	}
	f := *n.Failover
	if e.cluster == nil {
		return f.Keeper, true
	}
	for range e.cluster.Taken {
		next := slices.IndexFunc(e.cluster.Taken, func(c cluster.Copy) bool {
			return c.NSQD == f.Keeper && (f.KeeperID == "" || c.ID == f.KeeperID)
		})
		if next < 0 || (e.isRegistered(f.Keeper) && e.view.Node(f.Keeper).Is(f.KeeperID, f.Keeper)) {
			break
		}
		f = e.cluster.Taken[next]
	}
	return f.Keeper, true
}

// delivered reports whether a registered nsqd has taken over the messages of n.
func (e *evaluation) delivered(n *clusterinfo.Node) bool {
	heir, ok := e.failoverTarget(n)
	return ok && e.isRegistered(heir)
}

// replica returns the address of the replica that stores the messages of the departed nsqd n. It
// returns "" if there is none, or if the replica already delivers them. The replica's own report takes
// precedence over the registry, which does not learn of a manual failover while another nsqd uses the
// address of n.
func (e *evaluation) replica(n *clusterinfo.Node) string {
	if e.cluster == nil {
		return ""
	}
	kept, ok := n.Record(e.cluster.Kept)
	if !ok {
		return ""
	}
	k := e.view.Node(kept.Keeper)
	if k != nil && !k.Stale() && k.Copies != nil && keptBy(k, n) == nil {
		return ""
	}
	return kept.Keeper
}

// isRegistered reports whether an nsqd is currently registered at address.
func (e *evaluation) isRegistered(address string) bool {
	n := e.view.Node(address)
	return n != nil && n.GoneSince.IsZero()
}

// holdsReplica reports whether n is the replica of a departed nsqd, and so the only source of that nsqd's
// messages.
func (e *evaluation) holdsReplica(n *clusterinfo.Node) bool {
	return e.cluster != nil && slices.ContainsFunc(e.cluster.Kept, func(c cluster.Copy) bool {
		return c.Keeper == n.Address && n.Is(c.KeeperID, c.Keeper)
	})
}

// gone reports the consequences of an nsqd that is neither registered nor responding. An nsqd that left
// without messages is not a problem, unless the registry records that it did not exit gracefully.
func (e *evaluation) gone(n *clusterinfo.Node) {
	left, known := remainingMessages(n)
	if !known {
		left, known = e.recordedMessages(n)
	}

	p := Problem{Kind: KindNSQDGone, NSQD: n.Address, Since: n.GoneSince, Size: left}
	heir, succeeded := e.failoverTarget(n)
	keeper := e.replica(n)
	switch {
	case succeeded && (!e.isRegistered(heir) || e.holdsReplica(n)):
		// Reported for the failover target, or for the primaries that n is the replica of.
		return
	case e.exitedEmpty(n), e.retiredSuccessor(n):
		return
	case succeeded:
		if !e.failedOver(&p, n, heir) {
			return
		}
	case known && left == 0 && !e.absent(n):
		return
	case known && e.drained(n, left) && !e.absent(n):
		if e.view.At.Sub(n.GoneSince) > drainReportedFor {
			return
		}
		p.Severity = Note
		p.What = fmt.Sprintf("nsqd %s exited while it was draining.", n.Address)
		p.Why = "At its last response, the drain was almost complete: " + format.Count(left, "message") + " left."
		p.Do = "If the end of its log shows that the drain completed, no action is needed. Otherwise, start it again."
	case keeper != "" && !e.isRegistered(keeper):
		p.Severity = Down
		p.What = fmt.Sprintf("nsqd %s is down, and so is its replica, nsqd %s.", n.Address, keeper)
		p.Why = "No other nsqd has all of its messages."
		p.Do = "Start the primary again. " +
			"If its disk is lost, start the replica, which then delivers the messages. " +
			"If both are permanently lost, silence this problem in nsqadmin or with `nsqctl silence`."
	case keeper != "":
		e.awaitingFailover(&p, n, keeper)
	case known && left > 0:
		p.Severity = Down
		p.What = fmt.Sprintf("nsqd %s is down and holds undelivered messages.", n.Address)
		p.Why = format.Count(left, "message") + " (as last reported) cannot be delivered until it restarts with the same --data-path."
		if losesAtKill(n.Stats) {
			p.Why += " If it was killed, messages that were only in memory are lost."
		}
		p.Do = "Start it again to deliver its messages. " +
			"If it is permanently lost, silence this problem in nsqadmin or with `nsqctl silence`."
	default:
		p.Severity = Degraded
		p.What = fmt.Sprintf("nsqd %s disconnected unexpectedly.", n.Address)
		p.Why = "It crashed, or exited with messages left. The number of messages on it is unknown."
		if known {
			p.Why = "It held no messages at its last response, but may have accepted some since."
		}
		p.Do = "Start it again. If it is permanently lost, silence this problem in nsqadmin or with `nsqctl silence`."
	}

	e.add(p)
}

// recordedMessages returns the message count that the registry recorded for the departed nsqd n.
func (e *evaluation) recordedMessages(n *clusterinfo.Node) (messages int64, known bool) {
	a, _ := clusterinfo.LatestAbsence(e.cluster, n.Address)
	if !n.Is(a.ID, a.NSQD) {
		return 0, false
	}
	return a.Messages, a.Messages > 0
}

// unresponsive reports an nsqd that is registered or explicitly configured, but does not respond.
func (e *evaluation) unresponsive(n *clusterinfo.Node) {
	st := NSQDState(n, e.view.At)
	p := Problem{Kind: KindNSQDSilent, Severity: st.Severity, NSQD: n.Address}
	left, known := remainingMessages(n)
	p.Size = left
	if known {
		p.Since = n.StatsAt
	}

	why, do := explainFailure(n.Err, "")
	p.What = fmt.Sprintf("nsqd %s does not respond.", n.Address)
	p.Do = do
	switch {
	case st.Word == WordWrongAnswer:
		p.Kind = KindNSQDWrongAnswer
		p.What = fmt.Sprintf("nsqd %s returns an unexpected response.", n.Address)
		p.Why = sentence(st.Why)
		p.Do = "Check its log, and check that the process at this address is an nsqd. " +
			"If it is not, correct the nsqd's --broadcast-address or --broadcast-http-port."
		if clusterinfo.DeniedRole(n.Err) {
			p.Do = do
		}
		e.add(p)
		return
	case !known && len(n.Lookupds) > 0 && errors.As(n.Err, new(*net.DNSError)):
		p.Kind = KindNSQDNotReachedHere
		p.What = fmt.Sprintf("nsqd %s is registered, but has never been reachable from this host.", n.Address)
		p.Do = "If consumers can reach it, nothing is wrong: run this check from their network. " +
			"Otherwise, set its --broadcast-address to an IP address or to a host name that consumers can resolve."
	case !known && errors.As(n.Err, new(*clusterinfo.LoopbackError)):
		p.Kind = KindNSQDNotReachedHere
		p.What = fmt.Sprintf("nsqd %s is registered, but has never been reachable from this host.", n.Address)
	case do != "": // the cause may be local to this host
		p.Severity = Degraded
	case !known && len(n.Lookupds) > 0:
		p.What = fmt.Sprintf("nsqd %s is registered, but does not respond.", n.Address)
		why, p.Do = e.explainNeverResponded(n, why)
	case !known:
		p.Do = "Check that it is running, and that this is its HTTP address."
	default:
		p.Do = "Check its process and its log."
	}

	f, failedOver := n.Failover, n.Failover != nil
	holder := e.holderOf(n)
	// The severity must not depend on how long this process has been polling.
	switch {
	case failedOver, holder != "": // messages that await a failover are a problem of their copy
		p.Severity = Degraded
	case silentSinceStart(n):
		p.Severity = Down
	}

	switch {
	case failedOver:
		p.Why = sentence(why) + "Its messages have failed over to nsqd " + f.Keeper + "."
		p.Size = 0
		gone := Problem{Kind: KindNSQDGone, NSQD: n.Address, Since: f.Since, Size: left}
		if e.failedOver(&gone, n, f.Keeper) && gone.Severity != Note {
			e.add(gone)
		}
	case holder != "":
		p.Why = sentence(why) + "Its replica is nsqd " + holder + "."
	case !known:
		p.Why = sentence(why) + "The number of messages on it is unknown."
	case left > 0:
		p.Why = sentence(why) + format.Count(left, "message") + " on it (as last reported) cannot be delivered until it recovers."
	default:
		p.Why = sentence(why) + "It held no messages at its last response."
	}
	e.add(p)
}

// holderOf returns the address of a responding nsqd that stores a copy of the messages of n, or "".
func (e *evaluation) holderOf(n *clusterinfo.Node) string {
	for _, other := range e.view.Nodes {
		if !other.Stale() && keptBy(other, n) != nil {
			return other.Address
		}
	}
	return ""
}

// explainNeverResponded returns the likely cause and the advice for a registered nsqd that has not responded since
// it was first polled. why is the request's error text. Polling may have just begun, so the text makes
// no claim about the nsqd's past.
func (e *evaluation) explainNeverResponded(n *clusterinfo.Node, why string) (reason, do string) {
	refused := errors.Is(n.Err, syscall.ECONNREFUSED)
	switch {
	case e.cluster != nil && slices.Contains(e.cluster.Orphans, n.Address):
		return cmp.Or(why, "the request timed out") + ", and it is not connected to any running nsqlookupd",
			"The nsqd or its host has probably crashed. Start it again."
	case refused:
		return why, "If it has exited, start it. If it is running, correct its --broadcast-address or --broadcast-http-port."
	}
	return cmp.Or(why, "the request timed out") + "; it is hung or unreachable from this host",
		"Check whether the process is hung or its host is unreachable. " +
			"If neither is the case, correct its --broadcast-address or --broadcast-http-port."
}

// A drain is the progress of a draining nsqd, from its last two responses.
type drain struct {
	at             time.Time // time of the last response
	finished, pace int64     // finished messages: in total, and since the previous response
}

// drains records the progress of each draining nsqd. It keeps the last record of an nsqd that has
// stopped responding.
func (e *evaluation) drains() {
	drains := make(map[string]drain)
	for _, n := range e.view.Nodes {
		last, ok := e.checker.drains[n.Address]
		switch {
		case n.State == clusterinfo.Draining && !n.StatsAt.Equal(last.at):
			drains[n.Address] = drain{n.StatsAt, n.Finished, n.Finished - last.finished}
			if !ok {
				drains[n.Address] = drain{n.StatsAt, n.Finished, 0}
			}
		case ok && (n.Stale() || n.State == clusterinfo.Draining):
			drains[n.Address] = last
		}
	}
	e.checker.drains = drains
}

// drained reports whether the departed nsqd n probably exited because its drain completed. left is its
// last reported message count. nsqd exits as soon as the last message is finished, so a poll rarely
// observes a count of zero.
func (e *evaluation) drained(n *clusterinfo.Node, left int64) bool {
	d, ok := e.checker.drains[n.Address]
	return ok && left-n.InFlight <= d.pace
}

// filling reports a problem if the queues of n will fill its disk within diskSoon.
func (e *evaluation) filling(n *clusterinfo.Node) {
	if n.Stale() || n.DiskGrowth == 0 || n.DiskFreeBytes < lowDiskBytes {
		return
	}
	seconds := n.DiskFreeBytes / n.DiskGrowth
	if seconds >= int64(diskSoon/time.Second) {
		return
	}
	full := time.Duration(seconds) * time.Second
	p := Problem{Kind: KindDiskFills, Severity: Degraded, NSQD: n.Address,
		What: fmt.Sprintf("The queues of nsqd %s are filling its disk.", n.Address),
		Why: fmt.Sprintf("%s are free. That lasts %s at the average growth of the last 30 minutes, "+
			"and less if the growth began later. nsqd then rejects messages.",
			format.Size(n.DiskFreeBytes), format.Span(full.Round(time.Minute))),
		Do: "Let consumers reduce the backlog, or add disk space."}
	e.nameLargestQueue(&p, n)
	e.add(p)
}
