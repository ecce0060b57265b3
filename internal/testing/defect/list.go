package defect

// A Defect is the name of a seeded defect, as given in SEEDED_DEFECT.
type Defect string

const (
	// nsqlookupd: the registry and its log.
	LoseRegistrations Defect = "lose-registrations"
	SkipEntries       Defect = "skip-entries"
	KeepClosed        Defect = "keep-closed"
	NoGrace           Defect = "no-grace"
	NoSync            Defect = "no-sync"
	SameInstance      Defect = "same-instance"
	IgnoreLinks       Defect = "ignore-links"
	LateWrites        Defect = "late-writes"

	// nsqlookupd: responses.
	AckFirst       Defect = "ack-first"
	ReadUnverified Defect = "read-unverified"
	ReadOwnCopy    Defect = "read-own-copy"
	ServeUnready   Defect = "serve-unready"
	AlwaysFresh    Defect = "always-fresh"
	IndexGoesBack  Defect = "index-goes-back"
	ShowTombstoned Defect = "show-tombstoned"
	RefuseWrites   Defect = "refuse-writes"
	RefuseReads    Defect = "refuse-reads"

	// nsqlookupd: the overlay.
	HidePending   Defect = "hide-pending"
	DropPending   Defect = "drop-pending"
	NoFences      Defect = "no-fences"
	HideRejection Defect = "hide-rejection"

	// nsqd.
	DeliverNothing  Defect = "deliver-nothing"
	DropMessages    Defect = "drop-messages"
	CorruptMessages Defect = "corrupt-messages"
	ForgetCopies    Defect = "forget-copies"
	NewCopiesOnly   Defect = "new-copies-only"
	NoRetention     Defect = "no-retention"

	// nsqd: where the queues meet replication and policies.
	UnsyncedImport Defect = "unsynced-import"
	RacySnapshot   Defect = "racy-snapshot"
	EarlyFinish    Defect = "early-finish"
	CountRecovered Defect = "count-recovered"
	LastIdleAnswer Defect = "last-idle-answer"

	// nsqd: the return of a primary after a failover.
	IgnoreFailover    Defect = "ignore-failover"
	NoStartHold       Defect = "no-start-hold"
	EarlyConfirmation Defect = "early-confirmation"

	// nsqd: copied data paths.
	IgnoreLineage Defect = "ignore-lineage"

	// nsqd: the placement of replicas.
	StayInZone Defect = "stay-in-zone"
	AbruptMove Defect = "abrupt-move"

	// nsqd: pipelined publishes.
	EarlyAcknowledgement Defect = "early-acknowledgement"
	ReorderedResponse    Defect = "reordered-response"

	// nsqd: the order of deliveries.
	OvertakeBacklog  Defect = "overtake-backlog"
	RequeueReadAhead Defect = "requeue-read-ahead"

	// nsqd: messages that are written a second time.
	TruncatedCopies  Defect = "truncated-copies"
	ImportUndeferred Defect = "import-undeferred"
	KeepFinished     Defect = "keep-finished"
	UnsyncedMove     Defect = "unsynced-move"

	// nsqd: the state file of a channel.
	ForgetGaps      Defect = "forget-gaps"
	ForgetDeletions Defect = "forget-deletions"
	ForgetAttempts  Defect = "forget-attempts"
	ForgetDelays    Defect = "forget-delays"
	WideRanges      Defect = "wide-ranges"

	UnsyncedLog    Defect = "unsynced-log"
	UnsyncedSpill  Defect = "unsynced-spill"
	EarlyReuse     Defect = "early-reuse"
	MissedTransit  Defect = "missed-transit"
	ReplayFinished Defect = "replay-finished"

	// nsqd: the files that share the commits of the message log.
	UnloggedPositions Defect = "unlogged-positions"
	UnloggedReadMark  Defect = "unlogged-read-mark"
	UnloggedState     Defect = "unlogged-state"
	UnloggedOrigins   Defect = "unlogged-origins"

	// nsqd: the order and the failures of fsyncs.
	ReuseFailedRange  Defect = "reuse-failed-range"
	UnloggedChecksums Defect = "unlogged-checksums"
	UnsyncedBacklog   Defect = "unsynced-backlog"

	// nsqd: the state that operators read.
	AllDeferred    Defect = "all-deferred"
	ForgetPause    Defect = "forget-pause"
	ImportUnpaused Defect = "import-unpaused"

	ForgetRetention    Defect = "forget-retention"
	ImportOnlyRetained Defect = "import-only-retained"
)

// A Description explains a defect in one sentence.
type Description struct {
	Name    Defect
	Explain string
}

