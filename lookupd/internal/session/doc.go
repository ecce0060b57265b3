// Package session serves the V1 TCP protocol, with which nsqds register their topics and channels.
//
// Server.Handle serves one connection on the caller's goroutine. IDENTIFY opens a session in the
// registry and adds it to the member's Table. Server.Run is the only background work. It follows up on
// the nsqds that are silent or have disconnected.
//
// A session is one identified connection. The registry stores each registration under its session, and
// an nsqd usually has one session on every member. The comments use these terms:
//
//   - The replay is the series of REGISTERs with which an nsqd sends all its names after IDENTIFY. Its
//     first PING ends the replay.
//   - A round is the group of commands that are read and answered together; see round.go.
//   - A mutation is a change of the registry, and a proposal is its pending commit. A view is an immutable copy
//     of this member's registry, which may lag.
//   - The overlay holds the mutations that this member could not commit in time. Such a mutation is
//     deferred; see package overlay.
//   - A leader drops the sessions of a member that it cannot reach. A dropped session is restorable if the
//     overlay can open it again with its registrations.
//   - A registration carries a fence, the point in the log that the member had reached when the command arrived.
//     The registry rejects the registration if its topic or channel was deleted after that point; see fences.go.
//   - An absence records that an nsqd has disconnected and may have left messages behind. It is pending for some
//     seconds before its commit, so that a restart leaves no record.
//   - An orphaned session belongs to a member that has failed or restarted. It stays listed for
//     --session-grace.
//   - A registration is set aside if the nsqd may no longer have it. It is hidden until its session
//     either unregisters it or is marked as active; see fsm/aside.go.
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
