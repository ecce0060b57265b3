// Package raftguard works around known problems of hashicorp/raft v1.7.3 and raft-boltdb v2.3.1.
// It decorates the transport and the stores that are passed to Raft, and does not modify Raft
// itself. #n refers to an issue of hashicorp/raft.
//
//	transport.go      Transport: ordered heartbeats (#695), no pipelining (#612)
//	peer_wait.go      a returning follower catches up without backoff
//	stall.go          a leader with a stalled disk stops its heartbeats (#503, #666)
//	campaign.go       starting an election immediately, here or on a peer
//	holdback.go       delaying this server's candidacy
//	bulk.go           longer timeouts for snapshots and slow disks
//	size_limit.go     limiting request sizes to a link's bandwidth
//	ack_cache.go      suppressing identical empty requests
//	acks.go           when a quorum last acknowledged this leader
//	progress.go       when replication to a peer last failed or moved bulk data
//	latency.go        the timeouts that the measured disk and peers need
//	lease.go          a longer leader lease for slow peers
//	readdress.go      no data race when the address of a peer changes (#681)
//	term.go           no panic when the term cannot be saved
//	store.go          Store: permanent write failures, write timing and byte counts
//	write_latency.go  disk write latency
//	checksum.go       a checksum in every log entry
//	vote.go           storing a vote as one record (#661)
//	bolt.go           opening the file with terms and votes
//
// The caller is responsible for the bugs that can be detected but not prevented (#696, #697), and
// decides when to call Campaign, Nominate, HoldBack and Abstain.
//
// The layers must be raft.NewLogCache on top of Store on top of the files; see Store.
//
// NewTransport starts forwardRPCs, and Close waits for it. Heartbeats to slow peers run in the
// background, and Wait waits for them. The measurements of Transport and Store may be read from
// any goroutine.
package raftguard
