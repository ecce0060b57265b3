// Package raftguard fences off what is known to be wrong with hashicorp/raft
// v1.7.3 and raft-boltdb v2.3.1, by decorating the transport and the stores
// that Raft is given. Raft itself stays as it is.
//
//	transport.go  Transport: heartbeats in order (#695), no pipeline (#612)
//	hold.go       a follower that returns is caught up at once
//	stall.go      a leader whose disk hangs falls silent (#503, #666)
//	campaign.go   standing for election at once
//	holdback.go   not standing for election for a while
//	bulk.go       snapshots have time, also for a slow disk
//	pace.go       no more at a time than a thin link lets through in time
//	repeat.go     nothing is said twice to a peer that has acknowledged it
//	acks.go       when a majority of the voters last answered this leader
//	latency.go    the timeouts that the measured disk and peers need
//	lease.go      a longer leader lease for slow peers
//	term.go       no panic when the term cannot be saved
//	store.go      Store: writes fail for good, are timed and are counted
//	took.go       what a write to disk takes
//	checksum.go   a checksum in every log entry
//	vote.go       a vote is one record (#661)
//	bolt.go       opening the file with terms and votes
//
// What can only be noticed, and not prevented (#696, #697), is the business of
// whoever runs Raft, as is when to call Campaign and HoldBack.
//
// The order is raft.NewLogCache(n, store) over Store over the files; Store
// says why. (#n is an issue of hashicorp/raft.)
//
// NewTransport starts pump, and Close waits for it. Heartbeats to slow peers run in the
// background, and Wait waits for them. What Transport and Store record may be read
// from any goroutine.
package raftguard
