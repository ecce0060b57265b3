// Package diskspace measures and allocates the space of a file system.
package diskspace

import "errors"

// ErrUnknown is returned if the operating system or the file system does not report free
// space.
var ErrUnknown = errors.New("cannot determine free disk space on this system")
