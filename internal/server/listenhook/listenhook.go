// Package listenhook lets tests outside the packages lookupd and nsqd run those daemons on a simulated
// network, without an addition to the released API.
package listenhook

import (
	"context"
	"net"
)

// Set makes a standalone *lookupd.Server open its ports with listen. It must precede the server's
// Open. Package lookupd assigns Set.
var Set func(server any, listen func(address string) (net.Listener, error))

// Sockets replaces a daemon's use of TCP.
type Sockets struct {
	Listen func(address string) (net.Listener, error)
	Dial   func(ctx context.Context, address string) (net.Conn, error)
}

// SetLookupd and SetNSQD make a *lookupd.Server and an *nsqd.Server use sockets. They must precede the
// server's Open. The servers' packages assign them.
var SetLookupd, SetNSQD func(server any, sockets Sockets)
