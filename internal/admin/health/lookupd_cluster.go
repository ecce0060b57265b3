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

// Quorum returns the number of voters required to elect a leader and to commit.
func Quorum(voters int) int { return voters/2 + 1 }

// Answering returns the number of reachable voters, whether or not they have a leader.
func Answering(c *clusterinfo.Cluster) (n int) {
	for _, m := range c.Members {
		if m.Voter && m.Role != "unreachable" {
			n++
		}
	}
	return n
}

// Tolerance describes a failure tolerance of n members as a clause. A negative n means that the quorum
// is lost.
func Tolerance(n int) string {
	switch {
	case n < 0:
		return "the quorum is lost"
	case n == 0:
		return "no further failure can be tolerated"
	}
	return format.Count(n, "more failure") + " can be tolerated"
}

// Slow reports whether this fsync latency is high enough to delay registrations noticeably.
func Slow(fsync time.Duration) bool { return fsync >= slowFsync }

// MemberState returns the health of a cluster member.
func MemberState(m *clusterinfo.Member) State {
	switch {
	case m.Role == "unreachable":
		return State{Degraded, false, WordDown, "it does not respond to the other members"}
	case m.Role == "nonvoter":
		return State{Degraded, false, WordCatchingUp, "it becomes a voter when it has caught up with the leader"}
	case m.Behind, m.Lag >= behindEntries:
		return State{Degraded, false, WordBehind, fmt.Sprintf("it is %d log entries behind the leader", m.Lag)}
	case !m.Ready:
		return State{Degraded, false, WordNotReady, "it is not in sync with the leader"}
	case !m.Healthy:
		return State{Degraded, false, WordNoLeader, "it responds, but follows no leader"}
	case m.DataPathLost:
		return State{Degraded, false, WordDataLost, "its --data-path was deleted or replaced"}
	}
	return diskState(m)
}

// diskState returns the health of a member, considering only its disk latency.
func diskState(m *clusterinfo.Member) State {
	switch latency, why := diskLatency(m); {
	case latency >= fatalFsync:
		return State{Degraded, false, WordSlowDisk, why}
	case latency >= slowFsync:
		return State{Note, false, WordSlowDisk, why}
	}
	return State{Fine, false, WordUp, ""}
}

// diskLatency returns the worse of a member's two disk measurements, and a description of it.
func diskLatency(m *clusterinfo.Member) (time.Duration, string) {
	latency := time.Duration(max(m.FsyncP99MS, m.SlowWriteMS) * float64(time.Millisecond))
	if m.SlowWriteMS > m.FsyncP99MS {
		return latency, "a write takes " + format.Span(latency)
	}
	return latency, "an fsync takes " + format.Span(latency) + " (p99)"
}

// members checks the cluster as reported by its members.
func (e *evaluation) members() {
	c := e.cluster
	if c == nil {
		return
	}

	for _, m := range c.Members {
		e.certificate(Problem{Lookupd: m.ID}, "member "+m.ID, m.CertificateExpires)
	}

	switch {
	case c.Role == "removed", c.Voters == 0, c.RecoveredBy != "" && c.Leader == "": // reported by evaluation.lookupds
		return
	case c.Role == "alone":
		p := Problem{Kind: KindNotReplicated, Severity: Note,
			What: "One nsqlookupd runs without a cluster.", Why: "Its registry is lost when it exits.",
			Do: "To tolerate one failure, run three nsqlookupds with --data-path and --initial-cluster."}
		if n := Standalone(e.view); n > 1 {
			p.What = fmt.Sprintf("%d nsqlookupds run without a cluster.", n)
			p.Why = "Each has its own registry, which is lost when it exits."
		} else if len(c.Members) > 0 {
			p.Since = e.ago(time.Duration(c.Members[0].UptimeSeconds) * time.Second)
		}
		e.add(p)
		return
	}

	links := e.brokenLinks(c)
	e.leader(c, links)
	e.reportLinks(c, links)
	e.registries(c)
	for _, m := range c.Members {
		e.member(c, m, slices.ContainsFunc(links, touches(m.ID)))
	}
	e.clocks(c)
	e.elections(c)
}

