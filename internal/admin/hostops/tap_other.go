//go:build !linux

package hostops

import (
	"errors"
	"fmt"
	"os"
)

// OpenTap returns errors.ErrUnsupported.
func OpenTap(name string) (*os.File, error) {
	return nil, fmt.Errorf("create interface %s: %w", name, errors.ErrUnsupported)
}
