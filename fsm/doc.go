// Package fsm is the replicated registry: a deterministic state machine that knows which
// nsqds have which topics and channels.
//
// It promises three things:
//
//   - Replicas that applied the same log give the same answers, byte for byte, and have the
//     same Hash. It does not matter whether they applied every entry or restored a snapshot.
//   - A batch that was committed twice has its effect once.
//   - Readers hold up neither writers nor each other.
//
// It has no clock, no goroutine and no globals. Its only I/O is on the readers and writers
// that it is given. Time comes in with the batches. Whoever proposes a batch has validated
// names and sizes; others do no harm here.
//
// The words:
//
//	node      a member of the cluster: what is stored has that name, and so have the types that came first
//	producer  an nsqd
//	session   its connection to one member of the cluster
//	life      one process of a member, which holds sessions and writes batches
//	holding   what one session registered of one topic
//	listing   the holdings of one producer there
//
//	registry.go   the state; applying a batch exactly once
//	sessions.go   sessions and producers
//	topics.go     topics, channels, registrations, tombstones
//	aside.go      what one session of an nsqd withdraws for the others
//	paused.go     what nsqds that get a topic begin with paused
//	settings.go   which topics had a change to their channels or pauses
//	copies.go     who has copies of an nsqd's messages
//	deletions.go  channels, and the memory that they were deleted
//	strays.go     nsqds that were given up and may run on
//	journal.go    what people did and what was seen; notices on problems
//	nodes.go      lives of members; what the leader decides about them
//	view.go       queries
//	hash.go       the hash of the state, kept up to date fact by fact
//	codec.go      log entries to bytes and back
//	snapshot.go   snapshots: the format, writing
//	restore.go    snapshots: reading, believing nothing
//	machine.go    the registry as hashicorp/raft's FSM
//
// To add a mutation:
//
//  1. command.proto: its message, and a kind with the next number; make generate.
//  2. codec.go: the next CommandSet, and what Decode has to refuse.
//  3. mutations.go: its constructor.
//  4. registry.go: a case in mutateOne, and a method in the file that it is about.
//  5. If it keeps something new: a fact in hash.go; a line in picture_test.go and in the
//     twin's; and a field in snapshot.proto that snapshot.go writes and restore.go reads, with
//     the next snapshotVersion if snapshot.proto says that it needs one.
//  6. go test ./fsm ./lookupd/... says what the tests still lack.
//  7. What nsqds may say on port 4160 is in lookupd/session_commands.go.
//  8. lookupd/replica refuses the mutation until all members know its CommandSet. Code that
//     can submit something else meanwhile asks Registry.CommandSet first.
//
// To add a field to /nodes or /lookup: internal/cluster/listing.go declares it,
// lookupd/http_lookup.go writes it, internal/clusterinfo/lookupd.go reads it, and
// lookupd/http_test.go has the exact bytes.
//
// Two kinds of test hold the registry to this. A twin (twin_test.go) does the same with
// flat lists, and both are given the same random logs. Stories (testdata/*.txt) are read
// from top to bottom:
//
//	apply a/1 2         the second batch of member a's first process, a mutation to a line
//	leader              a batch of the leader's
//	show session topic  print the lines that begin with those words
//	restart             restore a snapshot
//
// Below "----" stands what must be printed; go test ./fsm -run Transcripts -update writes it.
//
// One goroutine applies: Raft's, through a Machine. Any goroutine reads Views.
package fsm
