package nsqd

import (
	"github.com/hashicorp/go-hclog"

	routing "nsqraft/internal/server/httpapi"
	"nsqraft/internal/server/nsqdenv"
	"nsqraft/nsqd/internal/auth"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/parts"
	"nsqraft/nsqd/internal/replication"
)

// NewParts is NewInEnv with the data directory on fsys, and with access to the server's components. It serves the
// tests of this module, and is not part of the public API.
func NewParts(fsys datadir.FS, opts *Options, log hclog.Logger, env nsqdenv.Env) *parts.Server {
	s := newServer(fsys, opts, log, env)
	return &parts.Server{
		API: s, Options: opts, Queues: s.queues, TCP: s.tcp, Lookupd: s.lookupd, Policies: s.queues.PolicyStore(),
		Replication: s.replication, Registry: &replicationRegistry{lookupd: s.lookupd},
		OpenDataPath: s.openDataPath, Stop: s.stop, Self: s.node,
		Auth:   func() *auth.Client { return s.auth },
		Node:   func() *replication.Node { return s.replication.node },
		Routes: func() *routing.Router { return s.newHTTPAPI().Routes() },
	}
}
