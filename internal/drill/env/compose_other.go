//go:build !linux

package env

import (
	"errors"
	"net"
)

// containerNetwork supports no faults on this platform, where containers run in a virtual
// machine.
type containerNetwork struct{}

func newContainerNetwork(func(string) (int, net.IP, error), *guardian) network {
	return containerNetwork{}
}

func (containerNetwork) missing(Kind) string { return "partitioning containers requires Linux" }

func (containerNetwork) set(all map[path]effect) error {
	if len(all) > 0 {
		return errors.New("partitioning containers requires Linux")
	}
	return nil
}

func (containerNetwork) counts(path) counts { return counts{} }
func (containerNetwork) close() error       { return nil }
