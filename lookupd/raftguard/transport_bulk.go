package raftguard

import (
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	// snapshotTimeout is the minimum timeout for sending a snapshot. The peer syncs about six
	// times before it responds, and Raft resends the snapshot after every timeout.
	snapshotTimeout = 10 * time.Second

	// snapshotRate is the number of snapshot bytes for which one more snapshotTimeout is allowed.
	// It corresponds to half of a 1 Mbit/s link.
	snapshotRate = 640 << 10
)

// newBulk returns a transport with long timeouts, for snapshots and other slow requests. It dials
// through stream and accepts no connections.
func newBulk(stream raft.StreamLayer, log hclog.Logger) *raft.NetworkTransport {
	t := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  &dialOnly{StreamLayer: stream, closed: make(chan struct{})},
		Logger:  log,
		Timeout: snapshotTimeout,
		MaxPool: 1,
	})
	t.TimeoutScale = snapshotRate
	return t
}

type dialOnly struct {
	raft.StreamLayer
	closed chan struct{}
	once   sync.Once
}

func (d *dialOnly) Accept() (net.Conn, error) {
	<-d.closed
	return nil, net.ErrClosed
}

func (d *dialOnly) Close() error {
	d.once.Do(func() { close(d.closed) })
	return nil
}
