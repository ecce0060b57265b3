// Package api serves the HTTP API of nsqlookupd: upstream's routes, the probes, and the routes for
// the cluster, backups, the audit log, queue policies, message replication and subscriptions.
//
// Server.routes registers every route. A new route also needs a role in package security.
//
// The comments use these terms:
//
//   - A member is one nsqlookupd. The registry is the state that the members replicate with Raft, and a mutation is
//     a change of that state. A view is an immutable copy of the registry at one log index.
//   - A consistent, or linearizable, read waits until the local registry has every committed change. It needs a quorum.
//   - The overlay holds the registrations of this member's nsqds that the member could not commit in time.
//   - A command set is a numbered version of the mutations. A mutation needs a set that all members support.
//   - A name is a topic or a channel. It is durable unless it is ephemeral.
//   - A queue policy has limits for the topics or channels that its selector matches.
//   - With message replication, a replica stores a copy of the messages of a primary. Both are nsqds. In a failover,
//     the replica begins to deliver those messages. Each primary has a replication record in the registry.
//   - An incident records that an nsqd has disconnected and may have left messages behind (an absence), or that it
//     has lost messages (a loss).
//
// The invariants are:
//
//   - A default read uses the local registry and needs no quorum. Its headers report the index and the
//     staleness; see Server.read. Discovery reads also include the overlay; see Server.readMerged.
//   - Consistent reads, writes, backups and failover decisions use only committed state.
//   - A write succeeds only after its commit. Status 503 means that its mutation was not applied, and
//     504 that the outcome is unknown; see Server.commit.
//   - Cached bodies and headers are shared between requests, and are never modified.
//
// Blocking queries and subscriptions run on their request's goroutine. They end with the context that
// NewServer receives.
package api
