// Package adminenv describes the environment in which a test runs an nsqadmin.
package adminenv

import (
	"context"
	"net"
	"time"
)

// An Env adapts a server to a simulated network or a slow machine. The zero value is that of production.
type Env struct {
	// Listen and Dial replace TCP unless they are nil. Peeks and Graphite always use TCP.
	Listen func(address string) (net.Listener, error)
	Dial   func(ctx context.Context, address string) (net.Conn, error)

	MinTimeout time.Duration // see backend.Config
}
