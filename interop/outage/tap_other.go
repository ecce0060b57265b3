//go:build !linux

package outage

import (
	"errors"
	"fmt"
	"os"
)

func openTap(name string) (*os.File, error) {
	return nil, fmt.Errorf("create interface %s: %w", name, errors.ErrUnsupported)
}
