package nsqd

import (
	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/daemonhook"
	routing "nsqraft/internal/server/httpapi"
	"nsqraft/nsqd/internal/auth"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/replication"
	"nsqraft/nsqd/internal/testhook"
)

func init() {
	testhook.New = newForTests
	daemonhook.SetNSQD = func(server any, sockets daemonhook.Sockets) {
		s := server.(*Server)
		s.tcp.Listen, s.http.Listen, s.http.ListenSecure = sockets.Listen, sockets.Listen, sockets.Listen
		s.dialer.Replacement = sockets.Dial
	}
}

// newForTests implements testhook.New.
func newForTests(fsys datadir.FS, opts *Options, log hclog.Logger) *testhook.Server {
	s := newServer(fsys, opts, log)
	return &testhook.Server{
		API: s, Options: opts, Queues: s.queues, TCP: s.tcp, Lookupd: s.lookupd, Policies: s.queues.PolicyStore(),
		Replication: s.replication, Registry: replicationRegistry{s.lookupd},
		OpenDataPath: s.openDataPath, Stop: s.stop, Self: s.node,
		RunOn: func(h testhook.Host) {
			s.tcp.Listen = h.Listen
			s.http.Listen = h.Listen
			s.dialer.Replacement = h.Dial
			s.hostname = func() (string, error) { return h.Name, nil }
		},
		Auth: func() *auth.Client { return s.auth },
		Node: func() *replication.Node { return s.replication.node },
		Routes: func() (*routing.Router, error) {
			api, err := s.newHTTPAPI()
			if err != nil {
				return nil, err
			}
			return api.Routes(), nil
		},
	}
}
