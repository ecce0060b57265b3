package dial

import (
	"context"
	"math/rand/v2"
	"slices"
)

type randomOrderKey struct{}

// RandomOrder returns a context whose dials try the addresses of a host in random order, so that
// retries reach each of them. Use it for a name that stands for several servers, of which some
// accept connections but cannot serve the request. The resolver's order can be the same every time.
func RandomOrder(ctx context.Context) context.Context {
	return context.WithValue(ctx, randomOrderKey{}, true)
}

// ordered returns addrs in the order that ctx requests. It does not modify addrs.
func ordered(ctx context.Context, addrs []string) []string {
	if ctx.Value(randomOrderKey{}) == nil {
		return addrs
	}
	addrs = slices.Clone(addrs)
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	return addrs
}
