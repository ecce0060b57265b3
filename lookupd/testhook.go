package lookupd

import (
	"time"

	"nsqraft/internal/server/listenhook"
)

func init() {
	listenhook.SetMinTimeout = func(server any, timeout time.Duration) { server.(*Server).minTimeout = timeout }
	listenhook.SetLookupd = func(server any, sockets listenhook.Sockets) {
		s := server.(*Server)
		s.listenTCP, s.dialer.Replacement = sockets.Listen, sockets.Dial
	}
}
