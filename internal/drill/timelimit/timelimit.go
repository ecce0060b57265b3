// Package timelimit lets tests raise nsqdrill's timeouts, so that none expires because the machine
// is slow. The minimum is carried by a context, because one call crosses several packages whose
// options are released. nsqdrill itself never sets a minimum.
//
// Use the package for a timeout whose expiry is a failure. Do not use it for a duration that must
// pass, such as the time after which a node counts as silent.
package timelimit

import (
	"context"
	"time"
)

type minimumKey struct{}

// WithMinimum returns a copy of ctx for which Of returns at least minimum.
func WithMinimum(ctx context.Context, minimum time.Duration) context.Context {
	return context.WithValue(ctx, minimumKey{}, minimum)
}

// Of returns timeout, or the minimum of ctx if that is longer.
func Of(ctx context.Context, timeout time.Duration) time.Duration {
	minimum, _ := ctx.Value(minimumKey{}).(time.Duration)
	return max(timeout, minimum)
}

// Context is like context.WithTimeout, with the timeout that Of returns.
func Context(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, Of(ctx, timeout))
}
