package lookupd

import (
	"net"

	"nsqraft/internal/server/listenhook"
)

func init() {
	listenhook.Set = func(server any, listen func(string) (net.Listener, error)) { server.(*Server).listenTCP = listen }
	listenhook.SetLookupd = func(server any, sockets listenhook.Sockets) {
		s := server.(*Server)
		s.listenTCP, s.dialer.Replacement = sockets.Listen, sockets.Dial
	}
}
