package raftguard

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	// rpcTimeout limits one RPC, including the dial. An RPC without a response blocks the peer's
	// heartbeats for that long, so it also bounds how soon a recovered link is used again. It is
	// extended for a slow peer; see adaptiveStream.
	rpcTimeout = time.Second

	// maxPool is how many idle connections are kept to one peer.
	maxPool = 4
)

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

// Transport is a raft.NetworkTransport with the changes that the package comment in doc.go lists.
//
// It also implements the optional interfaces of the embedded NetworkTransport (pre-votes, Close).
type Transport struct {
	*raft.NetworkTransport
	self       raft.ServerID // read-only after NewTransport
	bulk       *raft.NetworkTransport
	acks       ackClock
	sizeLimits sizeLimiter
	ackCache   ackCache
	progress   progressTable
	gate       stallGate
	raft       atomic.Pointer[raft.Raft] // nil until Attach

	latencies latencies
	lease     leaseExtension
	addresses addressChanges

	preVote       atomic.Pointer[raft.RequestPreVoteRequest] // of the current round
	holdBackUntil atomic.Pointer[time.Time]                  // nil until HoldBack is called
	abstains      atomic.Bool
	nominated     atomic.Bool   // the last TimeoutNow request came from a peer, not from Campaign
	transferTerm  atomic.Uint64 // the last term that such a request began

	checkSnapshot  atomic.Pointer[func(*raft.InstallSnapshotRequest) error] // nil accepts all snapshots
	rewriteEntries atomic.Pointer[func(*raft.AppendEntriesRequest)]         // nil changes no request

	buffers   snapshotBuffers
	receivers sync.WaitGroup        // the calls of receiveSnapshot
	received  chan receivedSnapshot // from receiveSnapshot to forwardRPCs

	requests      chan raft.RPC // to Raft
	done          chan struct{} // closed by Close
	forwarderDone chan struct{} // closed when forwardRPCs has returned
	once          sync.Once
}

// NewTransport returns the transport of server self, which accepts and dials on stream. It sends
// nothing to followers while a StoreLogs of store is stalled; store may be nil. It starts
// accepting immediately, and Close closes stream.
func NewTransport(self raft.ServerID, stream raft.StreamLayer, store *Store, logger hclog.Logger) *Transport {
	t := &Transport{
		self:       self,
		acks:       ackClock{peers: make(map[raft.ServerID]*peer)},
		sizeLimits: sizeLimiter{peers: make(map[raft.ServerID]peerSizeLimit)},
		ackCache:   ackCache{peers: make(map[raft.ServerID]cachedAck)},
		progress:   progressTable{peers: make(map[raft.ServerID]Progress)},
		gate:       stallGate{store: store, log: logger},

		latencies: latencies{peers: make(map[raft.ServerID]peerLatency)},
		lease:     leaseExtension{pending: make(map[raft.ServerID]*heartbeatCall)},
		addresses: addressChanges{
			changing:  make(map[raft.ServerID]raft.ServerAddress),
			succeeded: make(map[raft.ServerID]raft.ServerAddress),
		},

		received:      make(chan receivedSnapshot),
		requests:      make(chan raft.RPC), // unbuffered, as Campaign promises
		done:          make(chan struct{}),
		forwarderDone: make(chan struct{}),
	}
	t.NetworkTransport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  adaptiveStream{stream, t},
		Logger:  logger,
		Timeout: rpcTimeout,
		MaxPool: maxPool,
		// With a larger value, Raft replicates through a pipeline. That deadlocks if a follower
		// responds Success=false while another request is in flight: the follower receives
		// heartbeats but no more entries, and the leader cannot shut down (#612). Without the
		// pipeline, every request also passes through AppendEntries below.
		MaxRPCsInFlight: 1,
	})
	t.bulk = newBulk(stream, logger)
	go t.forwardRPCs()
	return t
}

// Attach sets the Raft that uses the transport. Until then, failed requests return immediately;
// see waitForPeer.
func (t *Transport) Attach(r *raft.Raft) { t.raft.Store(r) }

// SetHeartbeatHandler ignores the handler, so that heartbeats reach Raft through Consumer and are
// handled on its main goroutine like every other request.
//
// The handler would run on the connection's goroutine, and change the term, state and leader
// while the main goroutine handles another request. A follower could then accept a new term in a
// heartbeat and afterwards acknowledge an entry of the old term, so that the logs diverge
// permanently (#695).
//
// The cost is that a follower that is waiting for its disk answers heartbeats late. It starts no
// election meanwhile, because its election timer is on the same goroutine.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}

