// Package history holds what happened in a drill, and says what in it cannot be.
//
// A Recorder takes each call of each client, samples of what the members say of themselves,
// and the faults. Together they are a Run, which is kept in a file. Check is a pure function
// of a Run and knows nothing of the cluster, so a Run can be checked again anywhere.
//
// A checker that has seen too little, or ran out of time or memory, says Inconclusive, which
// is not a pass. What stock NSQ does not offer, as consistent reads and an index, is
// NotTested there. In doubt all checkers decide for the cluster: if two orders of events
// are possible, it is enough that one of them is right.
//
//	history.go          Run, Op, Sample, Fault, Header
//	recorder.go         Recorder: memory and file
//	file.go             the form of the file, Read
//	claim.go            Claim: what a checker says
//	check.go            Check: all checkers, in order
//	evidence.go         a run made ready for them: sessions, topics, who was down when
//	presence.go         when a producer must be listed, and when it may be
//	freezes.go          when the machine stood still, which is not counted
//	turns.go            when old copies of the nodes' data were put back
//	stalls.go           when nothing was acknowledged, and so nothing could be soon
//	check_registry.go   nothing acknowledged is lost, nothing that has gone stays
//	check_topics.go     topics of real nsqds are gone when those delete them, or end
//	check_reads.go      default reads: as old as they say, never back in time
//	check_age.go        a node knows how old it is while nothing is broken
//	overlay.go          when a PENDING command must be committed
//	check_overlay.go    uncommitted state is visible, genuine, and eventually committed
//	check_linear.go     consistent reads and writes have one order: porcupine
//	topic_model.go      the sequential specification of one topic
//	linear_history.go   calls as porcupine takes them, and its search kept in bounds
//	linear_pending.go   PENDING commands that the search can omit
//	check_available.go  surviving nodes answer, and lose no live nsqd
//	check_registrations.go nsqds get in
//	check_deadline.go   nsqd's 1 s deadline
//	check_cluster.go    leaders, terms, hashes, indexes
//	check_members.go    nodes that are replaced and removed
//	check_ended.go      no process ends by itself
//	check_messages.go   at least once for each channel
//	check_publishing.go publishing needs nothing but its nsqd
//	probe.go            Probe: discovery and delivery times, and their bounds
//	check_bounds.go     each drill's numbers
//	bounds.go           what each drill may cost
//	figures.go          what each fault did cost
//
// Goroutines: one for each Recorder, that writes its file and ends in Close; and those
// in which Check runs porcupine, for which it waits.
package history
