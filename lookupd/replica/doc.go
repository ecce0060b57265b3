// Package replica is a member of the cluster of nsqlookupds: it holds a copy of the
// registry, and has mutations committed to the Raft log before they count.
//
// What it promises is said by Registry. ../DESIGN.md says why it is built as it is.
//
// A Member begins and ends; what is asked of it its owners answer. Each has the fields that
// only it uses, and goes by those before it:
//
//	registry.go              what the edge asks of a member; proposal.go: a mutation on its way
//	member.go                Member: Open makes the owners and tells each whom to ask; Close
//	copy.go                  localCopy: the registry as this member has it; hashes.go, tombstones.go
//	quorum.go                quorum: who votes, who leads, who is there
//	proposer.go              proposer: what this member wants committed; writer.go: in batches, once
//	reads.go                 reads: from where on a read is consistent
//	reads_fresh.go           how fresh the copy is, and when it is ready
//	succession.go            succession: who leads next
//	succession_yield.go      another member, since this one's disk is slow
//	succession_holdback.go   another, since this one has lost its lease
//	succession_fastpath.go   this one, since the leader's process has died
//	membership.go            membership: who belongs to the cluster
//	membership_enter.go      forming or joining one
//	membership_invite.go     taking in a node that waits for it
//	membership_departure.go  learning that one is no member any more
//	duties.go                duties: what the leader decides on leases, grace and tombstones
//	duties_renewal.go        a member's lease, and what it and the leader tell each other with it
//	leases.go waits.go       what a leader knows of each life of a member, and what outlasts it
//	commandset.go            which mutations all members know, during an upgrade
//	upkeep.go                upkeep: commit mark, snapshots, and what the disk holds
//	report.go                report: how this member is; report_health.go; report_cluster.go: all
//	remembered.go            what the journal says of nsqds, and how it stays there
//
// Below them:
//
//	raft.go                  Raft as it is set up; asking.go: waiting for its answers
//	readdress.go             a member that comes back at another address
//	addressbook.go           new addresses that the configuration lacks; quarantine
//	lineage.go               the clusters that recoveries have replaced
//	recovery.go              a survivor that goes on alone
//	backup.go                the registry, for a file
//	machine.go               the state machine as Raft gets it: marks, snapshots that fit
//	replaced.go              a log that is not the cluster's: old copies of data folders
//	trailing.go              what stays of the log behind a snapshot
//	watchdog.go              bugs of Raft that only a new process gets rid of
//	raftlog.go               Raft's repetitions, written once
//	port.go                  the port between members; certificates.go: its TLS
//	peers.go services.go     gRPC to the others, and for them
//	storage.go               data folder, identity, commit mark; storage_size.go: what it takes
//	storage_entries.go       where the log's entries are, and moving those of an older folder
//	storage_check.go         damage is found before anything relies on the disk
//	snapshots.go             snapshots on disk: whole, or not there
//	preresolve.go            resolves the members' names before an election needs them
//	whysilent.go             what to make of a member that gives no answer
//	options.go               configuration
//	timeouts.go              tuner: Raft timeouts that follow the measured latencies
//	slowdisk.go              diskMonitor: reports a slow disk
//	recent.go                how long things took of late
//	broadcast.go             waking all who wait for a change
//
// Who runs which goroutine:
//
//	goroutine                       started by    ends when
//	port: accept, greet             Member.start  port.Close, which waits
//	gRPC servers                    Member.start  Member.Close
//	writer.run                      Member.start  the member's context ends
//	settlement.resolve              writer.run    writer.run returns
//	quorum.watch                    Member.start  the context ends
//	duties.lead                     quorum.watch  the term or the context ends
//	succession.succeed              Member.start  the context ends
//	duties.renew, housekeep         Member.start  the context ends
//	tuner.run, diskMonitor.run      Member.start  the context ends
//	reads.becomeReady               Member.start  the member is ready
//	membership.enter                Member.start  the member is part of a cluster
//	membership.checkCluster         Member.start  who the flags name has answered
//	membership.relocate             Member.start  a leader has recorded the new address
//	membership.preresolve           Member.start  the member has left, or the context ends
//	membership.doubt                Member.start  the member has left, or the context ends
//	a round of consistent reads     readRounds    after at most consistentWait/2
//	Raft's own                      openRaft      raft.Shutdown, waited for in Close
package replica
