package nsqd

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"

	"nsqraft/internal/wire"
	"nsqraft/nsqd/diskqueue"
	"nsqraft/nsqd/internal/replication"
	"nsqraft/nsqd/internal/replication/legacy"
)

// This file serves the TCP commands and the HTTP route of replication in version 0.4.0 and earlier.

// hasDataID reports whether the data directory has an ID already.
func hasDataID(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, dataIDFile))
	return err == nil
}

// openNode opens replication together with the support for earlier versions. reused means that the
// data directory had an ID before this process started.
func (s *Server) openNode(o *replication.Options, peers replication.Peers, reused bool) (*replication.Node, error) {
	old, err := legacy.Open(&legacy.Options{
		Options: o, DataPath: s.opts.DataPath, Reused: reused, Lookupd: s.lookupd, Peers: peers,
		Store: diskqueue.Options{
			MaxBytesPerFile: s.opts.MaxBytesPerFile,
			MaxMessage:      headerSize + int(max(s.opts.MaxMsgSize, maxStoredBody)),
			SyncEvery:       s.opts.SyncEvery,
			SyncTimeout:     s.opts.SyncTimeout,
			Admit:           s.reserve.admitWrite,
			Plausible:       plausible,
			Log:             s.log,
		},
	})
	if err != nil {
		return nil, err
	}
	o.Legacy = old
	node, err := replication.Open(o, peers)
	if err != nil {
		return nil, err
	}
	old.Attach(node)
	s.replication.legacy = old
	return node, nil
}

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
func (r *replicator) admitLegacy(c *client, command string, params [][]byte) (id string, allow func(topic string) error, err error) {
	if len(params) < 2 {
		return "", nil, invalid("%s insufficient number of parameters", command)
	}
	if err := c.authorizePeer(command); err != nil {
		return "", nil, err
	}
	allow = func(topic string) error { return c.authorize(command, topic, "") }
	return string(params[1]), allow, legacyError(command, r.awaitOpen())
}

// legacyError returns err as a protocol error, or nil.
func legacyError(command string, err error) error {
	if _, ok := errors.AsType[*wire.Error](err); ok || err == nil {
		return err
	}
	return protocolError("E_KEEP_FAILED", "%s failed %v", command, err)
}

// keep handles KEEP ID, with which a primary sends records. The client is authorized for the whole
// copy before its records are read.
func (r *replicator) keep(c *client, params [][]byte) ([]byte, error) {
	id, allow, err := r.admitLegacy(c, "KEEP", params)
	if err != nil {
		return nil, err
	}
	size, err := readSize(c.in)
	if err != nil || size < 0 || int64(size) > r.maxKeep() {
		return nil, protocolError("E_BAD_BODY", "KEEP invalid body size %d", size)
	}
	s := &c.legacy
	if s.session == nil {
		if s.session, err = r.legacy.Connect(id, allow); err != nil {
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
func (r *replicator) maxKeep() int64 {
	const released, smallestInMPUB = 80 << 20, 4 + 1
	frame := int64(4 + headerSize)
	mpub := min(r.opts.MaxBodySize, released) / smallestInMPUB * (frame + 1)
	resend := min(max(r.opts.MemQueueSize, 256), released) * (frame + min(r.opts.MaxMsgSize, released))
	return max(r.maxRequest(), min(released, replication.RequestOverhead+max(mpub, resend)))
}

// lineage handles LINEAGE ID. The empty report makes the other nsqd keep its copy.
func (r *replicator) lineage(c *client, params [][]byte) ([]byte, error) {
	if _, _, err := r.admitLegacy(c, "LINEAGE", params); err != nil {
		return nil, err
	}
	return []byte("{}"), nil
}

// take handles TAKE ID, with which a primary that may have lost messages requests a failover.
func (r *replicator) take(c *client, params [][]byte) ([]byte, error) {
	id, allow, err := r.admitLegacy(c, "TAKE", params)
	if err == nil {
		err = r.legacy.Take(r.stopping, id, allow)
	}
	if err != nil {
		return nil, legacyError("TAKE", err)
	}
	return okText, nil
}

// taken handles TAKEN ID, with which a returning primary asks which of its messages this nsqd took
// over.
func (r *replicator) taken(c *client, params [][]byte) ([]byte, error) {
	id, allow, err := r.admitLegacy(c, "TAKEN", params)
	if err != nil {
		return nil, err
	}
	list, err := r.legacy.Taken(id, allow)
	if err != nil {
		return nil, legacyError("TAKEN", err)
	}
	return append([]byte{}, list...), nil // nil would send no response
}

// takenCopies handles GET /copies/taken, which returns the same list as TAKEN.
func (r *replicator) takenCopies(w http.ResponseWriter, req *http.Request) {
	list, err := r.legacy.TakenList(req.URL.Query().Get("id"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusNotFound)
		return
	}
	w.Write(list)
}
