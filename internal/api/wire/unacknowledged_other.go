//go:build !linux

package wire

import "net"

// Unacknowledged returns false, because only Linux reports a socket's unacknowledged data.
func Unacknowledged(net.Conn) bool { return false }
