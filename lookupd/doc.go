// Package lookupd implements nsqlookupd, which tells consumers which nsqds have a topic. The
// registry is replicated to all members of a cluster.
//
// A mutation (REGISTER, UNREGISTER, a closed connection, a deleted topic) is acknowledged with OK
// only after it is committed to the Raft log, so it survives the loss of any minority of members.
// A member serves lookups from its local copy, even without a quorum, and reports the staleness
// in response headers. Messages never pass through nsqlookupd.
//
// The path of a REGISTER is: session (parse) → writer (batch) → commit (on the local or remote
// leader) → Raft → fsm.Machine on each member → session (OK). DESIGN.md explains each step.
//
// Server.Open assembles the parts: storage, the Raft port, the Raft member (package replica), the
// nsqd sessions and HTTP. This package does not use hashicorp/raft directly. Sessions and HTTP
// handlers use the member through replica.Registry.
//
//	options.go             flags, defaults and validation
//	server.go              New, Open, Close
//	access.go secure.go    roles; TLS for clients
//	server_security.go     loading and reloading certificates and roles
//	session.go             one nsqd's V1 connection; session_commands.go: its commands
//	session_round.go       committing or deferring its commands
//	session_fences.go      registrations that conflict with a deletion
//	session_interrupted.go sessions that outlive their connection
//	session_rivals.go      two connections with the same address: one nsqd, or two
//	session_absent.go      nsqds that disconnected unexpectedly
//	session_departures.go  removing an exited nsqd's sessions on failed members
//	sessions.go            the table of this member's connections
//	lifecycle.go           enabling the life cycle of names when it is first needed
//	channel_expiry.go      removing the channels that every nsqd has deleted
//	http*.go               the HTTP API; http_cluster.go: /cluster; http_journal.go: /journal, /notices
//	metrics*.go            Prometheus metrics
//	internal/overlay/      uncommitted changes, served while there is no quorum
//	replica/               the Raft member
//	raftguard/             decorators that work around hashicorp/raft's open bugs
//	wal/                   the write-ahead log that stores Raft's entries
//	peerpb/                the RPCs between members
//
// Goroutines:
//
//	goroutine                       started by   exits when
//	TCP accept, 1 per connection    Server.Open  wire.Server.Close closes the connections and waits
//	v1.followDepartures             Server.Open  the context of HTTP requests is done
//	Overlay.Run                     Server.Open  the context of HTTP requests is done
//	HTTP serve, 1 per request       Server.Open  http.Server.Shutdown returns
package lookupd

//go:generate protoc --go_out=.. --go_opt=module=nsqraft --go-grpc_out=.. --go-grpc_opt=module=nsqraft peer.proto
