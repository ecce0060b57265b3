// Package listenhook lets tests outside package lookupd run an nsqlookupd on a simulated network,
// without an addition to that package's released API.
package listenhook

import "net"

// Set makes a standalone *lookupd.Server open its ports with listen. It must precede the server's
// Open. Package lookupd assigns Set.
var Set func(server any, listen func(address string) (net.Listener, error))