// leader checks whether the cluster can commit, and how many failures it can tolerate.
func (e *evaluation) leader(c *clusterinfo.Cluster, links []cluster.BrokenLink) {
	if c.RecoveredBy != "" {
		return // the missing member has forced a new cluster and must not be replaced
	}

	missing, apart, waiting := e.missing(c, links)
	need := Quorum(c.Voters)
	answer := Answering(c) + len(apart)
	led := c.Leader != "" && c.FailureTolerance >= 0

	for _, id := range apart {
		if led && !(slices.ContainsFunc(links, touches(id)) && e.reachedByAnother(c, id)) {
			e.add(Problem{Kind: KindMemberDown, Severity: Degraded, Lookupd: id,
				What: fmt.Sprintf("Member %s is running, but the other members cannot reach it.", id),
				Why:  "The cluster is available, and " + Tolerance(c.FailureTolerance) + ".",
				Do: "Members must be able to reach each other at their --raft-advertise addresses. " +
					"Check for a firewall or a failed network link, and check their logs for a rejected certificate."})
		}
	}
	for _, id := range waiting {
		e.add(waitingMember(e.waitsToJoin(id), led))
	}

	switch {
	case !led && answer >= need:
		e.add(e.unavailable(c, answer, links))
		if len(missing) > 0 {
			e.add(Problem{Kind: KindMemberDown, Severity: Degraded, member: soleMember(missing), What: notAnswering(missing),
				Why: "With more members running, an election depends less on a slow one.",
				Do:  restartOrReplace(missing)})
		}
	case !led:
		e.add(Problem{Kind: KindNoLeader, Severity: Down,
			What: "The nsqlookupd cluster has lost its quorum.",
			Why:  fmt.Sprintf("%d of %d voters respond, and %d are required. %s", answer, c.Voters, need, e.serviceWithoutLeader()),
			Do:   restartOrRecover(missing)})
	case len(missing) > 0:
		var unheard time.Duration // longest time since the leader's last contact with a missing member
		for _, m := range c.Members {
			if slices.Contains(missing, m.ID) {
				unheard = max(unheard, time.Duration(m.LastContactMS)*time.Millisecond)
			}
		}
		e.add(Problem{Kind: KindMemberDown, Severity: Degraded, Since: e.ago(unheard), member: soleMember(missing),
			What: notAnswering(missing),
			Why:  "The cluster is available, and " + Tolerance(c.FailureTolerance) + ".",
			Do:   restartOrReplace(missing)})
	case c.Voters == 1:
		e.add(Problem{Kind: KindOneVoter, Severity: Note, What: "The cluster has one voter.", Why: "It has no fault tolerance.",
			Do: "To tolerate one failure, start two more nsqlookupds with --join."})
	case c.Voters == 2 && c.Whole():
		e.add(Problem{Kind: KindTwoVoters, Severity: Degraded, What: "The cluster has two voters.",
			Why: "It loses its quorum if either of them fails.",
			Do:  "Start a third nsqlookupd with --join."})
	case c.FailureTolerance == 0 && apart == nil && waiting == nil && len(links) == 0:
		e.add(Problem{Kind: KindNoTolerance, Severity: Degraded, What: "The cluster is available, but cannot tolerate a member failure.",
			Do: "Some members are catching up or unhealthy; `nsqctl cluster status` shows which. " +
				"This usually resolves without intervention."})
	}
}

