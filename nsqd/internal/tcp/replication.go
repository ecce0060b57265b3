package tcp

import (
	"io"
	"net"
	"strconv"
	"sync"
	"time"

	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/replication"
)

// Replication is the part of message replication that serves the commands of other nsqds.
type Replication interface {
	// AwaitOpen waits until replication runs. It fails if the server closes first.
	AwaitOpen() error
	// NewSession returns the replica's end of a connection from a primary. allow authorizes a topic.
	NewSession(allow func(topic string) error) *replication.Session
	// Load returns the number by which a primary compares its candidate replicas for a copy of that size.
	Load(bytes int64) int
}

// maxReusedRequest is the size in bytes of the largest request buffer that a connection retains.
const maxReusedRequest = 1 << 20

// A replicationSession is the state of a connection from a primary.
type replicationSession struct {
	session   *replication.Session
	buffer    []byte
	reporting sync.WaitGroup // reportProgress
}

// reportProgress keeps the primary waiting while a request arrives slowly or waits for the disk. It
// returns when the client ends.
func (c *client) reportProgress(session *replication.Session) {
	tick := time.NewTicker(replication.ProgressInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-c.done:
			return
		}
		if response := session.Progress(); response != nil {
			c.writeFrame(protocol.FrameResponse, response)
		}
	}
}

// replicate handles REPLICATE. The client is authorized before its request is read.
func (c *client) replicate() ([]byte, error) {
	if err := c.authorizePeer("REPLICATE"); err != nil {
		return nil, err
	}

	if c.replica == nil {
		if err := c.srv.replication.AwaitOpen(); err != nil {
			return nil, protocol.Errorf(replication.CodeFailed, "REPLICATE failed: %v", err)
		}
		allow := func(topic string) error { return c.authorize("REPLICATE", topic, "") }
		session := c.srv.replication.NewSession(allow)
		c.replica = &replicationSession{session: session}
		c.replica.reporting.Go(func() { c.reportProgress(session) })
	}

	size, err := protocol.ReadSize(c.in)
	if err != nil {
		return nil, err
	}
	limit := int64(replication.MaxHello)
	if c.replica.session.Greeted() {
		limit = c.srv.maxRequest()
	}
	if size < 0 || int64(size) > limit {
		return nil, protocol.Errorf("E_BAD_BODY",
			"REPLICATE body of %d bytes exceeds %d; raise --max-msg-size on the replica to the primary's value", size, limit)
	}

	request, err := readReusing(c, &c.replica.buffer, int(size))
	if err != nil {
		return nil, err
	}
	return c.replica.session.Handle(request)
}

// maxRequest returns the size in bytes of the largest replication request that this nsqd accepts.
func (s *Server) maxRequest() int64 {
	return replication.RequestOverhead + max(s.opts.MaxMsgSize, s.opts.MaxBodySize)
}

// readReusing reads n bytes from the client into a reused buffer. The result is valid until the next
// call.
func readReusing(c *client, buffer *[]byte, n int) (b []byte, err error) {
	if n <= cap(*buffer) {
		_, err = io.ReadFull(c.in, (*buffer)[:n])
		return (*buffer)[:n], err
	}
	if b, err = protocol.ReadBytes(c.in, n); n <= maxReusedRequest {
		*buffer = b
	}
	return b, err
}

// load handles LOAD, with which a primary that is selecting a replica asks for this nsqd's load.
// Its optional parameter is the size of the copy in bytes.
func (c *client) load(params [][]byte) ([]byte, error) {
	if err := c.authorizePeer("LOAD"); err != nil {
		return nil, err
	}
	var bytes int64
	if len(params) > 1 {
		bytes, _ = strconv.ParseInt(string(params[1]), 10, 64) // an invalid size counts as 0
	}
	if err := c.srv.replication.AwaitOpen(); err != nil {
		return nil, protocol.Errorf(replication.CodeFailed, "LOAD failed: %v", err)
	}
	return strconv.AppendInt(nil, int64(c.srv.replication.Load(bytes)), 10), nil
}

// refuseOldPeer returns the error for a command of the first replication protocol, which version 0.4.0 uses.
// The command's parameter is the primary's ID.
func (c *client) refuseOldPeer(params [][]byte) error {
	command := string(params[0])
	if err := c.authorizePeer(command); err != nil {
		return err
	}
	// The text omits the port, because the primary logs each text that differs from the previous one.
	primary := c.conn.RemoteAddr().String()
	if host, _, err := net.SplitHostPort(primary); err == nil {
		primary = host
	}
	if len(params) > 1 && replicaset.ValidID(string(params[1])) {
		primary += " (copies.id " + string(params[1]) + ")"
	}
	return protocol.Errorf(replication.CodeFailed, "%s failed: %v", command, replication.TooOld(primary))
}
