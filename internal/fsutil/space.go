package fsutil

import "errors"

// ErrSpaceUnknown is returned if the operating system or the file system does not report free
// space.
var ErrSpaceUnknown = errors.New("cannot determine free disk space on this system")
