// Package storage implements the data directory of an nsqlookupd member: its identity, the Raft
// log and stable values, the snapshots and the commit mark. It does not run Raft or interpret
// log entries. Open verifies the files and repairs nothing; its errors include the remedy.
//
//	store.go      Store: Open, Memory and Close
//	identity.go   identity.json: the node, instance and cluster IDs
//	mark.go       commit.mark: the highest applied index
//	directory.go  Directory: disk usage, and detection of a deleted or replaced directory
//	logstore.go   selecting the log store, raft.db or log/; migrate.go: migrating between them
//	snapshots.go  snapshots/: the crash-safe snapshot store
//	check.go      integrity checks at startup
//
// The package starts no goroutines.
package storage
