package outage

import (
	"errors"
	"fmt"
	"os"
	"os/exec"

	"nsqraft/interop/host"
)

var isolated = host.Isolated[Scenario, Result]{Variable: "NSQ_OUTAGE_SCENARIO", Func: runChild}

// Run runs s on a new cluster, in a copy of this program that must call RunIfChild. The working
// directory must be the interop module. A message that is acknowledged but not delivered is an error.
func Run(s Scenario) (Result, error) {
	if s.Fault != HangDisk {
		return isolated.Run(s)
	}
	release, err := createVolumes(s)
	if err != nil {
		return Result{}, err
	}
	result, err := isolated.Run(s)
	return result, errors.Join(err, release())
}

// RunIfChild runs the scenario and exits if Run started this process. Otherwise it does nothing.
func RunIfChild() { isolated.RunIfChild() }

func runChild(s Scenario) (Result, error) {
	c := &cluster{Scenario: s}
	result, err := c.run()
	if err != nil {
		return Result{}, fmt.Errorf("%v: %w\n%s", s, err, c.logs())
	}
	return result, nil
}

// Available returns an error if this machine lacks a requirement of Run.
func Available() error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("creating namespaces requires root: %w", os.ErrPermission)
	}
	for _, program := range []string{"haproxy", "unshare", "nsenter", "mount", "ip", "iptables", "mkfs.ext4", "fsfreeze"} {
		if _, err := exec.LookPath(program); err != nil {
			return err
		}
	}
	return nil
}
