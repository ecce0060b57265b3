package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/replica"
)

// scraper collects the metrics that describe current state at scrape time.
type scraper struct {
	reg      replica.Registry
	sessions func() int
	stats    func() replica.Stats
}

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("nsqlookupd_"+name, help, labels, nil)
}

var (
	descTopics      = describe("topics", "Topics in the registry.")
	descChannels    = describe("channels", "Channels in the registry.")
	descProducers   = describe("producers", "Producers (nsqds) in the registry.")
	descTombstones  = describe("tombstones", "Tombstones in the registry.")
	descConnections = describe("sessions", "nsqd connections to this member that have sent IDENTIFY.")

	descNSQDState = describe("nsqd_state",
		"1 for each registered or absent nsqd, by its advertised HTTP address. "+
			"The state is registered or replicated, "+
			"or for an absent nsqd disconnected, stranded, awaiting_failover, failed_over or written_off.",
		"address", "state")
	descAbsent         = describe("absent_nsqds", "nsqds that crashed or exited with messages, and have not returned.")
	descAbsentMessages = describe("absent_nsqd_messages", "Messages on an absent nsqd, as last reported; 0 if unknown.", "address")
	descUnrecovered    = describe("unrecovered_nsqds",
		"Missing data directories whose messages may be lost and are not written off, by their last HTTP address.", "address")

	descPolicies       = describe("policies", "Queue policies in the registry.")
	descPolicyRevision = describe("policy_revision", "Log index of the last change of the queue policies; 0 if there was none.")

	descDataBytes = describe("data_path_bytes", "Size of this member's data directory in bytes.")
	descDiskFree  = describe("disk_free_bytes", "Free bytes on the file system of the data directory.")

	descHasLeader = describe("raft_has_leader",
		"1 if this member knows a leader. A leader that is unusable because of broken links does not count.")
	descIsLeader         = describe("raft_is_leader", "1 if this member is the leader.")
	descTerm             = describe("raft_term", "Current Raft term.")
	descCommitIndex      = describe("raft_commit_index", "Highest log index known to be committed.")
	descAppliedIndex     = describe("raft_applied_index", "Highest log index applied to the registry.")
	descLastLogIndex     = describe("raft_last_log_index", "Highest log index on disk.")
	descVoters           = describe("raft_voters", "Voting members of the cluster.")
	descFailureTolerance = describe("raft_failure_tolerance",
		"Number of additional voters that can fail without quorum loss; -1 without a quorum.")
	descFollowerLag = describe("raft_follower_lag_entries",
		"Log entries not yet replicated to a follower. Only the leader reports this metric.", "peer")
	descLastContact = describe("raft_last_contact_seconds",
		"Seconds since the last contact with the leader; 0 on the leader, -1 if there has been no contact.")
	descLeaderChanges = describe("raft_leader_changes_total", "Leader changes observed by this process.")
	descElections     = describe("raft_unplanned_elections",
		"Leaders elected in the last 10 minutes without a leadership transfer, up to 20. "+
			"A leader that stops gracefully transfers its leadership.")

	descMismatches = describe("registry_mismatches",
		"Other members whose registry differed from this member's at the same log index. "+
			"A diverged member that has exited counts until it is replaced.")
	descLinkBroken = describe("peer_link_broken",
		"1 if this member's connections to another member's Raft port are broken. "+
			"The kind is unreachable (no response) or stalled (only small requests get a response).",
		"peer", "kind")
)

// Describe implements prometheus.Collector.
func (s *scraper) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descTopics, descChannels, descProducers, descTombstones, descConnections, descDataBytes, descDiskFree,
		descPolicies, descPolicyRevision, descNSQDState, descAbsent, descAbsentMessages, descUnrecovered,
		descHasLeader, descIsLeader, descTerm, descCommitIndex, descAppliedIndex, descLastLogIndex,
		descVoters, descFailureTolerance, descFollowerLag, descLastContact, descLeaderChanges, descElections,
		descLinkBroken, descMismatches,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector. It reads the local registry and the Raft member's statistics, so a
// scrape needs no quorum.
func (s *scraper) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	yes := func(b bool) float64 {
		if b {
			return 1
		}
		return 0
	}

	view := s.reg.View()
	counts := view.Counts()
	gauge(descTopics, float64(counts.Topics))
	gauge(descChannels, float64(counts.Channels))
	// nsqdrill registers simulated nsqds as test load. They must not change the reported number of nsqds.
	simulated, _ := presence.CountSimulated(view)
	gauge(descProducers, float64(counts.Producers-simulated))
	gauge(descTombstones, float64(counts.Tombstones))
	gauge(descConnections, float64(s.sessions()))
	gauge(descPolicies, float64(len(view.Policies())))
	gauge(descPolicyRevision, float64(view.PolicyRevision()))

	// An nsqd is absent if it has crashed or exited with messages, and has not returned.
	absent := 0
	for address, standing := range presence.Standings(view, time.Now()) {
		gauge(descNSQDState, 1, address, string(standing.State))
		if standing.Absent {
			absent++
			gauge(descAbsentMessages, float64(standing.Messages), address)
		}
	}
	gauge(descAbsent, float64(absent))

	// These are the missing data directories whose messages may be lost. Several of them can have had the same
	// address.
	unrecovered := make(map[string]int)
	for _, u := range presence.Unrecovered(view, time.Now()) {
		unrecovered[u.NSQD]++
	}
	for address, count := range unrecovered {
		gauge(descUnrecovered, float64(count), address)
	}

	stats := s.stats()
	// DataBytes is 0 if both sizes are unknown. They are then omitted, because 0 free bytes would look like a full
	// disk.
	if stats.DataBytes > 0 {
		gauge(descDataBytes, float64(stats.DataBytes))
		gauge(descDiskFree, float64(stats.DiskFreeBytes))
	}
	gauge(descHasLeader, yes(stats.HasLeader))
	gauge(descIsLeader, yes(stats.IsLeader))
	gauge(descTerm, float64(stats.Term))
	gauge(descCommitIndex, float64(stats.CommitIndex))
	gauge(descAppliedIndex, float64(stats.AppliedIndex))
	gauge(descLastLogIndex, float64(stats.LastLogIndex))
	gauge(descMismatches, float64(len(stats.RegistryMismatches)))
	gauge(descElections, float64(stats.UnplannedElections))
	gauge(descVoters, float64(stats.Voters))
	gauge(descFailureTolerance, float64(stats.FailureTolerance))

	for peer, lag := range stats.FollowerLag {
		gauge(descFollowerLag, float64(lag), peer)
	}
	// broken is the kind of the link's failure, if any. Each peer has a series for both kinds, and both are 0 for a
	// working link.
	for peer, broken := range stats.Links {
		for _, kind := range []cluster.LinkKind{cluster.LinkUnreachable, cluster.LinkStalled} {
			gauge(descLinkBroken, yes(broken == kind), peer, string(kind))
		}
	}
	gauge(descLastContact, max(stats.LastContact.Seconds(), -1)) // negative if there has been no contact
	ch <- prometheus.MustNewConstMetric(descLeaderChanges, prometheus.CounterValue, float64(stats.LeaderChanges))
}
