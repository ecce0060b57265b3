// Package replica implements one member of an nsqlookupd cluster. A member holds a local copy of
// the registry, and commits every mutation to the Raft log before it takes effect. The package is
// unrelated to message replication between nsqds.
//
// Registry documents the guarantees, and ../DESIGN.md explains the design.
//
// The comments use these terms:
//
//   - An instance is one data directory of a member. A member that loses its data rejoins as
//     a new instance, which is a different Raft server.
//   - An incarnation is one run of a member's process, identified by the node ID and an epoch.
//   - A session is the registry's record of one nsqd connection. It is orphaned when its incarnation
//     has stopped or lost its lease, and is removed after --session-grace.
//   - A link is the set of connections that one member opens to another. Two members are connected if
//     both links between them work.
//   - A command set is a version number for the mutations that a member can apply.
//
// Member starts and stops the components and delegates all requests to them. Each component owns
// its state and depends on the components listed before it:
//
//	registry.go              Registry: the API for sessions and HTTP; proposal.go: a pending mutation
//	member.go                Member: Open creates and connects the components; Close
//	local_registry.go        localRegistry: the local registry; hashes.go, tombstones.go
//	quorum.go                quorum: the voters, the leader and the reachable members
//	links.go                 links: which links between members work; links_probe.go: testing them
//	proposer.go              proposer: commits mutations; writer.go: batching, exactly once
//	writer_unapplied.go      committed batches that the local registry does not show yet
//	reads.go                 reads: local and linearizable reads
//	reads_fresh.go           staleness and readiness
//	reads_settled.go         waiting at startup for the uncommitted registrations of other members
//	succession.go            succession: leadership transfer
//	succession_yield.go      transferring leadership away from a slow disk
//	succession_links.go      moving leadership to the best-connected voter
//	succession_holdback.go   delaying the candidacy of a leader that lost its quorum
//	succession_fastpath.go   fast election after the leader's process has died
//	membership.go            membership: adding, promoting and removing members
//	membership_join.go       forming or joining a cluster
//	membership_invite.go     adding a node that runs with --join=wait
//	membership_departure.go  detecting that this member was removed
//	duties.go                duties: the leader's expiry of leases, sessions and tombstones
//	duties_renewal.go        lease renewal, and the state exchanged with it
//	leases.go                leases of the current term
//	grace_timers.go          elapsed grace periods, kept across terms
//	commandset.go            the mutations that all members support during an upgrade
//	maintenance.go           maintenance: commit mark, snapshots and disk usage
//	report.go                report: member status; report_health.go; report_cluster.go: cluster status
//	report_links.go          broken links and stalled commits in the status
//	journal_records.go       audit log records of absent nsqds, lost messages and failovers
//
// They build on:
//
//	raft.go                  Raft configuration and startup; futures.go: waiting for Raft futures
//	readdress.go             a member that restarts at a new address
//	addressbook.go           new addresses that the configuration lacks; quarantine
//	lineage.go               the clusters that recoveries have replaced
//	recovery.go              forcing a new single-member cluster after quorum loss
//	backup.go                registry backups
//	machine.go               the FSM passed to Raft: commit mark, disk space check for snapshots
//	divergence.go            detecting restored old copies of data directories
//	trailing.go              log retention after a snapshot
//	watchdog.go              detecting Raft bugs that require a restart
//	logger.go                rate limiting of Raft's log messages
//	port.go                  the internal (Raft) port; port_tls.go, certificates.go: its TLS
//	peers.go services.go     gRPC clients and servers between members
//	storage.go               Storage: the public handle of the data directory; see internal/storage
//	preresolve.go            resolves the members' names before an election needs them
//	unreachable.go           explains connection errors to the operator
//	options.go               configuration
//	timeouts.go              tuner: Raft timeouts that follow the measured latencies
//	slowdisk.go              diskMonitor: reports a slow disk
//	metrics.go               recent latency percentiles and metrics
//	broadcast.go             change notification for multiple waiters
//
// Goroutines:
//
//	goroutine                       started by    exits when
//	port.serve, 1 per handshake     Member.start  port.Close, which waits
//	gRPC servers                    Member.start  Member.Close
//	writer.run                      Member.start  the member's context is done
//	settlement.resolve              writer.run    writer.run returns
//	quorum.watch                    Member.start  the context is done
//	duties.lead                     quorum.watch  the term ends or the context is done
//	succession.watchLeaderCrash     Member.start  the context is done
//	succession.watchLinks           Member.start  the context is done
//	linkProber.run, 1 per probe     Member.start  the context is done
//	duties.renew, runMaintenance    Member.start  the context is done
//	tuner.run, diskMonitor.run      Member.start  the context is done
//	reads.becomeReady               Member.start  the member is ready
//	membership.joinOrBootstrap      Member.start  the member is part of a cluster
//	membership.checkCluster         Member.start  all members listed in the flags have responded
//	membership.relocate             Member.start  a leader has recorded the new address
//	membership.preresolve           Member.start  the member has left, or the context is done
//	membership.watchRemoval         Member.start  the member has left, or the context is done
//	a round of consistent reads     readRounds    after at most consistentWait/2
//	Raft's own                      openRaft      raft.Shutdown, which Close waits for
package replica