// unavailable returns the problem of a cluster that cannot commit, although a quorum of its voters
// responds. answer is their number.
func (e *evaluation) unavailable(c *clusterinfo.Cluster, answer int, links []cluster.BrokenLink) Problem {
	p := Problem{Kind: KindNoLeader, Severity: Down, What: "The nsqlookupds have no leader.",
		Why: fmt.Sprintf("%d of %d voters respond. ", answer, c.Voters), Do: awaitElection}
	if c.Leader != "" {
		p.What = fmt.Sprintf("The leader %s has no working connection to a quorum.", c.Leader)
		p.Do = repairNetwork
		p.Why = fmt.Sprintf("%d of %d voters respond, but fewer than %d are in sync with the leader. ", answer, c.Voters, Quorum(c.Voters))
	}
	if len(links) > 0 {
		p.Why += "Broken links: " + LinkNames(links) + ". "
	}
	p.Why += e.serviceWithoutLeader()
	return p
}

// waitingMember returns the problem of a member that has restarted without its data and has not joined
// again. led is true if the cluster can commit.
func waitingMember(e *clusterinfo.WaitingError, led bool) Problem {
	why, do := explainFailure(e, "")
	switch {
	case !led:
		do = "It retries automatically, and can join once the cluster has a quorum."
	case e.Tries():
		do = "Fix the cause; it retries automatically. " +
			"If none of its --join addresses is a running member, restart it with --join set to the Raft addresses of the running members."
	}
	return Problem{Kind: KindMemberDown, Severity: Degraded, Lookupd: e.NodeID,
		What: fmt.Sprintf("Member %s is running without its data, and is waiting to join the cluster.", e.NodeID),
		Why:  strings.TrimSpace(sentence(why)), Do: do}
}

// waitsToJoin returns the error of a running nsqlookupd that has the given node ID and no cluster, or nil.
func (e *evaluation) waitsToJoin(id string) *clusterinfo.WaitingError {
	for _, u := range e.view.Lookupds {
		if err := waitingError(u); err != nil && err.NodeID == id {
			return err
		}
	}
	return nil
}

func notAnswering(missing []string) string {
	return fmt.Sprintf("%s of the cluster %s not respond: %s.",
		format.Count(len(missing), "member"), format.Verb(len(missing), "does", "do"), format.List(missing))
}

func restartOrReplace(missing []string) string {
	return "Start " + format.List(missing) + " again. " +
		"To replace a permanently lost member, start a new one with the same --node-id and an empty --data-path. " +
		"Keep its --initial-cluster if that lists a running member; otherwise use --join instead. " +
		"If the new member keeps waiting to join, remove the old one with `nsqctl cluster remove`."
}

// ago returns the time d before the View. It returns the zero time (unknown) if d is not positive.
func (e *evaluation) ago(d time.Duration) time.Time {
	if d <= 0 {
		return time.Time{}
	}
	return e.view.At.Add(-d)
}

