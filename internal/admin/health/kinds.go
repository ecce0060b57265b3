package health

// A Kind identifies what is wrong in a Problem. Its values are released: they appear in JSON output, in the keys of
// stored silences and in the labels of alerts.
//
// A new kind needs a constant in this file, an entry in checks, and a section of manualPage, which explains it.
type Kind string

// The problems of channels and their consumers. Each progress.Trouble converts to one of these kinds.
const (
	KindConsumersCrash     Kind = "consumers-crash"
	KindConsumersFail      Kind = "consumers-fail"
	KindTimeOuts           Kind = "time-outs"
	KindNoConsumer         Kind = "no-consumer"
	KindNotReady           Kind = "not-ready"
	KindHighLoss           Kind = "high-loss"
	KindPoison             Kind = "poison"
	KindStuck              Kind = "stuck"
	KindGrows              Kind = "grows"
	KindDelayed            Kind = "delayed"
	KindChannelElsewhere   Kind = "channel-elsewhere"
	KindConsumersElsewhere Kind = "consumers-elsewhere"
	KindNoChannel          Kind = "no-channel"
	KindRetentionAborted   Kind = "retention-aborted"
)

// The problems of paused topics and channels.
const (
	KindTopicPaused       Kind = "topic-paused"
	KindPaused            Kind = "paused"
	KindTopicPartlyPaused Kind = "topic-partly-paused"
	KindPartlyPaused      Kind = "partly-paused"
	KindPausedInRegistry  Kind = "paused-in-registry"
	KindPauseIgnored      Kind = "pause-ignored"
)

// The problems of queue policies.
const (
	KindQueueFull           Kind = "queue-full"
	KindExceedsLimit        Kind = "exceeds-limit"
	KindDeadLettersBlocked  Kind = "dead-letters-blocked"
	KindPoliciesNotEnforced Kind = "policies-not-enforced"
	KindDeadLetters         Kind = "dead-letters"
	KindPolicyRemovals      Kind = "policy-removals"
	KindChannelExpiring     Kind = "channel-expiring"
)

// The problems of publishing.
const (
	KindNoNSQD           Kind = "no-nsqd"
	KindNoNSQDYet        Kind = "no-nsqd-yet"
	KindAllDraining      Kind = "all-draining"
	KindPublishesRefused Kind = "publishes-refused"
	KindAuthFails        Kind = "auth-fails"
	KindNSQDFull         Kind = "nsqd-full"
)

// The problems of missing or unhealthy nsqds.
const (
	KindNSQDGone           Kind = "nsqd-gone"
	KindNSQDAwaited        Kind = "nsqd-awaited"
	KindNSQDSilent         Kind = "nsqd-silent"
	KindNSQDWrongAnswer    Kind = "nsqd-wrong-answer"
	KindNSQDNotReachedHere Kind = "nsqd-not-reached-here"
	KindNSQDIll            Kind = "nsqd-ill"
	KindNSQDCrashes        Kind = "nsqd-crashes"
	KindNSQDCrashed        Kind = "nsqd-crashed"
	KindMessagesLost       Kind = "messages-lost"
	KindDraining           Kind = "draining"
	KindVersions           Kind = "versions"
)

// The problems of registrations and lookups.
const (
	KindNoLookupd        Kind = "no-lookupd"
	KindLookupdSilent    Kind = "lookupd-silent"
	KindUnregistered     Kind = "unregistered"
	KindOrphaned         Kind = "orphaned"
	KindPartlyRegistered Kind = "partly-registered"
	KindNamesakes        Kind = "namesakes"
	KindNSQDDeaf         Kind = "nsqd-deaf"
	KindRegistryOnly     Kind = "registry-only"
	KindTopicUnlisted    Kind = "topic-unlisted"
)

// The problems of message replication.
const (
	KindNoCopies             Kind = "no-copies"
	KindCopiesLeft           Kind = "copies-left"
	KindFailoverUnfinished   Kind = "failover-unfinished"
	KindDiskFailed           Kind = "disk-failed"
	KindOneCopy              Kind = "one-copy"
	KindReplicaNotReplicated Kind = "replica-not-replicated"
	KindMessagesMissing      Kind = "messages-missing"
	KindClones               Kind = "clones"
	KindReplicationUntrusted Kind = "replication-untrusted"
	KindReplicaRefused       Kind = "replica-refused"
)

// The problems of disks and stored data.
const (
	KindLittleDisk      Kind = "little-disk"
	KindDiskFills       Kind = "disk-fills"
	KindNoRoom          Kind = "no-room"
	KindDiskHung        Kind = "disk-hung"
	KindSlowDisk        Kind = "slow-disk"
	KindDataPathLost    Kind = "data-path-lost"
	KindMessagesDamaged Kind = "messages-damaged"
	KindBadFiles        Kind = "bad-files"
)

// The problems of the nsqlookupd cluster.
const (
	KindNoLeader         Kind = "no-leader"
	KindMemberDown       Kind = "member-down"
	KindLinkBroken       Kind = "link-broken"
	KindNoTolerance      Kind = "no-tolerance"
	KindElections        Kind = "elections"
	KindRegistriesDiffer Kind = "registries-differ"
	KindMemberBehind     Kind = "member-behind"
	KindMemberMoving     Kind = "member-moving"
	KindNotReachedHere   Kind = "not-reached-here"
	KindRemoved          Kind = "removed"
	KindNotReplicated    Kind = "not-replicated"
	KindOneVoter         Kind = "one-voter"
	KindTwoVoters        Kind = "two-voters"
	KindSeveralClusters  Kind = "several-clusters"
	KindLeftBehind       Kind = "left-behind"
	KindClock            Kind = "clock"
	KindDrillRunning     Kind = "drill-running"
)

// The problems of certificates and configuration.
const (
	KindCertificate       Kind = "certificate"
	KindClientCertificate Kind = "client-certificate"
	KindReloadFailed      Kind = "reload-failed"
	KindRestartRequired   Kind = "restart-required"
	KindFlagsIgnored      Kind = "flags-ignored"
)

// The problems of refused clients.
const (
	KindClientRefused  Kind = "client-refused"
	KindClientRevoked  Kind = "client-revoked"
	KindClientDenied   Kind = "client-denied"
	KindUnknownClients Kind = "unknown-clients"
)