// AppendEntries sends one request and records the response. If a request other than a heartbeat
// fails, it returns only when the peer responds again; see waitForPeer. A request that the peer has
// just acknowledged is not sent again; see ackCache.
func (t *Transport) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	// Raft reuses resp, so clear the fields of the previous response.
	*resp = raft.AppendEntriesResponse{}
	err := t.gate.check()
	if isHeartbeat(req) {
		if err != nil {
			return err
		}
		return t.heartbeat(id, target, req, resp)
	}
	t.addresses.begin(id)
	if err == nil {
		if before, ok := t.ackCache.lookup(id, req); ok {
			*resp = before
		} else {
			err = t.send(id, target, req, resp)
		}
	}
	if err != nil {
		t.waitForPeer(id, req.Term)
		return err
	}
	if failedToStore(req, resp) {
		// Raft would treat the response as a mismatch, and go back through its log to the snapshot.
		return errNotStored
	}
	return t.addresses.succeed(id, target)
}

var errNotStored = errors.New("the peer cannot store log entries; check its disk")

// failedToStore reports whether the peer has the previous entry of req, but could not store the new ones.
// Raft sets NoRetryBackoff if the previous entry does not match.
func failedToStore(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) bool {
	extendsLog := len(req.Entries) > 0 && req.PrevLogEntry > 0
	rejectedInTerm := !resp.Success && resp.Term == req.Term
	return extendsLog && rejectedInTerm && !resp.NoRetryBackoff
}

// send performs one AppendEntries RPC and records its outcome.
func (t *Transport) send(
	id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	sent := time.Now()
	transport := t.NetworkTransport
	if slowDisk := t.sizeLimits.limit(id, req); slowDisk {
		transport = t.bulk // it has a longer timeout
	}
	err := transport.AppendEntries(id, addressOf(id, target), req, resp)
	t.sizeLimits.adapt(id, req, time.Since(sent), err)
	t.progress.record(id, req, resp, err)
	if err != nil {
		return err
	}
	t.acks.record(id, req.Term, sent, resp)
	t.ackCache.record(id, req, sent, resp)
	if isHeartbeat(req) {
		t.latencies.recordResponse(id, pingRPC, sent)
	} else if len(req.Entries) > 0 && resp.Success {
		t.latencies.recordResponse(id, entriesRPC, sent)
	}
	return nil
}

// RequestVote asks peer id for its vote, which needs two writes to the peer's disk. After a
// timeout it retries once with a longer timeout. That is safe, because a peer repeats a vote that
// it has granted.
func (t *Transport) RequestVote(
	id raft.ServerID, target raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	if req.LeadershipTransfer && t.nominated.Load() {
		t.transferTerm.Store(req.Term)
	}
	began := time.Now()
	err := t.NetworkTransport.RequestVote(id, addressOf(id, target), req, resp)
	timedOut := err != nil && time.Since(began) >= rpcTimeout
	r := t.raft.Load()
	if timedOut && r != nil && r.State() == raft.Candidate && r.CurrentTerm() == req.Term { // the election is still open
		err = t.bulk.RequestVote(id, addressOf(id, target), req, resp)
	}
	if err == nil {
		t.latencies.recordResponse(id, voteRPC, began)
	}
	return err
}

// TimeoutNow implements raft.Transport. It only adds the server ID to the address; see addressOf.
func (t *Transport) TimeoutNow(
	id raft.ServerID, target raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse,
) error {
	return t.NetworkTransport.TimeoutNow(id, addressOf(id, target), req, resp)
}

// addressOf returns the address that NetworkTransport dials and uses as the key of its connection
// pool. It includes the server ID. Otherwise, after a server is replaced at the same address, a
// pooled connection to the old server would carry requests for the new one, and the responses
// would count as the new server's.
func addressOf(id raft.ServerID, target raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(string(id) + "@" + string(target))
}

// SplitAddress splits an address passed to a StreamLayer into the server ID and its configured
// address.
func SplitAddress(address raft.ServerAddress) (id raft.ServerID, target string) {
	server, target, _ := strings.Cut(string(address), "@")
	return raft.ServerID(server), target
}

// isHeartbeat reports whether req is a heartbeat, by the same test as NetworkTransport.
func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	fromLeader := req.Term != 0 && len(req.RPCHeader.Addr) > 0
	noPreviousEntry := req.PrevLogEntry == 0 && req.PrevLogTerm == 0
	changesNoLog := len(req.Entries) == 0 && req.LeaderCommitIndex == 0
	return fromLeader && noPreviousEntry && changesNoLog
}

// Close stops accepting, and closes the stream layer and the idle connections to peers, which
// NetworkTransport would leave open. The stream layer must close the inbound connections.
func (t *Transport) Close() error {
	t.once.Do(func() { close(t.done) })
	<-t.forwarderDone
	err := errors.Join(t.bulk.Close(), t.NetworkTransport.Close())
	t.CloseStreams()
	t.bulk.CloseStreams()
	return err
}

// Wait waits for background heartbeats and for the readers of snapshots. Call it after Raft has shut down
// and the inbound connections are closed.
func (t *Transport) Wait() {
	t.lease.calls.Wait()
	t.receivers.Wait()
}
