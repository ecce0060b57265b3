package raftguard

import (
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	// snapshotTimeout is the minimum time for which the transfer of a snapshot may make no progress. The
	// peer syncs about six times before it responds.
	snapshotTimeout = 10 * time.Second

	// snapshotRate is the number of snapshot bytes for which one more snapshotTimeout is allowed.
	// It corresponds to half of a 1 Mbit/s link.
	snapshotRate = 640 << 10

	// progressBytes is the amount of written data that counts as progress.
	progressBytes = 16 << 10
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

func (d *dialOnly) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := d.StreamLayer.Dial(address, timeout)
	if err != nil {
		return nil, err
	}
	return &progressConn{Conn: conn}, nil
}

// A progressConn restarts its timeout whenever a write makes progress, so that a transfer completes on a
// link that is slower than snapshotRate. It adds the time that the request has taken so far, because the
// buffers of such a link drain slowly after the last write. One goroutine uses it at a time.
type progressConn struct {
	net.Conn
	began   time.Time     // of the last SetDeadline
	timeout time.Duration // that it has set
}

func (c *progressConn) SetDeadline(deadline time.Time) error {
	c.began = time.Now()
	c.timeout = time.Until(deadline)
	return c.Conn.SetDeadline(deadline)
}

func (c *progressConn) Write(p []byte) (written int, err error) {
	for part := range slices.Chunk(p, progressBytes) {
		n, err := c.Conn.Write(part)
		written += n
		if err == nil && c.timeout > 0 {
			err = c.Conn.SetDeadline(time.Now().Add(c.timeout + time.Since(c.began)))
		}
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
