package nsqd

import (
	"path/filepath"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/replication"
	"nsqraft/nsqd/internal/replication/legacy"
)

// This file opens the support for replication in version 0.4.0 and earlier.

// hasDataID reports whether the data directory has an ID already.
func hasDataID(fsys datadir.FS, dir string) bool {
	_, err := fsys.Stat(filepath.Join(dir, dataIDFile))
	return err == nil
}

// openNode opens replication together with the support for earlier versions.
func (s *Server) openNode(o *replication.Options, peers replication.Peers) (*replication.Node, error) {
	old, err := legacy.Open(&legacy.Options{
		Options: o, DataPath: s.opts.DataPath, Lookupd: s.lookupd, Peers: peers,
		Store: s.queues.LegacyStoreOptions(),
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
