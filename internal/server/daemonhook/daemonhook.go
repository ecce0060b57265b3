// Package daemonhook lets tests outside the packages lookupd and nsqd run those daemons on a simulated
// network or a slow machine, without an addition to the released API.
package daemonhook

import (
	"context"
	"net"
	"time"
)

// SetMinTimeout raises the time that a *lookupd.Server allows for its start, for a write over HTTP and
// for its Close. It must precede the server's Open. Package lookupd assigns it.
var SetMinTimeout func(server any, timeout time.Duration)

// Sockets replaces a daemon's use of TCP. An nsqlookupd that is standalone needs no Dial.
type Sockets struct {
	Listen func(address string) (net.Listener, error)
	Dial   func(ctx context.Context, address string) (net.Conn, error)
}

// SetLookupd makes a *lookupd.Server use sockets. It must precede the server's Open. Package lookupd assigns it.
var SetLookupd func(server any, sockets Sockets)

// UseMemory makes a *lookupd.Server keep its Raft log in memory, although it has a data path. It must precede
// the server's Open. Package lookupd assigns UseMemory.
var UseMemory func(server any)
