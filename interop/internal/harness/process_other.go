//go:build !linux

package harness

import "errors"

// WithoutSync is supported only on Linux.
const WithoutSync = "run-without-sync"

// runWithoutSync has nothing to offer outside Linux.
func runWithoutSync([]string) error { return errors.ErrUnsupported }
