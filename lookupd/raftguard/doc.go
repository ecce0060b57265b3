// Package raftguard works around known problems of hashicorp/raft v1.7.3 and raft-boltdb v2.3.1.
// It decorates the transport and the stores that are passed to Raft, and does not modify Raft
// itself. #n refers to an issue of hashicorp/raft.
//
// [Transport] changes how requests are sent and received:
//
//   - Heartbeats are handled in order with other requests (#695), and there is no pipelining (#612).
//   - A leader with a stalled disk stops its heartbeats, so that it is replaced (#503, #666).
//   - A returning follower catches up without backoff.
//   - Request sizes, timeouts and the leader lease adapt to slow links and disks.
//   - The transfer of a snapshot does not block its receiver, and is not repeated after a lost response.
//   - Identical empty requests are suppressed.
//   - A change of a peer's address causes no data race (#681).
//
// It also records when each peer and a quorum last acknowledged this leader, and lets the caller
// start an election or delay this server's candidacy.
//
// [Store] protects the log and the vote:
//
//   - Every log entry has a checksum.
//   - A vote is stored as one record (#661).
//   - A failed write is permanent, unless it is known to be safe to retry.
//   - A full disk causes no panic when the term is saved.
//
// It also measures the latency and volume of writes.
//
// [SetTimeouts] changes the leader lease of a running Raft.
//
// The caller is responsible for the bugs that can be detected but not prevented (#696, #697), and
// decides when to call Campaign, Nominate, HoldBack and Abstain.
//
// The layers must be raft.NewLogCache on top of Store on top of the files; see Store.
//
// NewTransport starts forwardRPCs, and Close waits for it. Heartbeats to slow peers and the readers
// of snapshots run in the background, and Wait waits for them. The measurements of Transport and
// Store may be read from any goroutine.
package raftguard
