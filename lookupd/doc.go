// Package lookupd implements nsqlookupd, which tells consumers which nsqds have a topic. The
// registry is replicated to all members of a cluster. Messages never pass through nsqlookupd.
//
// To embed an nsqlookupd, call DefaultOptions, Options.Validate, New and Server.Open, and finally
// Server.Close.
//
// # Guarantees
//
// A mutation (REGISTER, UNREGISTER, a closed connection, a deleted topic) is acknowledged with OK
// only after it is committed to the Raft log, so it survives the loss of any minority of members.
// A member serves lookups from its local copy, even without a quorum, and reports the staleness
// in response headers. DESIGN.md gives the reasons and the trade-offs.
//
// # Components
//
// This package has the options and the exported API. Server binds the ports, loads the certificates,
// creates the other components, and starts and stops them. The components are in the packages below
// internal:
//
//	replica      the Raft member
//	session      the TCP connections of nsqds
//	api          the HTTP API
//	overlay      uncommitted registrations, which a member serves while it cannot commit
//	maintenance  the periodic import and expiry of records
//	security     roles, and TLS for clients
//	metrics      Prometheus metrics
//	presence     running and absent nsqds, losses and failovers, as the registry shows them
//	waiting      the topics for which consumers have recently found no nsqd
//	policies     the conversion of queue policies from and to their stored form
//	liveness     the rules that decide whether an nsqd is gone
//	cadence      the alignment of periodic timers, so that they share wake-ups
//
// The front ends, session and api, do not import each other. They use the Raft member through
// replica.Registry, and never use hashicorp/raft directly.
//
// Server.Close waits for the goroutines of every component.
package lookupd
