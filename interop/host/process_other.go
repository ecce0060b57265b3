//go:build !linux

package host

import "syscall"

// DieWithParent returns nil, because only Linux can kill a child when its parent exits.
func DieWithParent() *syscall.SysProcAttr { return nil }
