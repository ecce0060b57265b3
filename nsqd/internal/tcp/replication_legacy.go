package tcp

import (
	"errors"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/replication"
	"nsqraft/nsqd/internal/replication/legacy"
)

// This file serves the commands of replication in version 0.4.0 and earlier.

// A legacySession is the state of a connection that sends KEEP.
type legacySession struct {
	session *legacy.Session
	buffer  []byte
}

// close ends the session, if there is one.
func (s *legacySession) close() {
	if s.session != nil {
		s.session.Close()
	}
}

// admitLegacy authorizes a command whose parameter is a primary's ID. It returns that ID, and a
// function that authorizes a topic.
func (c *client) admitLegacy(command string, params [][]byte) (id string, allow func(topic string) error, err error) {
	if len(params) < 2 {
		return "", nil, invalid("%s insufficient number of parameters", command)
	}
	if err := c.authorizePeer(command); err != nil {
		return "", nil, err
	}
	allow = func(topic string) error { return c.authorize(command, topic, "") }
	return string(params[1]), allow, legacyError(command, c.srv.replication.AwaitOpen())
}

// legacyError returns err as a protocol error, or nil.
func legacyError(command string, err error) error {
	if _, ok := errors.AsType[*wire.Error](err); ok || err == nil {
		return err
	}
	return protocol.Errorf("E_KEEP_FAILED", "%s failed %v", command, err)
}

// keep handles KEEP ID, with which a primary sends records. The client is authorized for the whole
// copy before its records are read.
func (c *client) keep(params [][]byte) ([]byte, error) {
	id, allow, err := c.admitLegacy("KEEP", params)
	if err != nil {
		return nil, err
	}
	size, err := protocol.ReadSize(c.in)
	if err != nil || size < 0 || int64(size) > c.srv.maxKeep() {
		return nil, protocol.Errorf("E_BAD_BODY", "KEEP invalid body size %d", size)
	}
	s := &c.legacy
	if s.session == nil {
		if s.session, err = c.srv.replication.Legacy().Connect(id, allow); err != nil {
			return nil, legacyError("KEEP", err)
		}
	}
	records, err := readReusing(c, &s.buffer, int(size))
	if err != nil {
		return nil, err
	}
	if err := s.session.Keep(records); err != nil {
		return nil, legacyError("KEEP", err)
	}
	return okText, nil
}

// maxKeep returns the size in bytes of the largest KEEP body that this nsqd accepts. It exceeds
// maxRequest, because those primaries put a whole MPUB, or much of a memory queue, in one record.
func (s *Server) maxKeep() int64 {
	const released, smallestInMPUB = 80 << 20, 4 + 1
	frame := int64(4 + protocol.HeaderSize)
	mpub := min(s.opts.MaxBodySize, released) / smallestInMPUB * (frame + 1)
	resend := min(max(s.opts.MemQueueSize, 256), released) * (frame + min(s.opts.MaxMsgSize, released))
	return max(s.maxRequest(), min(released, replication.RequestOverhead+max(mpub, resend)))
}

// lineage handles LINEAGE ID. The empty report makes the other nsqd keep its copy.
func (c *client) lineage(params [][]byte) ([]byte, error) {
	if _, _, err := c.admitLegacy("LINEAGE", params); err != nil {
		return nil, err
	}
	return []byte("{}"), nil
}

// take handles TAKE ID, with which a primary that may have lost messages requests a failover.
func (c *client) take(params [][]byte) ([]byte, error) {
	id, allow, err := c.admitLegacy("TAKE", params)
	if err == nil {
		err = c.srv.replication.Legacy().Take(c.srv.stopping, id, allow)
	}
	if err != nil {
		return nil, legacyError("TAKE", err)
	}
	return okText, nil
}

// taken handles TAKEN ID, with which a returning primary asks which of its messages this nsqd took
// over.
func (c *client) taken(params [][]byte) ([]byte, error) {
	id, allow, err := c.admitLegacy("TAKEN", params)
	if err != nil {
		return nil, err
	}
	list, err := c.srv.replication.Legacy().Taken(id, allow)
	if err != nil {
		return nil, legacyError("TAKEN", err)
	}
	return append([]byte{}, list...), nil // nil would send no response
}
