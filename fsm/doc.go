// Package fsm implements the replicated registry: a deterministic state machine that
// records which nsqds have which topics and channels.
//
// It provides three guarantees:
//
//   - Replicas that have applied the same log return identical results, byte for byte, and
//     have the same Hash, whether they applied every entry or restored a snapshot.
//   - A batch that is committed twice takes effect once.
//   - Readers block neither the writer nor each other.
//
// The package reads no clock, starts no goroutine and has no mutable global state. It
// performs I/O only on the readers and writers passed to it. Timestamps come from the
// batches. The proposer of a batch validates names and sizes, but invalid ones cannot
// corrupt the registry.
//
// One goroutine applies entries: Raft's, through a Machine. Any goroutine may read a View.
//
// # Terms
//
//	node         a cluster member; the stored formats and the older types use this name
//	producer     an nsqd
//	session      one connection from an nsqd to a member
//	incarnation  one run of a member's process, identified by an epoch; it holds sessions and writes batches
//	orphaned     describes an incarnation, and its sessions, whose process is believed dead or unreachable
//	holding      the registrations of one session for one topic
//	listing      all holdings of one producer for one topic
//	holder       an nsqd that has a channel; it is absent while it has no session with that channel; see expiry.go
//	fence        the log index from which deletions reject a delayed command; see fences.go
//	fact         one element of the state, as it contributes to the hash
//	owned        describes an object that the current batch has copied and may modify; see state
//
// # Files
//
//	registry.go   the state, and exactly-once application of batches
//	sessions.go   sessions and producers
//	topics.go     topics, channels, registrations and tombstones
//	aside.go      registrations that one session of an nsqd withdraws on behalf of the others
//	paused.go     paused topics and channels
//	settings.go   change tracking for the channels and pauses of topics
//	replicasets.go  the records of message replication
//	copies.go     the replica assignments of older nsqds
//	incidents.go  absences and message losses of nsqds
//	policies.go   queue policies
//	deletions.go  channel deletion, and the record of recent deletions
//	lifecycle.go  the switch for the life cycle of names, and dormant topics
//	fences.go     rejecting delayed commands that would undo a deletion
//	expiry.go     the nsqds that have a channel, and its expiry
//	strays.go     nsqds whose sessions expired but which may still be running
//	journal.go    the audit log (journal) and silences (notices)
//	nodes.go      incarnations of members, and the leader's decisions about them
//	tree.go       the persistent map that holds topics, sessions and registrations
//	view.go       queries
//	fork.go       writable copies of a View, for a member without a quorum
//	fork_forget.go  removing a name from a Fork whose registration was never committed
//	hash.go       the incrementally updated hash of the state
//	codec.go      encoding and decoding of log entries
//	snapshot.go   the snapshot format, its writer and its frame reader
//	restore.go    restoring and validating a snapshot
//	machine.go    the adapter to hashicorp/raft's FSM interface
//
// # Adding a mutation
//
//  1. In command.proto, add its message and a kind with the next number. Run make generate.
//  2. In codec.go, increment CommandSet and add the checks that Decode must make.
//  3. In mutations.go, add its constructor.
//  4. In registry.go, add a case to mutateOne. Put its method in the file for its subject.
//  5. If it stores new state, add a fact to hash.go, a line to dump_test.go and to the
//     reference model, and a field to snapshot.proto. Write that field in snapshot.go and read
//     it in restore.go. Increment snapshotVersion if the rule in snapshot.proto requires it.
//  6. Run go test ./fsm ./lookupd/..., which reports the test cases that are still missing.
//  7. If nsqds send it on port 4160, add the command to lookupd/session_commands.go.
//  8. lookupd/replica rejects the mutation until all members support its CommandSet. Code
//     that has a fallback must check lookupd's Registry.CommandSet first.
//
// A new field of /nodes or /lookup is declared in internal/api/cluster/listing.go, written in
// lookupd/http_lookup.go and read in internal/admin/clusterinfo/lookupd.go. lookupd/http_test.go
// checks the exact bytes.
//
// # Tests
//
// A reference model (model_test.go) implements the registry with flat lists, and both receive
// the same random logs. Transcripts (testdata/*.txt) are scenarios with these commands:
//
//	apply a/1 2         apply batch 2 of member a's first incarnation, one mutation per line
//	leader              apply a batch from the leader
//	show session topic  print the lines of the state that start with these words
//	restart             restore a snapshot
//
// The expected output follows "----". To update it, run go test ./fsm -run Transcripts -update.
package fsm
