// Package storage implements the data directory of an nsqlookupd member: its identity, the Raft
// log and stable values, the snapshots and the commit mark. It does not run Raft or interpret
// log entries. Open verifies the files, and repairs only the effects of an interrupted write. It
// reports any other damage with an error that includes the remedy.
//
// A data directory contains:
//
//	identity.json  the node, instance and cluster IDs, and the directory's format
//	raft.db        Raft's term and vote; in format 1, also the log entries
//	log/           the log entries in format 2; see package wal
//	snapshots/     the snapshots of the registry
//	commit.mark    the highest applied index
//
// Open migrates the log entries to the requested [LogStore]. A crash during a migration or a
// snapshot loses neither log entries nor the previous snapshot.
//
// The package starts no goroutines.
package storage
