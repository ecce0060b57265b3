// Package lookupd is nsqlookupd: it tells consumers which nsqds produce a
// topic, from a registry that all members of a cluster hold a copy of.
//
// A mutation (REGISTER, UNREGISTER, the end of a connection, a deleted topic) is
// acknowledged after it was committed to the Raft log. So OK means that it survives the loss
// of any minority of members. A member answers lookups from its own copy, even without a
// quorum, and says in headers how old the answer may be. Messages never come here; nsqd
// delivers them as usual.
//
// The walk of a REGISTER: session (parse) → writer (batch) → commit (to the
// leader, here or over the internal port) → Raft → fsm.Machine on each member →
// session (OK). DESIGN.md says why each step is as it is.
//
// Server.Open shows how it is put together: storage, the port between members, the Raft
// member (package replica), the sessions of nsqds, HTTP. Nothing here sees
// hashicorp/raft; what the edge needs of the member is replica.Registry.
//
//	options.go            flags, their defaults, what does not fit together
//	server.go             New, Open, Close
//	session.go            one nsqd's V1 connection from magic to close; session_commands.go
//	session_round.go      committing or deferring its commands
//	session_interrupted.go sessions that outlive their connection
//	session_rivals.go     two connections under one name: one nsqd, or two
//	session_absent.go     nsqds that went without a word
//	session_departures.go what is left on dead members of an nsqd that has gone
//	sessions.go           the connections this member holds
//	http*.go              the HTTP API; http_cluster.go: /cluster; http_journal.go: /journal, /notices
//	metrics*.go           what Prometheus is told
//	internal/overlay/     uncommitted changes, served while there is no quorum
//	replica/              the Raft member
//	raftguard/            decorators that fence off hashicorp/raft's open bugs
//	wal/                  the files that Raft's log is in
//	peerpb/               what members ask each other
//
// Who runs which goroutine:
//
//	goroutine                       started by   ends when
//	TCP accept, 1 per connection    Server.Open  wire.Server.Close has closed them and waits
//	v1.followDepartures             Server.Open  the context of HTTP requests ends
//	Overlay.Run                     Server.Open  the context of HTTP requests ends
//	HTTP serve, 1 per request       Server.Open  http.Server.Shutdown returns
package lookupd

//go:generate protoc --go_out=.. --go_opt=module=nsqraft --go-grpc_out=.. --go-grpc_opt=module=nsqraft peer.proto
