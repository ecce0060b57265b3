// Package replication keeps a second copy of an nsqd's unfinished messages on another nsqd.
//
// NSQ delivers at least once and in any order, so a duplicate is acceptable and a loss is not. Either
// side can crash, lose a part of its disk or be restored from a backup, and messages leave a queue in
// any order. A log offset therefore cannot describe what a copy has. This package compares sets of
// message IDs instead, and resolves every doubt in favour of a duplicate. "Message replication" in
// nsqd/DESIGN.md gives the reasons for the design.
//
// # Terms
//
// The primary is the nsqd that owns the messages. A holder is any nsqd with a copy of them, and the
// replica is the holder that receives the changes. A Link is the primary's end of a connection to a
// holder, and a Session is the holder's end. A key is a message ID as a number (package idset). A queue is a
// channel, or a topic's own queue, which has the messages that the topic has not passed to its channels yet.
//
// The main link leads to the replica, and carries the stream of changes. A read-only link visits another holder:
// it merges that holder's copy, and may trim it, that is, send it finishes. In a move, a primary replaces a working
// replica with a better placed nsqd, the target. A switchover is the time in which publishes wait for a new main link.
//
// The registry is the nsqlookupd cluster. Its record of a primary (replicaset.Config) lists the holders.
// Both sides change the record with proposals, which fail if its epoch has changed since they read it. Epoch 0
// means that there is no record. A holder is recorded if the record names it as the replica, or as the joining
// replica that is still catching up. A copy is obsolete once the record permits its deletion. A primary that is
// not in sync changes its record regularly to show that it works, which renews its lease. Start is the first
// proposal of each process of a primary: it makes the record name that process, and ends any failover.
//
// In a failover, a holder imports its copy: it moves the messages into its own queues, under new IDs. It has then
// taken them over, and its copy lists them as finished. A leaving nsqd is one that exits permanently. A hand-over
// is a failover that a leaving primary requests. An instance is the ID of one process of an nsqd.
//
// A primary holds back delivery while a failover may have taken over its messages: after a start, after a
// disk failure, and in a fence, which is the hold after a freeze or a loss of contact (primary_fence.go). The
// finishes of a failover are provisional until the holder has replicated the imported messages itself. Only then
// does a returning primary drop them.
//
// "Required" refers to --copies-required=2, with which a publish fails unless a replica that the record
// names has acknowledged it.
//
// # Invariants
//
//  1. A message that was acknowledged while the replica was in sync survives the loss or damage of
//     either nsqd, in every channel.
//  2. A holder deletes a message only after an explicit finish, empty or delete, after it has
//     moved the message into its own queues, or after the registry has committed a successor that
//     is synced and covers the copy. There are two exceptions: an operator removes the copy, or a
//     primary that has just read all of its messages releases it for lack of disk space.
//  3. A failed or draining replica acknowledges nothing. A hand-over ends only when an nsqd that
//     was not leaving has imported the messages, and has replicated them if it can.
//  4. Status derives from recorded state. It is "unknown" when that state does not tell.
//
// # Model
//
// Both sides keep a ledger: for each queue, the IDs of the unfinished and of the finished messages.
// A message only ever moves from the first set to the second, so two ledgers merge by set union,
// whichever of them is older or damaged. Absence never means that a message is finished. Forgetting
// a finished ID can cause a duplicate, but no loss.
//
// The primary streams numbered requests with publishes, finishes, requeues and queue changes. Every
// connection begins with the same merge, whatever ended the previous one:
//
//	greeting   the replica sends its ledger; from then on the stream is live
//	scanning   the primary reads a pinned snapshot of its queues and sends what the replica lacks
//	repairing  the primary fetches what it lacks itself
//	verifying  the replica confirms that it has every unfinished message, and syncs its disk
//	synced     the primary has the registry record the replica as in sync
//
// An interrupted merge loses no work, because the next greeting reports what has arrived. A holder
// that is no longer the replica is merged without the stream, and may then delete its copy. After a
// failover, a holder's ledger lists the messages as finished, so a returning primary drops them.
//
// Two checks have similar names. A scan verifies the ledger if it also compares the primary's ledger with the
// primary's own queues. A verification is the replica's confirmation in the verifying phase. It covers the
// copies that the primary had merged when it requested the verification: the replica then has their
// messages, so these copies may become obsolete.
//
// A merge requires that both sides mean the same message by an ID. lineage.go checks that, and handles a copied
// data directory whose process has run beside the original.
//
// # Structure
//
// Primary, Link, Replica and Session are state machines without goroutines, timers or sockets. They
// reach the outside through Queues, Registry, Network and Disk, and are advanced by their Step
// methods. Node runs them in an nsqd, and sim_test.go runs them deterministically from a seed.
//
// The files named primary* and link* belong to the primary. Those named replica* and store* belong to a
// holder. Begin with primary.go, link_merge.go, replica_session.go and replica_failover.go. The rarer
// states are in these files:
//
//	a holder without disk space          replica_space.go, link_trim.go
//	a slow link or disk                  replica_pulse.go
//	a backlog of a rebooting primary     replica_import_reboot.go
//	a primary whose disk fails           primary_disk.go
//	a frozen or isolated primary         primary_fence.go
//	the selection of a replica           primary_candidates.go, primary_move.go
//	publishes that wait for a replica    primary_switchover.go
//
// These files each have one feature of both sides:
//
//	a hand-over                          handover.go
//	a primary that falls silent          lease.go
//	a hung disk                          stall.go
//	a refused topic                      authorize.go
//	the origins of dead letters          origins.go
//	small and awaited queues first       order.go
//
// A refactoring must not change the hash of the simulation's events, which this command prints. The
// simulation runs neither Node nor the TCP network.
//
//	go test -run TestSimulationReplaysExactly -trace-hash=300
//
// # Files, format 2
//
//	copies.id                     the ID of the data directory
//	copies.key                    a secret with which the primary proves its ID to holders
//	copies.ledger                 the primary's ledger and last known configuration
//	replicas/PRIMARY/state.json   a holder's facts about one copy
//	replicas/PRIMARY/NUMBER.log   the copy: the checksummed records of the stream
//
// A NUMBER.log is a sequence of entries. Each has the length of its records and their CRC-32C, as big-endian
// 32-bit numbers, and then the records. After a crash, the last entry may be followed by an end mark: the length 0,
// the four bytes "end.", and any number of zeros up to the end of the file. Anything else after the last entry is
// damage. See endMark for the reason.
//
// Package oldcopies migrates the copies in format 1.
package replication
