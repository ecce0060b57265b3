// Package api serves the HTTP API of nsqlookupd: upstream's routes, the probes, and the routes for
// the cluster, backups, the audit log, queue policies, message replication and subscriptions.
//
// Server.routes registers every route. A new route also needs a role in package security.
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
