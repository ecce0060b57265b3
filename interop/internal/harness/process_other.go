//go:build !linux

package harness

import "errors"

const WithoutSync = "run-without-sync"

// runWithoutSync has nothing to offer outside Linux.
func runWithoutSync([]string) error { return errors.ErrUnsupported }
