//go:build !linux

package localcluster

import "net"

// stopListening does nothing, because only Linux can shut down a listening socket.
func stopListening(net.Listener) {}
