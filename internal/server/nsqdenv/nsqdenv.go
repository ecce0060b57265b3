// Package nsqdenv describes the environment in which this module's tests run an nsqd, such as a simulated network.
// The package is internal, so that nsqd.NewInEnv is not part of the public API.
package nsqdenv

import (
	"context"
	"net"
)

// Env replaces parts of an nsqd's environment. The zero value replaces nothing.
type Env struct {
	// Listen and Dial replace TCP. Their addresses have the form "host:port".
	Listen func(address string) (net.Listener, error)
	Dial   func(ctx context.Context, address string) (net.Conn, error)

	// Hostname replaces the name of the host.
	Hostname string
}
