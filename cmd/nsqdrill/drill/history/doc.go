// Package history records the events of a drill and checks them against nsqraft's invariants.
//
// A Recorder collects every client call, periodic status samples of the members, and the
// injected faults. Together they form a Run, which is stored in a file. Check is a pure
// function of a Run and needs no cluster, so a Run can be checked again on any machine. The
// result for one invariant is a Claim.
//
// A checker that has too few observations, or runs out of time or memory, reports Inconclusive,
// which is not a pass. Features that upstream NSQ lacks, such as consistent reads and an index,
// are NotTested in a run against upstream ("stock"). Every checker resolves ambiguity in favour
// of the cluster: if two orders of events are possible, one valid order is enough.
//
//	history.go              Run, Op, Sample, Fault, Header
//	recorder.go             Recorder: recording to memory and to a file
//	file.go                 the file format, Read
//	claim.go                Claim: the result of a checker
//	check.go                Check: runs all checkers in order
//	evidence.go             a run indexed for the checkers: sessions, topics, downtimes
//	presence.go             when a producer must be listed, and when it may be
//	freezes.go              machine pauses, which are excluded from measured times
//	rollbacks.go            rollbacks of the registry to older data
//	stalls.go               write outages, which extend deadlines
//	check_registry.go       no lost registrations and no phantom producers
//	check_topics.go         topics of real nsqds disappear after a deletion or a stop
//	check_reads.go          default reads: no staler than reported, and monotonic
//	check_age.go            a member reports its data age while no fault is active
//	overlay.go              when a PENDING command must be committed
//	check_overlay.go        uncommitted state is visible, genuine, and eventually committed
//	check_linear.go         linearizability of writes and consistent reads, with Porcupine
//	topic_model.go          the sequential specification of one topic
//	linear_history.go       conversion of calls for Porcupine, and limits on its search
//	linear_pending.go       PENDING commands that the search can omit
//	check_available.go      surviving members serve lookups and omit no live nsqd
//	check_registrations.go  members accept nsqds
//	check_deadline.go       nsqd's 1 s deadline
//	check_cluster.go        leaders, terms, hashes, indexes
//	check_members.go        replaced and removed members
//	check_exits.go          no process exits unexpectedly
//	check_messages.go       at-least-once delivery to each channel
//	backlog.go              messages that were still queued when the run ended
//	check_publishing.go     publishing depends only on the nsqd
//	check_refusals.go       daemons without a fault refuse no request
//	probe.go                Probe: discovery and delivery times, and their bounds
//	check_bounds.go         each drill's measurements against its bounds
//	check_links.go          each member of a connected majority commits and reads
//	bounds.go               the bounds of each drill
//	figures.go              the measured effects of each fault
//
// Goroutines: each Recorder has one, which writes its file and exits in Close. Check runs
// Porcupine in worker goroutines and waits for them.
package history
