//go:build !unix

package env

import "os/exec"

// A guardian does nothing on this platform: faults remain if this process is killed.
type guardian struct{}

func newGuardian(string) (*guardian, error) { return &guardian{}, nil }
func (*guardian) expect(string) error       { return nil }
func (*guardian) forget(string) error       { return nil }
func (*guardian) explain(err error) error   { return err }
func (*guardian) close() error              { return nil }
func (*guardian) held(*exec.Cmd)            {}