// Simulated lists the defects that need a rare coincidence of faults. The simulation of nsqd must find them.
var Simulated = []Description{
	{UnsyncedImport, "a failover finishes messages in the copy before their new queues are synced"},
	{RacySnapshot, "a catch-up misses the messages that are being written"},
	{EarlyFinish, "a replica that is catching up learns that a message was moved before it has the destination's copy"},
	{CountRecovered, "drop-oldest counts the finished messages that a crash has brought back"},
	{LastIdleAnswer, "the last nsqd to answer decides whether an idle channel is deleted"},
	{IgnoreFailover, "a returning primary keeps the messages that its replica has taken over"},
	{NoStartHold, "a starting primary delivers before it knows whether its messages have failed over"},
	{EarlyConfirmation, "a replica confirms imported messages before they are replicated again"},
	{IgnoreLineage, "a primary merges a copy in which another process has given its message IDs to other messages"},
	{StayInZone, "a replica moves only out of its primary's failure domain, and not out of its zone or region"},
	{AbruptMove, "a move of a replica fails the publishes that the old replica has not acknowledged"},
	{EarlyAcknowledgement, "a publish that is stored during an fsync is acknowledged together with the earlier ones"},
	{ReorderedResponse, "a refusal overtakes the responses of pending publishes"},
	{OvertakeBacklog, "a publish goes straight to the channels while their topic passes on its backlog"},
	{RequeueReadAhead, "a graceful shutdown moves the messages that were only read ahead to the tail"},
	{TruncatedCopies, "a compaction omits the last byte of each body"},
	{ImportUndeferred, "a failover drops the deadlines of deferred messages"},
	{KeepFinished, "a graceful shutdown keeps the finished messages behind an unfinished one"},
	{UnsyncedMove, "a move finishes messages in their source before their destination is synced"},
	{ForgetGaps, "a channel takes every gap for a brief one, and does not store it"},
	{ForgetDeletions, "a start ignores the stored finishes of unread records"},
	{ForgetAttempts, "a start ignores the stored attempts"},
	{ForgetDelays, "a start ignores the stored deadlines of requeued messages"},
	{WideRanges, "a start applies a stored range also to the records before it"},
	{UnsyncedLog, "a commit does not sync the message log"},
	{UnsyncedSpill, "the message log forgets messages without syncing their queue file"},
	{EarlyReuse, "a snapshot of the message log overwrites the only durable generation"},
	{MissedTransit, "a snapshot of the message log omits the messages that are on their way to a file"},
	{ReplayFinished, "recovery ignores the finishes in the message log"},
	{UnloggedPositions, "the message log omits the positions of the disk queues"},
	{UnloggedReadMark, "the message log omits the read marks"},
	{UnloggedState, "the message log omits the state of the channels"},
	{UnloggedOrigins, "the message log does not commit the origins"},
	{ReuseFailedRange, "the message log overwrites a range whose fsync has failed, without discarding it first"},
	{UnloggedChecksums, "the message log does not sync the checksums of spilled messages, and a merge then takes them for damaged"},
	{UnsyncedBacklog, "a topic saves its read position before its channels have synced the messages"},
	{AllDeferred, "the statistics count every unread message as deferred"},
	{ForgetPause, "a start ignores the pause of a channel in nsqd.dat"},
	{ImportUnpaused, "a failover drops the pauses of the queues that it creates"},
	{ForgetRetention, "a restart ends the retention of a topic's first messages"},
	{ImportOnlyRetained, "a failover gives retained messages to no channel that exists already"},
}

// All lists the defects that nsqdrill must find.
var All = []Description{
	{LoseRegistrations, "all members ignore the REGISTER commands of one in 20 committed entries"},
	{SkipEntries, "each member skips one in 200 committed entries; different members skip different entries"},
	{KeepClosed, "one in 10 sessions is never removed after it closes"},
	{NoGrace, "the sessions of a failed member expire immediately instead of after --session-grace"},
	{NoSync, "the log and the commit mark are written without fsync"},
	{SameInstance, "a member that lost its disk rejoins with its old identity and votes"},
	{IgnoreLinks, "a leader keeps its leadership although another member is better connected"},
	{LateWrites, "the leader appends a write that timed out, although its name was used again afterwards"},
	{AckFirst, "IDENTIFY, REGISTER and UNREGISTER are acknowledged before they are committed"},
	{ReadUnverified, "a leader serves consistent reads without confirming that it is still the leader and has applied the previous leader's entries"},
	{ReadOwnCopy, "every member serves consistent reads from its local state"},
	{ServeUnready, "a restarted member serves requests before it has replayed its log"},
	{AlwaysFresh, "X-Nsq-Stale-Ms is always 0"},
	{IndexGoesBack, "one in 100 responses has a lower index than the previous response"},
	{ShowTombstoned, "tombstones do not hide nsqds from lookups"},
	{RefuseWrites, "one in 3 HTTP writes fails with 503 although the quorum is healthy"},
	{RefuseReads, "one in 10 consistent reads fails with 503 although the quorum is healthy"},
	{HidePending, "default reads ignore commands that were answered with PENDING"},
	{DropPending, "PENDING registrations are discarded instead of committed when the quorum returns"},
	{NoFences, "a PENDING registration is committed although its name was deleted afterwards"},
	{HideRejection, "a member discards a PENDING registration that a deletion has rejected, and keeps the connection open"},
	{DeliverNothing, "nsqd acknowledges published messages but never delivers them"},
	{DropMessages, "nsqd acknowledges and then discards one in 100 publishes"},
	{CorruptMessages, "nsqd changes a byte of one in 100 messages"},
	{ForgetCopies, "a replica acknowledges one in 5 replication requests without applying it, once it is in sync"},
	{NewCopiesOnly, "a primary sends only new messages to a new replica, and not its backlog"},
	{NoRetention, "a new topic does not retain its first messages for the consumers that are waiting"},
}
