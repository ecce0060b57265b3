package lookupd

import (
	"nsqraft/internal/server/daemonhook"
	"nsqraft/lookupd/internal/replica"
)

func init() {
	daemonhook.SetLookupd = func(server any, sockets daemonhook.Sockets) {
		s := server.(*Server)
		s.listenTCP = sockets.Listen
		s.dialer.Replacement = sockets.Dial
	}
	daemonhook.UseMemory = func(server any) {
		s := server.(*Server)
		s.env.Store = replica.MemoryStorage(s.opts.NodeID)
	}
}
