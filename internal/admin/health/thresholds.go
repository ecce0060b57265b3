package health

import "time"

// Thresholds of the health checks. Those that nsqd also applies are in package progress.
const (
	// behindEntries is the lag, in log entries, at which a member counts as behind. It exceeds the
	// number of entries in transit in a busy cluster.
	behindEntries = 1000
	// slowFsync is the p99 latency that noticeably delays registrations. fatalFsync is half of the
	// time that a follower waits for its leader, so it causes elections.
	slowFsync  = 100 * time.Millisecond
	fatalFsync = 500 * time.Millisecond
	// replicationGrace is the time that an nsqd with --copies=2 may need after startup to replicate its
	// messages.
	replicationGrace = 5 * time.Second
	// briefFailover is the time from a primary's last contact within which an automatic failover is no outage.
	briefFailover = 15 * time.Second
	// outdatedTime is the time within which a replica deletes or delivers outdated copies if that
	// needs no operator decision.
	outdatedTime = 2 * time.Minute
	// importTolerance covers clock differences, and the messages that a replica receives from
	// publishers while it takes over a copy. Those are queued ahead of older ones.
	importTolerance = 10 * time.Second
	// usualDelivery and usualDeferral are the defaults of nsqd's --msg-timeout and --max-req-timeout.
	usualDelivery = time.Minute
	usualDeferral = time.Hour
	// linkGrace is how long after a member's start the other members may still report their links to it
	// as broken.
	linkGrace = 5 * time.Second
	// ListingGrace is how long an nsqd may take to register a new topic. It allows for an election.
	ListingGrace = 3 * time.Second
	// maxSkew is the clock difference that makes the logs of two hosts misleading to compare.
	// Elections and lookups do not depend on the wall clock.
	maxSkew = time.Second
	// DateSkew replaces maxSkew when the skew is measured from the HTTP Date header, which has a
	// resolution of one second.
	DateSkew = 2 * time.Second
	// lowDiskBytes is the free space, in bytes, below which a warning is reported. Below a tenth of it,
	// writes are about to fail.
	lowDiskBytes = 1 << 30
	// diskBlock is the smallest amount by which a file grows, so a disk with less free space is full.
	// An nsqlookupd with a full disk reports one free byte, because 0 means unknown.
	diskBlock = 4 << 10
	// fanOutBytes is the free space that a topic needs to copy its on-disk messages to its channels.
	// The channels write one read batch, or one message, before the topic releases it.
	fanOutBytes = 1 << 20
	// A member has enough free space if it has memberDiskFactor times its data size, even if that is below
	// lowDiskBytes. Its log and snapshots are rewritten regularly and grow only with the registry.
	// minDataBytes is the minimum data size assumed.
	memberDiskFactor = 10
	minDataBytes     = 10 << 20
	// diskSoon is how far ahead a full disk is predicted: enough time to page an operator and add a
	// disk.
	diskSoon = 12 * time.Hour
	// certificateSoon is the remaining validity at which to request a new certificate, which can take
	// weeks with an external CA. At certificateLate, the new certificate should be installed.
	certificateSoon = 30 * 24 * time.Hour
	certificateLate = 7 * 24 * time.Hour
	// manyElections within cluster.ElectionSpan are a problem. A healthy cluster has no unplanned
	// election for weeks.
	manyElections = 5

	// startTolerance is the tolerated change of a problem's start time between evaluations. The time
	// jitters when it is derived from an age that a daemon reports.
	startTolerance = 5 * time.Second
	// longPause is longer than a deployment takes, so such a pause may have been forgotten.
	longPause = time.Hour
	// A paused queue gets a note once it holds manyPaused messages. After shortPause, any message is
	// enough, because a pause for a quick inspection would have ended by then.
	manyPaused = 100
	shortPause = 2 * time.Minute
	// lossReportedFor is how long a message loss is reported.
	lossReportedFor = 24 * time.Hour
	// crashReportedFor is how long a single crash is reported.
	crashReportedFor = time.Hour
	// abortReportedFor is how long the early end of a topic's retention is reported.
	abortReportedFor = 10 * time.Minute
	// policyGrace is how long an nsqd may take to apply a change of the policies. It normally takes less
	// than a second.
	policyGrace = 5 * time.Second
	// drainReportedFor is how long an nsqd that probably completed its drain is reported: long enough for the
	// operator to see it, and short enough that such notes do not accumulate.
	drainReportedFor = time.Hour
	// exitGrace covers the polls that may fall on either side of an nsqd's exit.
	exitGrace = 3 * time.Second
	// restartGrace is how long a consumer may take to restart before its absence is a problem.
	restartGrace = 15 * time.Second
	// discoveryGrace is how long consumers may take to discover an nsqd that has messages for them. Most
	// clients poll the nsqlookupds once a minute.
	discoveryGrace = 2 * time.Minute
	// estimateAfter is how long upstream nsqds must be polled before their channels count as checked.
	estimateAfter = time.Minute
	// notableAge and notableBytes are the age and size from which a backlog's description mentions them.
	notableAge   = 10 * time.Second
	notableBytes = 1 << 20
	// backlogDepth is the depth above which a queue counts as a backlog, because consumers cannot
	// clear it in a moment.
	backlogDepth = 1000
)
