// Package peernet implements the connections between nsqlookupd members. It decides which process a
// connection may reach. It does not run Raft, and does not interpret the RPCs that it carries.
//
// A [Port] carries three protocols on the internal port (--raft-address), with optional mutual TLS:
// Raft's transport, gRPC between members, and gRPC with nodes that need not be members. [Peers]
// provides the gRPC clients.
//
// Every connection starts with a handshake, which guarantees for the first two protocols:
//
//   - The connection reaches exactly the server ID that the dialler named. A member that lost its
//     data has a new server ID, so it cannot vote in place of its previous instance.
//   - A member that belongs to a cluster accepts only members of that cluster.
//   - Without TLS, the dialler is a member or a trusted host; see admission.go.
//   - A member in [Quarantine] accepts only the admitted peers.
//   - No connection is opened to a member that is too old for this version; see [CheckVersion].
//
// An [AddressBook] holds the new addresses of members until Raft's configuration has them.
//
// Port.Serve starts the accept loop, which starts one goroutine for each handshake, and the two
// gRPC servers. Port.Close waits for them.
package peernet
