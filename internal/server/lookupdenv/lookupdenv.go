// Package lookupdenv describes the environment in which this module's tests run an nsqlookupd, such as a simulated
// network or a slow machine. The package is internal, so that lookupd.NewInEnv is not part of the public API.
package lookupdenv

import (
	"context"
	"net"
	"time"
)

// Env replaces parts of an nsqlookupd's environment. The zero value replaces nothing.
type Env struct {
	// Listen and Dial replace TCP. A standalone nsqlookupd needs no Dial.
	Listen func(address string) (net.Listener, error)
	Dial   func(ctx context.Context, address string) (net.Conn, error)

	// MinTimeout raises the time that the server allows for its start, for a write over HTTP and for its Close.
	MinTimeout time.Duration

	// InMemory keeps the Raft log in memory, even if the options have a data path.
	InMemory bool
}
