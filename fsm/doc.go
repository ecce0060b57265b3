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
//	writer       the member that proposed a batch
//	holding      the registrations of one session for one topic
//	listing      all holdings of one producer for one topic
//	set aside    describes a registration that is hidden until its session proves to be alive; see aside.go
//	declared     describes a channel that an operator has created with /channel/create
//	life cycle   the rules for deleting and expiring names, which apply after the mutation EnableLifeCycle
//	dormant      describes an ephemeral topic that has no registration, and is kept for its durable channels
//	abandoned    a channel that the last connected nsqd that had it has deleted; see expiry.go
//	fence        the log index from which deletions reject a delayed command; see fences.go
//	trailer      the last record of a snapshot
//	fact         one element of the state, as it contributes to the hash
//	owned        describes an object that the current batch has copied and may modify; see state
//
// There are two rules for the expiry of channels. After the mutation EnableAbandonment, only an abandoned
// channel expires. Before it, a channel can expire if it has no registration and no absent holder. An absent
// holder is an nsqd that had the channel when it disconnected. Stored logs need that rule to replay to the same
// state, and the files that begin with replay serve only such logs.
//
// # Structure
//
// A [Registry] applies batches of mutations, and publishes an immutable [View] after each one. The
// Views share all unchanged objects through a persistent tree. A [Fork] is a writable copy of a View,
// for a member without a quorum. [Machine] adapts a Registry to hashicorp/raft.
//
// Each subject of the state, such as sessions, topics, policies or the audit log, has a file of its
// own with its mutations. Log entries and snapshots are stored formats, which command.proto and
// snapshot.proto define. Every version must read what earlier versions wrote.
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
//  7. If nsqds send it on port 4160, add the command to package lookupd/internal/session.
//  8. lookupd/internal/replica rejects the mutation until all members support its CommandSet. If it
//     needs a new snapshot version, write that version only once the state requires it, so that a
//     rolling upgrade can be rolled back.
//
// A new field of /nodes or /lookup is declared in package internal/api/cluster, written in
// lookupd/internal/api and read in internal/admin/clusterinfo. The tests of nsqlookupd's HTTP API
// check the exact bytes.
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
