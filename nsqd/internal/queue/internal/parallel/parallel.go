// Package parallel runs the I/O of many queues concurrently.
package parallel

import (
	"errors"
	"sync"
)

// Limit is the usual bound on concurrent calls. Concurrent fsyncs cost little more than one.
const Limit = 16

// Try calls f for each element of list, up to Limit at a time, and joins
// the errors.
func Try[T any](list []T, f func(T) error) error {
	errs := make([]error, len(list))
	Each(list, Limit, func(i int, element T) { errs[i] = f(element) })
	return errors.Join(errs...)
}

// Each calls f for each index and element of list, up to limit at a time, and waits for all calls.
func Each[T any](list []T, limit int, f func(int, T)) {
	slots := make(chan struct{}, limit)
	var wg sync.WaitGroup
	for i, element := range list {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			f(i, element)
		})
	}
	wg.Wait()
}
