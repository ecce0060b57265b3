// Package session serves the V1 TCP protocol, with which nsqds register their topics and channels.
//
// Server.Handle serves one connection on the caller's goroutine. IDENTIFY opens a session in the
// registry and adds it to the member's Table. Server.Run is the only background work. It follows up on
// the nsqds that are silent or have disconnected.
//
// The invariants are:
//
//   - Responses are written in the order of their commands.
//   - OK means that the mutation is committed. A mutation that is not committed within
//     replica.RegisterTimeout goes to the overlay and is answered with PENDING. Without an overlay,
//     the connection closes instead.
//   - A session is in the Table before it can be committed. The member ends each of its sessions that
//     the Table does not have.
//   - A registration never undoes a later deletion, even if it is committed late or twice.
//   - This package records facts about connections, and liveness.Decide draws the conclusions.
package session
