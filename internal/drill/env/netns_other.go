//go:build !linux

package env

import "errors"

// OpenNetns returns an error, because this platform has no network namespaces.
func OpenNetns(ProcessesOptions) (*Processes, error) { return nil, errors.New(NetnsMissing()) }

// NetnsMissing returns the reason why OpenNetns cannot work on this platform.
func NetnsMissing() string { return "network namespaces require Linux" }