// capitalize converts the first letter of text to upper case.
func capitalize(text string) string {
	if text == "" {
		return ""
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

// Uncommitted describes the service of members that have no quorum and serve uncommitted registrations.
const Uncommitted = "Discovery continues: each member serves its stored registry and the nsqds connected to it. " +
	"Administrative changes and failovers require a quorum."

// serviceWithoutLeader describes which operations continue without a leader and which are blocked.
func (e *evaluation) serviceWithoutLeader() string {
	if e.cluster.ServesUncommitted {
		return Uncommitted
	}
	old := ""
	for _, u := range e.view.Lookupds {
		if age := time.Duration(u.StaleMS) * time.Millisecond; u.State == clusterinfo.Up && age >= time.Second {
			old = ", which is " + format.Span(age.Round(time.Second)) + " old"
		}
	}
	return "Lookups are served from the stored registry" + old + "; registrations and changes require a quorum."
}

// missing returns the IDs of the members that the other members cannot reach. Members in apart respond
// to this host, so they are running but partitioned. Members in waiting have restarted without their data
// and have not joined again. The rest are in down.
func (e *evaluation) missing(c *clusterinfo.Cluster, links []cluster.BrokenLink) (down, apart, waiting []string) {
	for _, m := range c.Members {
		runs := slices.ContainsFunc(links, touches(m.ID)) || slices.ContainsFunc(e.view.Lookupds, func(u *clusterinfo.Lookupd) bool {
			own := u.Status()
			return own != nil && own.ClusterID == c.ClusterID && own.NodeID == m.ID
		})
		switch {
		case m.Role != "unreachable":
		case runs:
			apart = append(apart, m.ID)
		case e.waitsToJoin(m.ID) != nil:
			waiting = append(waiting, m.ID)
		default:
			down = append(down, m.ID)
		}
	}
	return down, apart, waiting
}

// member checks the replication state and the disk of one member. linkBroken is true if the member is an
// end of a broken link.
func (e *evaluation) member(c *clusterinfo.Cluster, m *clusterinfo.Member, linkBroken bool) {
	st := MemberState(m)
	noWorkingLeader := c.Leader == "" || c.FailureTolerance < 0
	notReady := st.Word == WordNoLeader || st.Word == WordNotReady
	switch {
	case st.Word == WordDown, noWorkingLeader && notReady:
		// Already reported for the cluster as a whole. Without a working leader, no member is ready.
	case linkBroken && st.Word != WordCatchingUp: // the link is the cause
	case st.Word == WordDataLost: // reported as data-path-lost
	case st.Word == WordSlowDisk: // reported below, whatever else is wrong
	case st.Severity != Fine:
		e.add(Problem{Kind: KindMemberBehind, Severity: Degraded, Lookupd: m.ID,
			What: fmt.Sprintf("Member %s is not up to date.", m.ID), Why: sentence(st.Why),
			Do: awaitCatchUp})
	}

	disk := diskState(m)
	if c.Leader == "" && (disk.Severity != Fine || m.SlowWriteMS > 0) {
		disk.Severity = Degraded // the disk may be the reason that there is no leader
		_, disk.Why = diskLatency(m)
	}
	if disk.Severity != Fine {
		e.add(Problem{Kind: KindSlowDisk, Severity: disk.Severity, Lookupd: m.ID,
			What: fmt.Sprintf("The disk of member %s is slow.", m.ID),
			Why:  sentence(disk.Why) + "Commits and elections wait for the disks of a quorum.",
			Do:   "Move its --data-path to a dedicated disk, or check which other processes use the disk."})
	}

	e.disk(Problem{Lookupd: m.ID}, "member "+m.ID, cmp.Or(m.DiskFreeBytes, -1), lowDiskLimit(m))
}

// lowDiskLimit returns the free space, in bytes, below which the disk of m is nearly full.
func lowDiskLimit(m *clusterinfo.Member) int64 {
	if m.DataBytes > 0 {
		return min(lowDiskBytes, memberDiskFactor*max(m.DataBytes, minDataBytes))
	}
	return lowDiskBytes
}

// Advice that several checks give.
const (
	freeDiskSpace = "Free up space on the disk that holds its --data-path."
	awaitCatchUp  = "The member catches up automatically once it can reach the leader. If it does not, check its log."
	awaitElection = "A leader is elected within seconds once the members can reach each other at their --raft-advertise addresses. " +
		"If it takes longer, check their logs."
)

// restartOrRecover returns the advice for a cluster that has lost its quorum with the missing members.
// There are none if all unavailable members run without their data.
func restartOrRecover(missing []string) string {
	if len(missing) == 0 {
		return "If the waiting members' data still exists, restart them with that --data-path. " +
			"Otherwise, run `nsqctl cluster recover` to force a new cluster from a surviving member, which they then join."
	}
	return "Start " + format.List(missing) + " again. If " + format.Verb(len(missing), "its disk is", "their disks are") +
		" lost, run `nsqctl cluster recover` to force a new cluster from a surviving member. " +
		"Then start the other members with an empty --data-path."
}

// NotReady explains why the member that reported c rejects lookups. why is a clause, and do is the
// suggested fix.
func NotReady(c *clusterinfo.Cluster) (why, do string) {
	var full, missing []string
	for _, m := range c.Members {
		diskFull := m.DiskFreeBytes > 0 && m.DiskFreeBytes < lowDiskLimit(m)/criticalDiskDivisor
		// With a leader, the disk of another follower does not keep this member from catching up.
		mayBeCause := c.Leader == "" || m.ID == c.NodeID || m.ID == c.Leader
		switch {
		case m.Role == "unreachable" && m.Voter:
			missing = append(missing, m.ID)
		case diskFull && mayBeCause:
			full = append(full, m.ID)
		}
	}

	switch {
	case c.RecoveredBy != "" && c.Leader == "":
		return "the cluster was recovered without " + c.NodeID + " and now runs at " + c.RecoveredBy, joinRecovered
	case len(full) == 1:
		return "the disk of member " + full[0] + " is full or nearly full", freeDiskSpace
	case len(full) > 1:
		return "the disk of each of the members " + format.List(full) + " is full or nearly full", freeDiskSpace
	case c.Leader != "":
		return "member " + c.NodeID + " has not caught up with the leader since it was started", awaitCatchUp
	case len(missing) > 0 && Answering(c) < Quorum(c.Voters):
		return "member " + c.NodeID + " cannot reach a quorum", restartOrRecover(missing)
	}
	return "the cluster has no leader", awaitElection
}

// criticalDiskDivisor turns the limit of a nearly full disk into the one at which it is down.
const criticalDiskDivisor = 10

// DiskIsCritical reports whether the disk of an nsqd is so full that the problem little-disk is down.
func DiskIsCritical(n *clusterinfo.Node) bool {
	return n.DiskFreeBytes >= 0 && n.DiskFreeBytes < lowDiskBytes/criticalDiskDivisor
}

// disk reports a problem if fewer than little bytes are free. p identifies the daemon, and of names it
// in the text. A negative free means unknown.
func (e *evaluation) disk(p Problem, of string, free, little int64) {
	if free >= 0 && free < little {
		e.add(lowDisk(p, of, free, little))
	}
}

// lowDisk returns the problem that disk reports.
func lowDisk(p Problem, of string, free, little int64) Problem {
	p.Kind = KindLittleDisk
	p.Severity = Degraded
	p.What = fmt.Sprintf("The disk of %s is nearly full.", of)
	p.Why = format.Size(free) + " are free. When the disk is full, writes are rejected."
	p.Do = freeDiskSpace
	if free < little/criticalDiskDivisor {
		p.Severity = Down
	}
	if free < diskBlock {
		p.diskFull = true
		p.What = fmt.Sprintf("The disk of %s is full.", of)
		p.Why = "Writes that need disk space are rejected."
	}
	return p
}

// certificate reports a problem if a daemon's earliest certificate expiry is near or past. p
// identifies the daemon, and of names it in the text. expires is in Unix seconds; 0 means no
// certificate.
func (e *evaluation) certificate(p Problem, of string, expires int64) {
	at := time.Unix(expires, 0).UTC()
	left := at.Sub(e.view.At)
	if expires == 0 || left >= certificateSoon {
		return
	}
	p.Kind = KindCertificate
	p.Severity = Note
	p.What = fmt.Sprintf("A certificate of %s expires soon.", of)
	p.Why = fmt.Sprintf("It is valid until %s. After that, clients that verify it cannot connect.", at.Format("2006-01-02 15:04 MST"))
	p.Do = "Replace the certificate, for example with one from `nsqctl tls issue`. Then send SIGHUP to the daemon to reload it."
	switch {
	case left <= 0:
		p.Severity = Down
		p.What = fmt.Sprintf("A certificate of %s has expired.", of)
		p.Why = fmt.Sprintf("It was valid until %s. Clients that verify it cannot connect.", at.Format("2006-01-02 15:04 MST"))
	case left < certificateLate:
		p.Severity = Degraded
	}
	e.add(p)
}

// elections reports a problem if the members have recorded many elections that no transfer caused.
func (e *evaluation) elections(c *clusterinfo.Cluster) {
	if n := c.UnplannedElections; n >= manyElections {
		e.add(Problem{Kind: KindElections, Severity: Degraded,
			What: "The nsqlookupd cluster has frequent leader elections.",
			Why: fmt.Sprintf("%s in %s. Nothing is committed during an election.",
				format.Count(n, "election"), format.Span(cluster.ElectionSpan)),
			Do: "Check for a slow disk, packet loss or CPU starvation. The members' logs show the reason for the elections."})
	}
}

// Registry compares the members' registries, which must be identical at the same log index. It
// describes the result for the newest index that more than one member has applied. text is empty if no
// member reports a hash. differ is true if two registries diverge, and whole is true if all members'
// registries are known to be identical.
func Registry(c *clusterinfo.Cluster) (text string, differ, whole bool) {
	hashes := make(map[uint64]string)
	var indexes []uint64
	same, newest, compared := uint64(0), uint64(0), 0
	for _, m := range c.Members {
		if m.Role == "unreachable" || m.RegistryHash == "" {
			continue
		}

		switch m.Registry {
		case "differs":
			if !majorityAgrees(c) { // the responding member may be the wrong one
				return fmt.Sprintf("REGISTRIES DIFFER at index %d.", m.AppliedIndex), true, false
			}
			return fmt.Sprintf("REGISTRIES DIFFER: member %s diverges at index %d.", m.ID, m.AppliedIndex), true, false
		case "same":
			if MemberState(m).Word != WordBehind {
				compared++
			}
		}

		h, ok := hashes[m.AppliedIndex]
		switch {
		case ok && h != m.RegistryHash:
			return fmt.Sprintf("REGISTRIES DIFFER at index %d.", m.AppliedIndex), true, false
		case ok:
			same = max(same, m.AppliedIndex)
		}
		hashes[m.AppliedIndex] = m.RegistryHash
		indexes = append(indexes, m.AppliedIndex)
		newest = max(newest, m.AppliedIndex)
	}

	short := func(index uint64) string { return hashes[index][:min(8, len(hashes[index]))] }
	switch {
	case len(indexes) == 0:
		return "", false, false
	case len(indexes) == 1:
		return fmt.Sprintf("Registry at index %d (%s).", newest, short(newest)), false, len(c.Members) == 1
	case compared == len(c.Members):
		common := slices.Min(indexes) // the newest index that all members have applied
		return fmt.Sprintf("Registry identical at index %d (%s).", common, short(common)), false, true
	case same == 0:
		return fmt.Sprintf("Registries at index %d to %d.", slices.Min(indexes), newest), false, false
	}
	alike := 0
	for _, index := range indexes {
		if index == same {
			alike++
		}
	}
	if alike < len(c.Members) {
		return fmt.Sprintf("Registry identical on %d of %d at index %d (%s).", alike, len(c.Members), same, short(same)), false, false
	}
	return fmt.Sprintf("Registry identical at index %d (%s).", same, short(same)), false, true
}

// majorityAgrees reports whether most members have the same registry as the responding member.
func majorityAgrees(c *clusterinfo.Cluster) bool {
	same := 0
	for _, m := range c.Members {
		if m.Role != "unreachable" && m.Registry == "same" {
			same++
		}
	}
	return same > len(c.Members)/2
}

func (e *evaluation) registries(c *clusterinfo.Cluster) {
	if _, differ, _ := Registry(c); differ {
		e.add(Problem{Kind: KindRegistriesDiffer, Severity: Down, What: "The registries of the members differ.",
			Why: "This is unexpected: members that have applied the same log entries must have identical registries.",
			Do: "Run `nsqctl debug bundle` to collect data for a bug report. " +
				"Start all stopped members with their existing data. " +
				"The member that a majority contradicts then exits. " +
				"Let only that member rejoin with an empty --data-path."})
	}
}
