package lookupd

import (
	"time"

	"nsqraft/internal/server/listenhook"
	"nsqraft/lookupd/replica"
)

func init() {
	listenhook.SetMinTimeout = func(server any, timeout time.Duration) { server.(*Server).minTimeout = timeout }
	listenhook.SetLookupd = func(server any, sockets listenhook.Sockets) {
		s := server.(*Server)
		s.listenTCP, s.dialer.Replacement = sockets.Listen, sockets.Dial
	}
	listenhook.UseMemory = func(server any) {
		s := server.(*Server)
		s.env.Store = replica.MemoryStorage(s.opts.NodeID)
	}
}
