package nsqd

import (
	"errors"
	"io"
	"net/http"
	"strconv"

	"nsqraft/internal/cluster"
	"nsqraft/internal/httpapi"
	"nsqraft/nsqd/internal/replication"
)

// This file serves the TCP commands and the HTTP routes of message replication.

var errNoCopies = httpapi.NewError(http.StatusBadRequest, "NO_COPIES: this nsqd was started without --copies=2")

// maxReusedRequest is the size in bytes of the largest request buffer that a connection retains.
const maxReusedRequest = 1 << 20

// A replicationSession is the state of a connection from a primary.
type replicationSession struct {
	session *replication.Session
	buffer  []byte
}

// replicate handles REPLICATE. The client is authorized before its request is read.
func (r *replicator) replicate(c *client) ([]byte, error) {
	if err := c.authorizePeer("REPLICATE"); err != nil {
		return nil, err
	}
	if c.replica == nil {
		if err := r.awaitOpen(); err != nil {
			return nil, protocolError(replication.CodeFailed, "REPLICATE failed: %v", err)
		}
		allow := func(topic string) error { return c.authorize("REPLICATE", topic, "") }
		c.replica = &replicationSession{session: r.node.Replica.NewSession(allow)}
	}
	size, err := readSize(c.in)
	if err != nil {
		return nil, err
	}
	limit := int64(replication.MaxHello)
	if c.replica.session.Greeted() {
		limit = r.maxRequest()
	}
	if size < 0 || int64(size) > limit {
		return nil, protocolError("E_BAD_BODY", "REPLICATE body of %d bytes exceeds %d; raise --max-msg-size on the replica to the primary's value", size, limit)
	}
	request, err := readReusing(c, &c.replica.buffer, int(size))
	if err != nil {
		return nil, err
	}
	return c.replica.session.Handle(request)
}

// maxRequest returns the size in bytes of the largest replication request that this nsqd accepts.
func (r *replicator) maxRequest() int64 {
	return replication.RequestOverhead + max(r.opts.MaxMsgSize, r.opts.MaxBodySize)
}

// awaitOpen waits until this nsqd knows its own addresses.
func (r *replicator) awaitOpen() error {
	select {
	case <-r.opened:
		return nil
	case <-r.stopping.Done():
		return ErrClosing
	}
}

// readReusing reads n bytes from the client into a reused buffer. The result is valid until the next
// call.
func readReusing(c *client, buffer *[]byte, n int) (b []byte, err error) {
	if n <= cap(*buffer) {
		_, err = io.ReadFull(c.in, (*buffer)[:n])
		return (*buffer)[:n], err
	}
	if b, err = readBytes(c.in, n); n <= maxReusedRequest {
		*buffer = b
	}
	return b, err
}

// load handles LOAD, with which a primary that is selecting a replica asks for this nsqd's load.
// The load includes its own messages and those it stores for other nsqds.
func (r *replicator) load(c *client) ([]byte, error) {
	if err := c.authorizePeer("LOAD"); err != nil {
		return nil, err
	}
	load := r.queues.Unfinished()
	for _, k := range r.stored() {
		load += replication.LoadPerCopy + k.Messages
	}
	return strconv.AppendInt(nil, int64(load), 10), nil
}

// copies handles GET /copies.
func (r *replicator) copies(*http.Request) (any, error) {
	return cluster.Copies{ID: r.id, Own: r.status(), Kept: r.stored()}, nil
}

// takeCopies handles POST /copies/take, the manual failover of a permanently lost primary.
func (r *replicator) takeCopies(req *http.Request) (any, error) {
	params, err := httpapi.Query(req)
	if err != nil {
		return nil, err
	}
	if err := r.awaitOpen(); err != nil {
		return nil, httpError(err)
	}
	id := params.Get("id")
	takeover := r.node.Replica.Takeover
	if r.legacy.Holds(id) {
		takeover = r.legacy.Takeover
	}
	taken, err := takeover(r.stopping, id)
	switch {
	case errors.Is(err, replication.ErrNoCopy):
		return nil, httpapi.NewError(http.StatusNotFound, "NOT_KEPT")
	case errors.Is(err, replication.ErrConnected):
		return nil, httpapi.NewError(http.StatusConflict, "OWNER_CONNECTED")
	case err != nil:
		r.log.Error("failover failed", "id", id, "taken", taken, "err", err)
		return nil, httpapi.NewError(http.StatusInternalServerError, "TAKE_FAILED")
	}
	return struct {
		Messages int64 `json:"messages"`
	}{taken}, nil
}
