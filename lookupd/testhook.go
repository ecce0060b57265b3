package lookupd

import (
	"net"

	"nsqraft/internal/server/listenhook"
)

func init() {
	listenhook.Set = func(server any, listen func(string) (net.Listener, error)) { server.(*Server).listenTCP = listen }
}
