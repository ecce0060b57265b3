package env

import "context"

// LocateNSQD returns n, an nsqd of which only a plain HTTP address is known, with the addresses that
// it reports. HTTP becomes the HTTPS address if the nsqd requires TLS.
func LocateNSQD(ctx context.Context, n Node) Node { return locateNSQD(ctx, n) }
