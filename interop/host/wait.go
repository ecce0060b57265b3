package host

import (
	"fmt"
	"time"
)

// Eventually calls check until it returns nil, or for so long: then the error has check's
// last one.
func Eventually(within time.Duration, what string, check func() error) error {
	for deadline := time.Now().Add(within); ; time.Sleep(5 * time.Millisecond) {
		err := check()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s: not within %v: %w", what, within, err)
		}
	}
}
