// Package replica implements one member of an nsqlookupd cluster. A member holds a local copy of
// the registry, and commits every mutation to the Raft log before it takes effect. The package is
// unrelated to message replication between nsqds.
//
// Registry documents the guarantees, and lookupd/DESIGN.md explains the design.
//
// The comments use these terms:
//
//   - An instance is one data directory of a member. A member that loses its data rejoins as
//     a new instance, which is a different Raft server.
//   - An incarnation is one run of a member's process, identified by the node ID and an epoch.
//   - A placeholder is the old instance of a member that has lost its data. It stays in Raft's configuration
//     with an unreachable ("vacated") address, and counts as a voter until the new instance has caught up.
//   - A lease shows the leader that an incarnation is running. Each member renews its lease periodically. It is
//     unrelated to Raft's leader lease.
//   - A session is the registry's record of one nsqd connection. It is orphaned when its incarnation
//     has stopped or lost its lease, and is removed after --session-grace.
//   - A link is the set of connections that one member opens to another. Two members are connected if
//     both links between them work. A link is stalled if it carries small requests but no large ones, as in an
//     MTU black hole. It is broken if it is stalled or the other member is unreachable.
//   - A member is better connected than another if it is connected to more voters. The members send each other
//     that number in the reports that their link probes carry.
//   - A forced recovery makes one surviving member a new cluster, with a new cluster ID, after a permanent loss
//     of the quorum. The lineage of a cluster lists the IDs and member addresses of the clusters that it has
//     replaced in this way.
//   - The commit mark is a file with the highest log index that the member has applied.
//   - A command set is a version number for the mutations that a member can apply.
//
// # Components
//
// [Member] starts and stops the components and delegates all requests to them. Each component owns
// its state, and is implemented in the files that begin with its name. It depends on the
// components before it, and Member.createComponents connects the few exceptions.
//
//   - local holds this member's copy of the registry.
//   - quorum knows the voters, the leader and the members that respond.
//   - links probes the connections between members in both directions. The probes also carry the
//     sessions that have missed PINGs.
//   - proposer commits mutations in batches, each exactly once.
//   - reads serves local and linearizable reads, and tracks staleness and readiness.
//   - succession moves leadership: on request, after a crash, and away from a slow disk or broken
//     links.
//   - membership forms and joins a cluster, adds and removes members, records their new addresses,
//     and forces a new cluster after quorum loss.
//   - comparison stops this member if its registry differs from that of a majority.
//   - duties renews this member's lease and tracks the command sets. On the leader, it expires
//     leases, sessions and tombstones.
//   - report provides the status, the health checks and the metrics.
//
// The files that begin with raft configure and supervise hashicorp/raft. Those that begin with
// storage open, maintain and back up the data directory. The package internal/storage implements
// that directory, and internal/peernet the connections between members. Neither depends on this
// package.
//
// # Goroutines
//
// Member.start starts every long-running goroutine except Raft's own, which openRaft starts. Each
// exits when the member's context is done, or earlier if its task is complete. Member.Close cancels
// that context, shuts down Raft and the port, and waits. The components start these themselves:
//
//	goroutine                    started by    exits when
//	duties.lead                  quorum.watch  the term ends or the context is done
//	one for each link probe      linkProber    the probe ends; linkProber.run waits for it
//	settlement.resolve           writer.run    writer.run returns
//	a round of consistent reads  readRounds    after at most consistentWait/2
package replica
