package host

import (
	"fmt"
	"time"
)

// Eventually calls check until it returns nil. If that takes longer than within, it returns an
// error that names the condition what and wraps the last error of check.
func Eventually(within time.Duration, what string, check func() error) error {
	for deadline := time.Now().Add(within); ; time.Sleep(5 * time.Millisecond) {
		err := check()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s: timed out after %v: %w", what, within, err)
		}
	}
}
