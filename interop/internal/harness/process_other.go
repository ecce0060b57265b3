//go:build !linux

package harness

import "errors"

// WithoutSync is supported only on Linux.
const WithoutSync = "run-without-sync"

// runWithoutSync returns errors.ErrUnsupported on systems other than Linux.
func runWithoutSync([]string) error { return errors.ErrUnsupported }
