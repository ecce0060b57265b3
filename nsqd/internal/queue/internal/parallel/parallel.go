// Package parallel runs the I/O of many queues concurrently.
package parallel

import (
	"errors"

	"golang.org/x/sync/errgroup"
)

// Limit is the usual bound on concurrent calls. Concurrent fsyncs cost little more than one.
const Limit = 16

// Try calls f for each element of list, up to Limit at a time, and joins the errors. An errgroup alone would
// keep only the first, and so could hide a loss of messages.
func Try[T any](list []T, f func(T) error) error {
	errs := make([]error, len(list))
	Each(list, Limit, func(i int, element T) { errs[i] = f(element) })
	return errors.Join(errs...)
}

// Each calls f for each index and element of list, up to limit at a time, and waits for all calls.
func Each[T any](list []T, limit int, f func(int, T)) {
	var calls errgroup.Group
	calls.SetLimit(limit)
	for i, element := range list {
		calls.Go(func() error {
			f(i, element)
			return nil
		})
	}
	calls.Wait() // no call returns an error
}
